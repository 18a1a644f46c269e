"""Compares `forecast` with a seasonal naive forecast and with statsmodels, on public data.

Usage: python benches/forecasts.py URL, where a Meridian without tokens listens. Needs statsmodels and vega-datasets,
which bring the data. Writes the database `forecasts`, and prints a table in Markdown.
"""

import json
import sys
import urllib.request
import warnings
from collections.abc import Iterator
from importlib import import_module
from statistics import fmean
from typing import Any, NamedTuple

pandas = import_module("pandas")
datasets = import_module("statsmodels.datasets")
models = import_module("statsmodels.tsa.api")

# Forecasts of each series. They follow each other, and the last one ends with the series.
ORIGINS = 8


class DataSet(NamedTuple):
    name: str
    series: Any
    season: int
    steps: int


def data_sets() -> Iterator[DataSet]:
    vega = import_module("vega_datasets").local_data
    yield DataSet("Temperature in Seattle, hourly", vega.seattle_temps().set_index("date")["temp"][-1_500:], 24, 24)
    yield DataSet(
        "Highest temperature in Seattle, daily", vega.seattle_weather().set_index("date")["temp_max"], 365, 14
    )
    yield DataSet("CO₂ at Mauna Loa, weekly", datasets.co2.load_pandas().data["co2"].dropna()["1986":], 52, 26)
    sea = datasets.elnino.load_pandas().data.drop(columns="YEAR").to_numpy().ravel()
    yield DataSet(
        "Sea temperature, monthly", pandas.Series(sea, pandas.date_range("1950", periods=len(sea), freq="MS")), 12, 12
    )
    yield DataSet(
        "Electrical equipment made, monthly",
        import_module("statsmodels.datasets.elec_equip").load_pandas().data.iloc[:, 0],
        12,
        12,
    )
    spots = datasets.sunspots.load_pandas().data["SUNACTIVITY"].to_numpy()
    yield DataSet(
        "Sunspots, yearly", pandas.Series(spots, pandas.date_range("1700", periods=len(spots), freq="YS")), 11, 11
    )


def post(url: str, body: str) -> bytes:
    with urllib.request.urlopen(url, body.encode()) as answer:
        return bytes(answer.read())


def compare(url: str, table: str, data: DataSet) -> str:
    """Returns the row of the table. Only the other two methods are told the season."""
    lines = (f"{table} v={value} {int(time.timestamp())}" for time, value in data.series.items())
    post(f"{url}/write?db=forecasts&precision=s", "\n".join(lines))
    errors: list[list[float]] = [[], [], []]
    covered: list[bool] = []
    for end in range(len(data.series) - ORIGINS * data.steps, len(data.series), data.steps):
        history, truth = data.series.to_numpy()[:end], data.series.to_numpy()[end : end + data.steps]
        text = f"SELECT unnest(forecast(time, v, {data.steps})) FROM {table} WHERE time < '{data.series.index[end]}'"
        rows = json.loads(post(f"{url}/api/v3/query_sql", json.dumps({"db": "forecasts", "q": text})))
        naive = [history[-data.season + step % data.season] for step in range(data.steps)]
        model = models.STLForecast(
            pandas.Series(history),
            models.ETSModel,
            period=data.season,
            model_kwargs={"trend": "add", "damped_trend": True},
        )
        theirs = model.fit(fit_kwargs={"disp": False}).forecast(data.steps)
        for method, values in zip(errors, [[row["value"] for row in rows], naive, theirs], strict=True):
            method.extend(abs(value - true) for value, true in zip(values, truth, strict=True))
        covered.extend(row["lower"] <= true <= row["upper"] for row, true in zip(rows, truth, strict=True))
    means = " | ".join(f"{fmean(method):.3g}" for method in errors)
    return f"| {data.name} | {data.steps} | {means} | {100 * fmean(covered):.0f} % |"


def main() -> None:
    url = sys.argv[1]
    warnings.simplefilter("ignore")
    post(f"{url}/query", "q=CREATE DATABASE forecasts")
    print(
        "| data | steps | `forecast` | seasonal naive | statsmodels | inside our interval |\n|---|---|---|---|---|---|"
    )
    for number, data in enumerate(data_sets()):
        print(compare(url, f"set{number}", data), flush=True)


if __name__ == "__main__":
    main()
