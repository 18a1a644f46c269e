"""Draws samples, and expressions from a grammar of stable PromQL.

Two correct engines round differently, and `floor` or `==` can turn the last bit into any difference. So samples are
small multiples of a power of two, and such operations only get *exact* operands, which involve no rounding.
"""

import itertools
import math
import random
import re

from harness.prometheus_wire import STALE, Sample, Series, series

# The samples span a midnight and the end of a leap February.
START = 1_709_250_600
SECONDS = 1200
DEPTH_MAX = 5

# Each <name> is replaced by one of its alternatives, which ` | ` or a line break separates. From DEPTH_MAX on, rules
# in RECURSIVE take their first.
GRAMMAR = {
    "query": """<exact> | <exact> | <exact> | <rounded> | <rounded> | <rounded> | <scalar>
        <series>[<span>]<shift> | (<series> * 2)<subquery><offset>
        sort(<exact>) | sort_desc(<exact>) | <rounded_leaf> | <math>(<finite>) | <exact> ^ <small>""",
    "exact": """<selector> | <selector> | <selector> | (<exact>) | -(<exact>) | vector(<scalar>)
        <exact_over>(<range>) | <exact_over>(<range>) | <exact_over>(<range>) | <stepwise>(<exact>)
        <exact_across> <grouping> (<exact>) | <exact_across>(<exact>) <grouping>
        <exact_across> <grouping> (<exact_over>(<series>[<span>]<shift>))
        count_values <grouping> ("v", <selector>) | quantile <grouping> (<quantile>, <finite>)
        quantile_over_time(<quantile>, <finite_series>[<span>]<shift>)
        <rank> <grouping> (<k>, distinct<shift>) | sum by (job) (<rank> by (job) (<k>, <exact>))
        (<exact> <operator> <number>) | ((<scalar>) <operator> <exact>) | <exact> / 4 | (<exact>) % 3
        (<exact> <operator> <exact>) | <selector> <operator> <selector> <operator> <selector>
        ((<exact>) <no_filter> <matching> (<exact>)) | (<selector> <comparison> <unique_matching> <selector>)
        (<exact> <set> <exact>) | (<exact> <set> <matching> <exact>)
        (<selector> <operator> on (host) group_left (owner) machine)
        (max by (job) (<exact>) <operator> on (job) group_right () <selector>)
        (<selector> <operator> ignoring (host, zone) group_left () sum without (host, zone) (<selector>))
        clamp(<exact>, <scalar>, <scalar>) | clamp_min(<exact>, <scalar>) | clamp_max(<exact>, <scalar>)
        round(<exact>, <small>) | absent(<exact>) | absent(<selector>) | absent_over_time(<range>)
        <calendar>() | <calendar>(<finite> * 86400) | (floor(timestamp(<series>)) % 1024)
        (timestamp(abs(<exact>)) % 1024)
        label_replace(<exact>, "<target>", "<replacement>", "<label>", "<capture>")
        label_join(<exact>, "<target>", "-", "<label>", "<label>")""",
    "rounded": """<rounded_leaf> | <rounded_leaf> | <rounded_leaf> | abs(<rounded>) | (<rounded>) * <small>
        <exact_across> <grouping> (<rounded>) | <exact_across> <grouping> (<rounded_leaf>)
        (<rounded>) + (<rounded>) | (<rounded>) <set> (<exact>) | max_over_time((<rounded>)<subquery>)""",
    "rounded_leaf": """<rate>(requests_total<matchers>[<span>]<shift>) | <rate>(requests_total[<span>])
        delta(<range>) | irate(<range>) | avg_over_time(<range>) | avg <grouping> (<exact>)
        <spread> <grouping> (<finite>) | <spread>_over_time(<finite_series>[<span>]<shift>)
        deriv(<finite_series>[<span>]<shift>) | predict_linear(<finite_series>[<span>]<offset>, <small>)
        (<exact>) / <selector> | (<selector> atan2 <selector>) * 1 | histogram_quantile(<quantile>, <buckets>)
        histogram_quantile(0.937, sum by (le, job) (rate(latency_bucket[<span>])))""",
    "scalar": """<number> | <number> | scalar(<exact>) | scalar(count(<exact>)) | (time() % 64) | -<number>
        (<scalar> <arithmetic> <scalar>) | (<scalar> <comparison> bool <scalar>) | -2 ^ 2 ^ 0 | (pi() > bool 3)""",
    "range": "<series>[<span>]<shift> | <series>[<span>]<shift> | (<exact>)<subquery><shift>",
    "subquery": "[<span>1ms:<resolution>]",
    "selector": "<series><shift>",
    "finite": "<finite_series><shift>",
    "series": '<finite_series> | <finite_series> | odd<matchers> | {__name__="level", <matcher>}',
    "finite_series": "level<matchers> | requests_total<matchers> | state<matchers>",
    "buckets": """latency_bucket<matchers><shift> | sum by (le) (latency_bucket) | latency_bucket{le!="+Inf"}
        sum without (host) (latency_bucket{le!="0.5"}) | latency_bucket % 64 + 1""",
    "matchers": " |  |  | {<matcher>} | {<matcher>} | {<matcher>, <matcher>,}",
    "matcher": r"""job="api" | job!='api' | host=~"h1|h2" | host=~`h\d` | host!~"^(h0|h2)$" | zone="" | zone!=""
        zone=~"east|" | zone=~".*" | zone!~".+" | job=~"(?i)A.." | host=~"h" | unknown!="x" | job="\x77eb" """,
    "shift": " |  |  | <offset> | <offset> | <offset> @ <anchor>",
    "offset": " |  offset 30s |  offset 4m |  offset -45s",
    "anchor": "start() | end()",
    "span": "10s | 30s | 1m | 1m45s | 5m | 1h",
    "resolution": " | 15s | 37s | 2m",
    "grouping": " | by (<label>) | by (<label>, <label>) | without (<label>) | without () | by ()",
    "matching": "<unique_matching> | <unique_matching> | on (<label>) | on ()",
    # Prometheus 3.5 overlooks an ambiguous match that a filter removes. Later ones fail, as Meridian does.
    "unique_matching": "on (job, host) | ignoring (zone) | on (host, job, zone) | ignoring ()",
    "no_filter": "<arithmetic> | <comparison> bool",
    "label": "job | job | host | host | zone | unknown",
    "target": "zone | added",
    "replacement": " | x | $1 | ${1}y$2 | $1y | $n",
    "capture": "(.*) | h(.) | (?P<n>.)(.+) | a | ",
    "number": "0 | 1 | 2 | 3 | .5 | 0x10 | 1e2 | 7.25 | 20 | Inf | NaN",
    "small": "2 | 0.5 | 4",
    "k": "0 | 1 | 2 | 2.5 | 100",
    "quantile": "0 | 0.25 | 0.5 | 0.875 | 1 | -1 | 2 | NaN",
    "operator": "<arithmetic> | <arithmetic> | <comparison> | <comparison> bool",
    "arithmetic": "+ | - | *",
    "comparison": "== | != | < | <= | > | >=",
    "set": "and | or | unless",
    "rank": "topk | bottomk",
    "rate": "rate | increase",
    "spread": "stddev | stdvar",
    "exact_across": "sum | SUM | min | max | count | group",
    "exact_over": """sum_over_time | min_over_time | max_over_time | count_over_time | last_over_time
        present_over_time | changes | resets | idelta""",
    "stepwise": "abs | ceil | floor | round | sgn",
    "calendar": "minute | hour | day_of_week | day_of_month | day_of_year | days_in_month | month | year",
    "math": """exp | ln | log2 | log10 | sqrt | sin | cos | tan | asin | acos | atan | sinh | cosh | tanh | asinh
        acosh | atanh | deg | rad""",
}
RECURSIVE = {"exact", "rounded", "scalar", "range"}

