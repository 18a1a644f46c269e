"""Draws Flux and arguments of `meridian query`, for the rows of `random_influxql`."""

import random
import re

# Each <name> is replaced by one of its alternatives, which ` | ` or a line break separates.
GRAMMAR = {
    "flux": """<rows><tail> | <rows><group> |> <reducer>() | <rows><group> |> <windows><tail>
        <rows> |> <windows> |> <running> | <rows> |> <running><tail> | <rows> |> <running><group> |> <reducer>()
        <rows> |> window(every: <span>) |> <reducer>() | <rows><group> |> <choice> | <source> |> <end>()
        <rows> |> pivot(rowKey: ["_time"], columnKey: ["_field"], valueColumn: "_value")<tail>
        <rows> |> keep(columns: ["host"]) |> group() |> distinct(column: "host")
        import "influxdata/influxdb" influxdb.cardinality(<bucket>, <range>)
        import "influxdata/influxdb/schema" schema.tagValues(<bucket>, tag: "host", <range>)
        import "influxdata/influxdb/schema" schema.tagKeys(<bucket>, <range>)""",
    "bucket": 'bucket: "random"',
    "range": "start: <start>, stop: <stop>",
    "source": "from(<bucket>) |> range(<range>)",
    "rows": '<source> |> filter(fn: (r) => r._measurement == "cpu" and <fields><filter>)',
    "fields": 'r._field == "<number>" | r._field =~ /busy|idle/',
    "filter": ' |  |  and r.host != "a" |  and r.region == "west" |  and r._value > 9 |  and r.host == "b"',
    "group": ' |  |  |> group(columns: ["region"]) |  |> group()',
    "windows": "aggregateWindow(every: <span>, fn: <reducer>, createEmpty: <boolean>)",
    "reducer": "<aggregate> | <aggregate> | median | spread | stddev",
    "running": """derivative(nonNegative: <boolean>) | difference() | cumulativeSum() | increase() | elapsed()
        movingAverage(n: <count>) | stateCount(fn: (r) => r._value > 9)""",
    "choice": "top(n: <count>) | bottom(n: <count>) | distinct() | unique() | limit(n: <count>)",
    "tail": """ |  |> limit(n: <count>, offset: <count>) |  |> tail(n: <count>)
        |> sort(columns: ["_time"], desc: true) |> limit(n: <count>)""",
    "boolean": "true | false",
    "arguments": "cpu --db random --format json --start <start>s --end <stop>s <shape> <where> <order> <limit>",
    "shape": """<by> | --agg <end> <by> | --fields busy,n --agg <aggregate> --every <span> <by>
        <steps> | <steps> <across> <by> | <steps> <across> <by>""",
    "steps": "--fields busy,n --function <function> --every <span> --period <span>",
    "function": """newest | last | first | count | present | sum | mean | min | max | stddev | stdvar | rate | increase
        delta | irate | idelta | changes | resets | deriv | predict_linear --ahead 1m""",
    "across": "--agg sum | --agg count | --agg max | --top 2 | --bottom 1 | --quantile 0.75 | --count-values",
    "by": " | --group-by host | --group-by region",
    "where": " |  | --where host!=a | --where host=b | --where idle>20",
    "order": " | --desc",
    "limit": " |  | --limit <count> | --group-limit <count>",
    "aggregate": "count | sum | min | max | mean | first | last",
    "end": "first | last",
    "number": "busy | idle | n",
    "span": "1m | 5m | 17m | 1h | 3h",
    "count": "1 | 2 | 7 | 40",
}


class RandomQueries:
    """Ranges begin and end at some of these times, in seconds."""

    def __init__(self, seed: int, times: list[int]) -> None:
        self.random = random.Random(seed)
        self.times = sorted(set(times))
        self.rules = {name: re.split(r" \| |\n +", text) for name, text in GRAMMAR.items()}

    def flux(self) -> str:
        return self.with_range("flux")

    def arguments(self) -> list[str]:
        return self.with_range("arguments").split()

    def range(self) -> list[int]:
        return sorted(self.random.sample(self.times, 2))

    def with_range(self, rule: str) -> str:
        start, stop = self.range()
        self.rules |= {"start": [str(start)], "stop": [str(stop)]}
        return self.expand(rule)

    def expand(self, rule: str) -> str:
        return re.sub(r"<(\w+)>", lambda name: self.expand(name[1]), self.random.choice(self.rules[rule]))
