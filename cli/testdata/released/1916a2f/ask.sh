# shellcheck shell=bash
# The queries whose answers must stay. Needs BIN and SERVER (gRPC).
q() { "$BIN" query "$@" --server "$SERVER" --format csv; }

q weather --db plant --every 1h --agg count,sum,min,max,mean,first,last --fields temperature,humidity --group-by station
q weather --db plant --group-limit 3 --group-by station
q weather --db plant --start 2025-10-09T08:50:00Z --end 2025-10-09T10:05:00Z --where station=s1
q events --db plant --limit 40
q events --db plant --desc --limit 5
q weather --db keep-90000d --every 1d --agg count,max --fields humidity,temperature --group-by city
q weather --db plant --where 'temperature>35' --fields gust,ok,temperature
