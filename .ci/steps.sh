# shellcheck shell=bash
# Runs the steps of `.ci/run` and `.ci/full`, each under its own time limit, and prints a table of their results.

export CARGO_TERM_COLOR="${CARGO_TERM_COLOR:-never}"
BUILD_FOLDER=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")
export BUILD_FOLDER

steps=()
declare -A limits commands minutes results
child=""

# step NAME LIMIT COMMAND: declares a step. The command is a line of bash, and may call the functions of its script.
step() {
    steps+=("$1")
    limits[$1]=$2
    commands[$1]=$3
}

# run_steps stop|continue [NAME...]: runs the named steps, or all. The first word says what follows a failure.
run_steps() {
    local on_failure=$1 name code=0
    shift
    for name in "$@"; do
        if [ -z "$name" ] || [ -z "${commands[$name]-}" ]; then
            printf 'error: there is no step "%s"\nusage: %s [STEP...]\nsteps: %s\n' "$name" "$0" "${steps[*]}" >&2
            exit 2
        fi
    done
    [ "$#" = 0 ] || steps=("$@")
    trap report EXIT
    trap 'exit 130' INT
    trap 'exit 143' TERM
    for name in "${steps[@]}"; do
        run_step "$name" && continue
        code=1
        [ "$on_failure" = continue ] || break
    done
    return "$code"
}

# run_step NAME: `timeout` passes a signal on to the whole step, so that ending it ends what it started.
run_step() {
    local name=$1 start=$SECONDS code=0
    printf '\n== %s (at most %s): %s\n' "$name" "${limits[$name]}" "${commands[$name]}"
    results[$name]=interrupted
    timeout --kill-after=20s "${limits[$name]}" bash -euo pipefail <(declare -f && echo "${commands[$name]}") </dev/null &
    child=$!
    wait "$child" || code=$?
    child=""
    minutes[$name]=$(minutes_since "$start")
    case $code in
        0) results[$name]=ok ;;
        124 | 137) results[$name]="over a time limit, or killed" ;;
        *) results[$name]="failed with $code" ;;
    esac
    return "$code"
}

minutes_since() {
    awk -v seconds=$((SECONDS - $1)) 'BEGIN { printf "%.1f", seconds / 60 }'
}

report() {
    local name
    if [ -n "$child" ]; then
        kill "$child" 2>/dev/null || true
        wait "$child" 2>/dev/null || true
    fi
    printf '\n%-12s %8s  %s\n' step minutes result
    for name in "${steps[@]}"; do
        printf '%-12s %8s  %s\n' "$name" "${minutes[$name]--}" "${results[$name]-not run}"
    done
    printf '%-12s %8s\n' total "$(minutes_since 0)"
}