# Alternatives that Prometheus 2 lacks, or answers differently.
PROMETHEUS_3 = {
    "query": "<selector> atan2 <selector> | timestamp(<series><offset>) | (<exact>)<subquery><shift>",
    "names": """<several> | <exact_across> by (__name__, <label>) (<several>) | <exact_over>(<several>[<span>])
        label_replace(<exact_over>(<several>[<span>]), "was", "$1", "__name__", "(.+)")
        <exact_across> <grouping> (<exact_over>(<several>[<span>]))""",
    "several": '{__name__=~"level|state"} | {job="api", le=""} | {__name__=~".*e", <matcher>}',
    "series": '{"level", "job"="web"}',
    "subquery": "[<span>:<resolution>] | [90:15]",
    "rounded_leaf": """<rate>(<range>) | <spread> <grouping> (<selector>) | <spread>_over_time(odd[<span>])
        histogram_fraction(0.5, <small>, latency_bucket<matchers>)""",
    "number": "1m | 1_0",
}


class RandomPromql:
    def __init__(self, seed: int, is_prometheus_3: bool, start: int = START) -> None:
        self.start = start
        self.random = random.Random(seed)
        self.is_prometheus_3 = is_prometheus_3
        self.rules: dict[str, list[str]] = {}
        for name, text in [*GRAMMAR.items(), *(PROMETHEUS_3.items() if is_prometheus_3 else [])]:
            self.rules.setdefault(name, []).extend(re.split(r" \| |\n +", text))
        self.rules["anchor"] += [str(start + 400), str(start + 915)]

    def expression(self, rule: str = "query", depth: int = 0) -> str:
        is_leaf = rule in RECURSIVE and depth >= self.random.randint(2, DEPTH_MAX)
        text = self.rules[rule][0] if is_leaf else self.random.choice(self.rules[rule])
        return self.expand(text, depth)

    def expand(self, text: str, depth: int = 0) -> str:
        """Replaces each <name> of a text."""
        return re.sub(r"(?<!\?P)<(\w+)>", lambda name: self.expression(name[1], depth + 1), text)

    def times(self) -> dict[str, int]:
        """Returns the parameters of an instant query or a range query."""
        start = self.start + self.random.randrange(-60, SECONDS, 5)
        if self.random.random() < 0.5:
            return {"time": start}
        step = self.random.choice([1, 15, 47, 60, 400])
        return {"start": start, "end": start + self.random.randrange(20 * step), "step": step}

    def data(self) -> list[Series]:
        draw = self.random
        batch = []
        for index, (job, host) in enumerate(itertools.product(["api", "web"], ["h0", "h1", "h2"])):
            labels = {"job": job, "host": host} | ({"zone": draw.choice(["east", "west"])} if index % 3 else {})
            scrapes = range(SECONDS // 15)
            values: dict[str, list[float]] = {
                "level": [draw.randint(-80, 160) / 4 for _ in scrapes],
                "state": [draw.choice([0, 1, 1, 1, 2]) for _ in scrapes],
                "distinct": [draw.randint(0, 30) + index / 8 for _ in scrapes],
                "odd": [draw.choice([math.nan, math.inf, -math.inf, 0, 1, -2.5, 3, 3]) for _ in scrapes],
                "requests_total": self.counter(len(scrapes)),
            }
            batch += [series(name, self.with_gaps(values[name]), **labels) for name in values]
            counts = [0.0] * len(scrapes)
            times = self.scrape_times()
            for bound in "0.25", "0.5", "2.5", "+Inf":
                own = itertools.accumulate(draw.randint(1, 9) for _ in scrapes)
                counts = [below + 1000 + added for below, added in zip(counts, own, strict=True)]
                batch.append(series("latency_bucket", list(zip(times, counts, strict=True)), le=bound, **labels))
        for host, owner in ("h0", "ops"), ("h1", "dev"):
            batch.append(series("machine", self.with_gaps([1.0] * (SECONDS // 15)), host=host, owner=owner))
        return batch

    def counter(self, count: int) -> list[float]:
        """Draws a counter. Prometheus 2 extrapolates differently near zero, so it gets no resets."""
        values = [0.0 if self.is_prometheus_3 else 1000.0]
        while len(values) < count:
            is_reset = self.is_prometheus_3 and self.random.random() < 0.05
            values.append((0 if is_reset else values[-1]) + self.random.randint(0, 9))
        return values

    def scrape_times(self) -> list[int]:
        """Only Prometheus 3 gets samples at whole seconds, which lie on the edges of windows."""
        delays = [0, 0, 0, 1, 999, 5000] if self.is_prometheus_3 else [125, 250, 5500]
        return [at * 1000 + self.random.choice(delays) for at in range(self.start, self.start + SECONDS, 15)]

    def with_gaps(self, values: list[float]) -> list[Sample]:
        """Returns samples with two gaps, of which one begins with a stale marker."""
        samples = list(zip(self.scrape_times(), values, strict=True))
        for is_marked in True, False:
            first = self.random.randrange(len(samples))
            samples[first : first + self.random.choice([1, 4, 24])] = [(samples[first][0], STALE)] * is_marked
        return samples
