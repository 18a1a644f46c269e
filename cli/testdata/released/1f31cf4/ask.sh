# shellcheck shell=bash
# The queries whose answers must stay. Needs BIN and SERVER (gRPC).
q() { "$BIN" query "$@" --server "$SERVER" --format csv; }

q weather --db plant --every 1d --agg count,sum,min,max,first,last --fields temperature,humidity --group-by city
q weather --db plant --where station=s1 --desc --limit 20
q events --db plant
q weather --db plant.week --agg count,sum --fields temperature
q 온도 --db 공장 --agg count,sum,last --group-by 라인
q m7 --db plant
q m299 --db plant --agg count,sum
q small --db plant --agg count,sum --group-by client
q pods --db plant --agg count,sum
q --db plant --influxql 'SELECT count(v), sum(v) FROM /^m1[0-9]$/'
