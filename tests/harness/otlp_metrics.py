"""Metrics for tests of OTLP: recorded by OpenTelemetry's SDK, and as JSON for those that it cannot produce."""

from typing import Any

from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader, MetricsData
from opentelemetry.sdk.resources import Resource

RESOURCE = {"service.name": "shop", "service.namespace": "eu", "service.instance.id": "a", "host.name": "h1"}
CUMULATIVE = {"aggregationTemporality": 2}


def shop_metrics(**reader_settings: Any) -> MetricsData:
    """Records with one instrument of each kind."""
    reader = InMemoryMetricReader(**reader_settings)
    meter = MeterProvider([reader], Resource(RESOURCE), shutdown_on_exit=False).get_meter("checkout", "1.0")
    meter.create_counter("shop.orders", "{order}", "Orders taken.").add(3, {"http.status": 200, "paid": True})
    meter.create_up_down_counter("shop.queue", "By").add(-2)
    meter.create_gauge("cpu.utilization", "1").set(0.25)
    durations = meter.create_histogram("request.duration", "s", explicit_bucket_boundaries_advisory=[0.5, 1])
    for seconds in 0.25, 0.5, 0.75, 4:
        durations.record(seconds)
    data = reader.get_metrics_data()
    assert data
    return data


def json_request(metrics: list[Any]) -> dict[str, Any]:
    return {"resourceMetrics": [{"scopeMetrics": [{"metrics": metrics}]}]}


def odd_points(nanoseconds: int) -> list[Any]:
    """Returns a summary, values that JSON spells in two ways or as text, and a point without a value."""
    at = {"timeUnixNano": str(nanoseconds)}
    quantiles = [{"value": 1}, {"quantile": 0.5, "value": 2}]
    gauges: dict[str, dict[str, Any]] = {
        "text": {"asInt": "-7"},
        "number": {"asInt": 7, "timeUnixNano": nanoseconds},
        "nan": {"asDouble": "NaN"},
        "infinite": {"asDouble": "-Infinity"},
        "ended": {"asDouble": 1, "flags": 1},
    }
    return [
        {"name": "pause", "summary": {"dataPoints": [at | {"count": "4", "sum": 9, "quantileValues": quantiles}]}},
        {"name": "bare", "histogram": {**CUMULATIVE, "dataPoints": [at | {"count": "2"}]}},
        *({"name": name, "gauge": {"dataPoints": [at | point]}} for name, point in gauges.items()),
    ]


def pod_metrics(pods: int, nanoseconds: int) -> dict[str, Any]:
    """Returns a request as of the collector's receiver for the kubelet: only the resources say what is measured."""
    resources = []
    for pod in range(pods):
        metric = {"name": "mem", "gauge": {"dataPoints": [{"timeUnixNano": nanoseconds, "asInt": pod}]}}
        attributes = [{"key": "k8s.pod.name", "value": {"stringValue": f"p{pod}"}}]
        resources.append({"resource": {"attributes": attributes}, "scopeMetrics": [{"metrics": [metric]}]})
    return {"resourceMetrics": resources}
