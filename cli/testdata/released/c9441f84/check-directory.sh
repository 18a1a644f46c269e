# shellcheck shell=bash
# The setting of `config set` is kept, and the database in its grace period comes back with its two rows.
"$BIN" config list --server "$SERVER" | grep 'slow_query_threshold.*250ms'
"$BIN" db undrop scrap --server "$SERVER"
[ "$("$BIN" query junk --db scrap --format csv --server "$SERVER" | tail -n +2 | wc -l)" = 2 ]
# A declared column is still NOT NULL.
insert="INSERT INTO readings (taken, device, starts) VALUES (now(), 'x', 1)"
("$BIN" query --db plant --sql "$insert" --server "$SERVER" 2>&1 || true) | grep 'volts'
# The database that an undo has replaced takes no writes.
(echo 'entries v=1' | "$BIN" write --db ledger_undone_20251201090253 --server "$SERVER" 2>&1 || true) | grep 'undo'
