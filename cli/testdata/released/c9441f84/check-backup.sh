# shellcheck shell=bash
# All restore points are intact, and an early one has the rows that later ones delete and expire.
"$BIN" backup verify "$BACKUP" 2>&1 | grep '21 restore points'
"$BIN" backup restore "$BACKUP" --at 2025-12-01T09:03:14Z --db plant --as before --server "$SERVER"
[ "$("$BIN" query settings --db before --format csv --server "$SERVER" | tail -n +2 | wc -l)" = 4 ]
[ "$("$BIN" query builds --db before --format csv --server "$SERVER" | tail -n +2 | wc -l)" = 9 ]
# The pins are kept.
"$BIN" backup list "$BACKUP" 2>&1 | grep '20251201T090041Z-42e9.*pinned'
"$BIN" backup list "$BACKUP" 2>&1 | grep '20251201T090313Z-286e.*pinned'
# A declared column is still NOT NULL.
insert="INSERT INTO readings (taken, device, starts) VALUES (now(), 'x', 1)"
("$BIN" query --db plant --sql "$insert" --server "$SERVER" 2>&1 || true) | grep 'volts'
