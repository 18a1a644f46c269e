"""Draws PromQL with two or three similar selectors, each of which shards can compute."""

import itertools
from dataclasses import dataclass

from harness.prometheus_wire import Series, series
from harness.random_promql import SECONDS, RandomPromql
from harness.similar_scans import Scan, similar_scans

# Metrics that Meridian gets as the measurement and the field of line protocol.
FIELDS = ["cpu_busy", "cpu_idle", "mem_busy"]
GAUGES = ["level", "state", "distinct", *FIELDS]
COUNTERS = ["requests_total", "errors_total"]
MATCHERS = ["", "", "", '{job="api"}', '{host!="h0"}', '{host!="h1"}', '{host=~"h1|h2"}', '{job!="web", host!="h2"}']
SPANS = ["45s", "1m", "1m45s", "5m"]

# $now is a selector, and $range one with a range. The grammar of random_promql fills in each <name>.
EXACT_SHAPES = ["$now", "$now", "sum_over_time($range)", "max_over_time($range)", "<exact_over>($range)"]
ROUNDED_SHAPES = ["avg_over_time($range)", "delta($range)", "deriv($range)", "stddev_over_time($range)"]
COUNTER_SHAPES = ["<rate>($range)", "<rate>($range)", "irate($range)"]
AGGREGATIONS = ["$of", "sum($of)", "sum by (<label>) ($of)", "max <grouping> ($of)", "<exact_across> <grouping> ($of)"]

# With two scans, $c is $a again. These forms never turn a rounding error into a larger difference.
SMOOTH_FORMS = [
    "$a <arithmetic> $b",
    "$a - $b + $c",
    "sum($a) - sum($b) * 2 + sum($c)",
    "$a <set> $b",
    "($a unless on (host) $b) or ($c * 2)",
    "($a and on (job) $b) + $c",
    'label_replace($a, "n", "a", "", "") or label_replace($b, "n", "b", "", "") or label_replace($c, "n", "c", "", "")',
    "$a - scalar(sum($b))",
    "scalar(max($a)) - scalar(max($b)) * scalar(count($c))",
    "$a - on () group_left () sum($b)",
    "sum by (job) ($a) * on (job) group_right () $b",
    "max_over_time(($a - $b)<subquery><offset>)",
    "sum_over_time(($a)[2m1ms:30s]) - sum_over_time(($b)[2m1ms:30s])",
    "min_over_time(($a)<subquery>) - $b",
    "clamp_max($a, scalar(min($b))) + $c",
    "quantile(scalar(count($b)) / 8, $a)",
    "absent($a) or $b",
]
EXACT_FORMS = [
    "$a <comparison> $b",
    "$a <comparison> bool $b",
    "$a > scalar(min($b)) <= scalar(max($c))",
    "clamp($a, scalar(min($b)), scalar(max($c)))",
    "sum(topk(scalar(count($b)) / 2 + 1, $a))",
    "quantile_over_time(scalar(count($b) or vector(0)) / 8, ($a)<subquery>)",
]


@dataclass(frozen=True)
class CombinedQuery:
    form: str
    shape: str
    scans: list[Scan]

    def text(self) -> str:
        text = self.form
        for name, scan in zip(["$a", "$b", "$c"], itertools.cycle(self.scans)):
            selector, shift = scan["metric"] + scan["matchers"], scan["offset"] + scan["anchor"]
            shape = self.shape.replace("$range", f"{selector}[{scan.get('span')}]{shift}")
            text = text.replace(name, shape.replace("$now", selector + shift))
        return text


class CombinedPromql(RandomPromql):
    def samples(self) -> tuple[list[Series], list[Series]]:
        """Returns the metrics of remote write, and those of FIELDS."""
        batch, fields = self.data(), []
        for job, host in itertools.product(["api", "web"], ["h0", "h1", "h2"]):
            batch.append(series("errors_total", self.with_gaps(self.counter(SECONDS // 15)), job=job, host=host))
            for name in FIELDS:
                samples = [(at, self.random.randint(-80, 160) / 4) for at in self.scrape_times()]
                fields.append(series(name, samples, job=job, host=host))
        return batch, fields

    def query(self) -> CombinedQuery:
        draw = self.random
        shapes = draw.choice([EXACT_SHAPES, EXACT_SHAPES, ROUNDED_SHAPES, COUNTER_SHAPES])
        shape = self.expand(draw.choice(AGGREGATIONS).replace("$of", draw.choice(shapes)))
        details = {
            "metric": lambda: draw.choice(COUNTERS if shapes is COUNTER_SHAPES else GAUGES),
            "matchers": lambda: draw.choice(MATCHERS),
            "offset": lambda: self.expression("offset"),
            "anchor": lambda: draw.choice(["", "", f" @ {self.expression('anchor')}"]),
        }
        if "$range" in shape:
            details["span"] = lambda: draw.choice(SPANS)
        form = draw.choice(SMOOTH_FORMS + EXACT_FORMS * (shapes is EXACT_SHAPES))
        return CombinedQuery(self.expand(form), shape, similar_scans(draw, details))
