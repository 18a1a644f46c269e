# shellcheck shell=bash
# The setting of `config set` is kept, and the database in its grace period comes back with its two rows.
"$BIN" config list --server "$SERVER" | grep 'slow_query_threshold.*250ms'
"$BIN" db undrop scrap --server "$SERVER"
[ "$("$BIN" query junk --db scrap --format csv --server "$SERVER" | tail -n +2 | wc -l)" = 2 ]
