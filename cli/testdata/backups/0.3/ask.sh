# shellcheck shell=bash
# The queries whose answers must stay. Needs BIN and SERVER (gRPC).
q() { "$BIN" query "$@" --server "$SERVER" --format csv; }

q weather --db plant --agg count,sum,min,max,first,last --fields degrees,level --group-by station
q weather --db plant --where station=s1
q weather --db plant --where station=s0 --limit 5
q weather --db plant/archive --where city=c2
q --db plant --influxql 'SHOW FIELD KEYS'
q --db plant --influxql 'SHOW RETENTION POLICIES'
q ticks --db plant --agg count,sum,last
q queue --db plant --agg count,sum,first
