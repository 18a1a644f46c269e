//! The report of `growth`.

use serde_json::{Map, Value, json};

use super::{CaseCosts, QueryCost};

const HEADER: &str = "| query | CPU s | peak MiB | ten times: CPU | ten times: memory | CPU by InfluxDB's |\n\
                      |---|--:|--:|--:|--:|--:|\n";

impl CaseCosts {
    fn by_influxdb(&self) -> Option<f64> {
        self.influxdb.map(|peer| self.usual.cpu_seconds / peer.cpu_seconds)
    }

    fn row(&self) -> String {
        let QueryCost { cpu_seconds, peak_mib } = self.usual;
        let ratios = [
            self.tenfold.map(|tenfold| format!("{:.1}", tenfold.cpu_seconds / cpu_seconds)),
            self.tenfold.map(|tenfold| format!("{:.2}", tenfold.peak_mib / peak_mib)),
            self.by_influxdb().map(|ratio| format!("{ratio:.3}")),
        ];
        format!(
            "| `{}` | {cpu_seconds:.3} | {peak_mib:.0} | {} |\n",
            self.case.name,
            ratios.map(Option::unwrap_or_default).join(" | ")
        )
    }
}

pub(super) fn markdown(all: &[CaseCosts]) -> String {
    let mut text = HEADER.to_owned();
    text.extend(all.iter().map(CaseCosts::row));
    let logarithms: Vec<f64> = all.iter().filter_map(CaseCosts::by_influxdb).map(f64::ln).collect();
    if !logarithms.is_empty() {
        let mean = (logarithms.iter().sum::<f64>() / logarithms.len() as f64).exp();
        text += &format!("| geometric mean | | | | | {mean:.3} |\n");
    }
    text
}

pub(super) fn json(all: &[CaseCosts]) -> String {
    let mut queries = Map::new();
    for costs in all {
        let [usual, tenfold, influxdb] = [Some(costs.usual), costs.tenfold, costs.influxdb]
            .map(|cost| cost.map(|cost| json!({"cpu_seconds": cost.cpu_seconds, "peak_mib": cost.peak_mib})));
        queries.insert(costs.case.name.to_owned(), json!({"usual": usual, "tenfold": tenfold, "influxdb": influxdb}));
    }
    format!("{}\n", Value::Object(queries))
}
