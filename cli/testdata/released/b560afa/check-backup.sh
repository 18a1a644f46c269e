# shellcheck shell=bash
# All restore points are intact, and an early one has the row that a later one deletes.
"$BIN" backup verify "$BACKUP" 2>&1 | grep '20 restore points'
"$BIN" backup restore "$BACKUP" --at 2025-12-01T09:01:15Z --db plant --as before --server "$SERVER"
[ "$("$BIN" query settings --db before --format csv --server "$SERVER" | tail -n +2 | wc -l)" = 4 ]
