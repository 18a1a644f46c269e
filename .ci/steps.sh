# shellcheck shell=bash
# Runs the steps of `.ci/run` and `.ci/full`, each under its own time limit, and prints a table of their results.

export CARGO_TERM_COLOR="${CARGO_TERM_COLOR:-never}"
BUILD_FOLDER=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-target}")
export BUILD_FOLDER

# The exit code of a step that lacks what it would check. The table says so, and the run goes on.
export SKIPPED=77

steps=()
declare -A limits commands predecessors started minutes results is_alone is_background
# The name of each running step, by its process id.
declare -A running=()
logs=""

# step NAME LIMIT COMMAND [PREDECESSOR...]: declares a step. The command is a line of bash, and may call the functions of
# its script. It waits for those of its predecessors that take part in the run.
step() {
    steps+=("$1")
    limits[$1]=$2
    commands[$1]=$3
    predecessors[$1]=${*:4}
}

# step_alone NAME LIMIT COMMAND: declares a step that uses all cores or needs quiet. Only the background runs beside it.
step_alone() {
    step "$@"
    is_alone[$1]=yes
}

# step_background NAME LIMIT COMMAND: declares a step whose result does not depend on time. One of these runs beside all
# other steps, and gets only the CPU time that they leave.
step_background() {
    step "$@"
    is_background[$1]=yes
}

# keep_passes FOLDER resume|repeat: notes in a folder what passes. After `resume`, what has passed is not run again. The
# folder is emptied if it is of other sources or of another seed, so it may also keep what is built from them.
keep_passes() {
    export PASSES=$1 PASSES_MODE=$2 PASSES_OF
    PASSES_OF=$(sources_id)
    [ "$(cat "$PASSES/sources" 2>/dev/null)" = "$PASSES_OF" ] || rm -rf "$PASSES"
    mkdir -p "$PASSES"
    echo "$PASSES_OF" >"$PASSES/sources"
}

# sources_id: prints the commit, the seed, and a checksum of all that is not committed.
sources_id() {
    local changes
    changes=$({ git diff --binary HEAD && git ls-files -z --others --exclude-standard | xargs -0r sha256sum --; } | sha256sum)
    echo "$(git rev-parse HEAD) ${MERIDIAN_TEST_SEED-} $changes"
}

# has_passed NAME: true if a step, or a part of one, need not run. Otherwise forgets any earlier pass.
has_passed() {
    [ -n "${PASSES-}" ] || return 1
    [ "$PASSES_MODE" = resume ] || rm -f "$PASSES/$1.passed"
    [ -e "$PASSES/$1.passed" ]
}

# note_pass NAME [MINUTES]: a pass does not count if the sources have changed during the run.
note_pass() {
    if [ -n "${PASSES-}" ] && [ "$(sources_id)" = "$PASSES_OF" ]; then echo "${2-}" >"$PASSES/$1.passed"; fi
}

# run_steps stop|continue JOBS [NAME...]: runs the named steps, or all, JOBS at a time. The first word says what follows
# a failure.
run_steps() {
    local on_failure=$1 jobs=$2 name code=0
    shift 2
    for name in "$@"; do
        if [ -z "$name" ] || [ -z "${commands[$name]-}" ]; then
            printf 'error: there is no step "%s"\nusage: %s [STEP...]\nsteps: %s\n' "$name" "$0" "${steps[*]}" >&2
            exit 2
        fi
    done
    [ "$#" = 0 ] || steps=("$@")
    for name in "${steps[@]}"; do
        if has_passed "$name"; then
            started[$name]=0 minutes[$name]=$(<"$PASSES/$name.passed") results[$name]="ok, in an earlier run"
        fi
    done
    # The output of steps that run side by side is held back until they end.
    [ "$jobs" = 1 ] || [ "${#steps[@]}" = 1 ] || logs=$(mktemp -d)
    trap report EXIT
    trap 'exit 130' INT
    trap 'exit 143' TERM
    while true; do
        for name in "${steps[@]}"; do
            if is_ready "$name" "$jobs"; then start_step "$name"; fi
        done
        [ "${#running[@]}" != 0 ] || return "$code"
        finish_step && continue
        code=1
        [ "$on_failure" = continue ] || return "$code"
    done
}

# is_ready NAME JOBS: true if the step has not begun, and waits for no other.
is_ready() {
    local other free=$2
    [ -z "${started[$1]-}" ] || return 1
    for other in "${running[@]}"; do
        [ "${is_background[$1]-}" = "${is_background[$other]-}" ] || continue
        [ -z "${is_background[$1]-}${is_alone[$1]-}${is_alone[$other]-}" ] && ((--free > 0)) || return 1
    done
    for other in ${predecessors[$1]}; do
        [[ " ${steps[*]} " != *" $other "* || -n ${minutes[$other]-} ]] || return 1
    done
}

# start_step NAME: `timeout` passes a signal on to the whole step, so that ending it ends what it started.
start_step() {
    printf '\n== %s (at most %s): %s\n' "$1" "${limits[$1]}" "${commands[$1]}"
    started[$1]=$SECONDS
    results[$1]=interrupted
    (
        [ -z "$logs" ] || [ -n "${is_alone[$1]-}" ] || exec >"$logs/$1" 2>&1
        [ -z "${is_background[$1]-}" ] || chrt --idle --pid 0 "$BASHPID"
        exec timeout --kill-after=20s "${limits[$1]}" bash -euo pipefail <(declare -f && echo "${commands[$1]}")
    ) </dev/null &
    running[$!]=$1
}

# finish_step: waits until a step ends, and returns its exit code.
finish_step() {
    local process name code=0
    # `wait -n` would miss a step that has ended before the call.
    until process=$(first_ended "${!running[@]}"); do sleep 0.2; done
    wait "$process" || code=$?
    name=${running[$process]}
    unset "running[$process]"
    minutes[$name]=$(minutes_since "${started[$name]}")
    case $code in
        0) results[$name]=ok && note_pass "$name" "${minutes[$name]}" ;;
        "$SKIPPED") results[$name]="NOT CHECKED: see its output" code=0 ;;
        124 | 137) results[$name]="over a time limit, or killed" ;;
        *) results[$name]="failed with $code" ;;
    esac
    print_log "$name"
    return "$code"
}

# first_ended PROCESS...: prints one that has ended, or fails.
first_ended() {
    local process
    for process in "$@"; do
        kill -0 "$process" 2>/dev/null || { echo "$process" && return; }
    done
    return 1
}

print_log() {
    [ -n "$logs" ] && [ -e "$logs/$1" ] || return 0
    printf '\n== output of %s (%s)\n' "$1" "${results[$1]}"
    cat "$logs/$1"
}

minutes_since() {
    awk -v seconds=$((SECONDS - $1)) 'BEGIN { printf "%.1f", seconds / 60 }'
}

report() {
    local name process
    for process in "${!running[@]}"; do
        kill "$process" 2>/dev/null || true
        wait "$process" 2>/dev/null || true
        print_log "${running[$process]}"
    done
    [ -z "$logs" ] || rm -rf "$logs"
    printf '\n%-16s %8s  %s\n' step minutes result
    for name in "${steps[@]}"; do
        printf '%-16s %8s  %s\n' "$name" "${minutes[$name]--}" "${results[$name]-not run}"
    done
    printf '%-16s %8s\n' total "$(minutes_since 0)"
}
