//! Messages in Sparkplug B. A birth gives the names, aliases and types of the metrics of a node or device, and the data
//! that follow may leave them out. So the decoder remembers births, and never guesses what it has not been told.

mod payload; // the messages of protobuf
#[cfg(test)]
mod tests;
mod value;

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_tabular::MessageRow;
use meridian_types::{SeriesKey, Timestamp, Value, limits, name_is_valid};
use prost::Message as _;

use self::payload::{Metric, MetricValue, Payload};
use self::value::MetricFault;

/// The first level of all topics.
pub const NAMESPACE: &str = "spBv1.0";
/// Names of the tags that a topic makes.
pub const TAGS: [&str; 3] = ["group", "node", "device"];

/// Beginnings of the names of metrics that steer a node, and measure nothing.
const CONTROLS: [&str; 2] = ["Node Control/", "Device Control/"];
const SESSION_METRIC: &str = "bdSeq";
const REBIRTH_METRIC: &str = "Node Control/Rebirth";
/// The `uuid` of a payload whose body is another one, compressed.
const COMPRESSED: &str = "SPBV1.0_COMPRESSED";
/// Limit on the name of a metric. The members of a template repeat the name of their instance.
const NAME_BYTES_MAX: usize = 1_024;
/// Limit on the memory for all births.
const BIRTHS_BYTES_MAX: usize = 256 << 20;
/// Memory that a remembered metric, or a birth, takes besides its name.
const OVERHEAD_BYTES: usize = 128;

/// Reads the messages of all nodes, in the order of their arrival.
#[derive(Default, Debug)]
pub struct SparkplugDecoder {
    /// Beginnings of the names of metrics that are left out.
    ignored: Vec<String>,
    /// By group and node, then by device. The node's own birth has an empty name.
    births: BTreeMap<(String, String), BTreeMap<String, Birth>>,
    births_bytes: usize,
}

/// The outcome of one message. With neither rows nor a fault, it has nothing to store.
#[derive(Default, PartialEq, Debug)]
pub struct SparkplugReading {
    /// One row for the metrics of each time.
    pub rows: Vec<MessageRow>,
    /// Reason why the message or some of its metrics cannot be stored.
    pub fault: Option<String>,
    /// The topic on which to ask the node for its births, if they were needed and are not known.
    pub rebirth_topic: Option<String>,
}

#[derive(Default, Debug)]
struct Birth {
    datatypes: BTreeMap<Arc<str>, Option<u32>>,
    /// `None` for an alias that the birth has given to two metrics.
    names: BTreeMap<u64, Option<Arc<str>>>,
    bytes: usize,
}

/// `spBv1.0/GROUP/KIND/NODE[/DEVICE]`
struct Topic<'a> {
    group: &'a str,
    node: &'a str,
    /// Empty for the messages of the node itself.
    device: &'a str,
    is_birth: bool,
}

impl<'a> Topic<'a> {
    /// Returns `None` for deaths, commands and the states of hosts, which have no readings.
    fn parse(text: &'a str) -> Result<Option<Self>, String> {
        match text.splitn(6, '/').collect::<Vec<_>>()[..] {
            [NAMESPACE, group, kind @ ("NBIRTH" | "NDATA"), node] => {
                Ok(Some(Self { group, node, device: "", is_birth: kind == "NBIRTH" }))
            }
            [NAMESPACE, group, kind @ ("DBIRTH" | "DDATA"), node, device] if !device.is_empty() => {
                Ok(Some(Self { group, node, device, is_birth: kind == "DBIRTH" }))
            }
            [NAMESPACE, _, "NDEATH" | "NCMD", _] | [NAMESPACE, _, "DDEATH" | "DCMD", _, _] => Ok(None),
            [NAMESPACE, "STATE", _] | ["STATE", _] => Ok(None),
            _ => Err(format!("the topic is not that of Sparkplug B, {NAMESPACE}/GROUP/KIND/NODE[/DEVICE]")),
        }
    }

    fn node_id(&self) -> (String, String) {
        (self.group.to_owned(), self.node.to_owned())
    }
}

/// Returns the command that makes a node send its births again.
pub fn rebirth_command(now: Timestamp) -> Vec<u8> {
    let timestamp = u64::try_from(now.nanos() / 1_000_000).ok();
    let metric = Metric {
        name: Some(REBIRTH_METRIC.to_owned()),
        timestamp,
        datatype: Some(value::BOOLEAN),
        value: Some(MetricValue::Boolean(true)),
        ..Metric::default()
    };
    Payload { timestamp, metrics: vec![metric], uuid: None }.encode_to_vec()
}

impl SparkplugDecoder {
    /// Makes a decoder that leaves out the metrics whose names begin with one of `ignored`.
    pub fn new(mut ignored: Vec<String>) -> Self {
        ignored.extend(CONTROLS.map(str::to_owned));
        Self { ignored, ..Self::default() }
    }

    /// Forgets all births. After messages were missed, an alias may mean another metric.
    pub fn forget_births(&mut self) {
        (self.births, self.births_bytes) = Default::default();
    }

    /// Takes note of a message that cannot be decoded. If it is a birth, the one before it no longer holds.
    pub fn pass_over(&mut self, topic: &str) {
        if let Ok(Some(topic @ Topic { is_birth: true, .. })) = Topic::parse(topic) {
            self.forget(&topic);
        }
    }

    /// Reads one message.
    pub fn decode(&mut self, topic: &str, message: &[u8]) -> SparkplugReading {
        self.read(topic, message).unwrap_or_else(|fault| SparkplugReading { fault: Some(fault), ..Default::default() })
    }

    fn read(&mut self, topic: &str, message: &[u8]) -> Result<SparkplugReading, String> {
        let Some(topic) = Topic::parse(topic)? else { return Ok(SparkplugReading::default()) };
        if topic.is_birth {
            self.forget(&topic);
        }
        let mut tags: Vec<_> = TAGS.into_iter().zip([topic.group, topic.node, topic.device]).collect();
        tags.retain(|tag| !tag.1.is_empty());
        let key = SeriesKey::from_tags(&mut tags).map_err(|error| error.to_string())?;
        let payload = Payload::decode(message).map_err(|error| format!("invalid Sparkplug B: {error}"))?;
        if payload.uuid.as_deref() == Some(COMPRESSED) {
            return Err("compressed payloads of Sparkplug B are not supported: turn compression off at the node".into());
        }
        if topic.is_birth {
            self.remember(&topic, &payload)?;
        }
        let birth = self.births.get(&topic.node_id()).and_then(|node| node.get(topic.device));
        let mut metrics = MetricReader { birth, ignored: &self.ignored, outcome: MetricOutcome::default() };
        metrics.read_all(payload.metrics, "", payload.timestamp);
        let MetricOutcome { values, first_fault, faults, needs_birth } = metrics.outcome;
        let others =
            if faults > 1 { format!(" ({} more metrics are left out too)", faults - 1) } else { String::new() };
        // To answer a faulty birth by asking for another would never end.
        let asks = needs_birth && !topic.is_birth;
        Ok(SparkplugReading {
            rows: rows(&key, values),
            fault: first_fault.map(|fault| fault + &others),
            rebirth_topic: asks.then(|| format!("{NAMESPACE}/{}/NCMD/{}", topic.group, topic.node)),
        })
    }

    /// Forgets the birth that a new one replaces. That of a node ends those of its devices too.
    fn forget(&mut self, topic: &Topic<'_>) {
        self.births_bytes -= match topic.device {
            "" => self.births.remove(&topic.node_id()).iter().flatten().map(|birth| birth.1.bytes).sum(),
            device => {
                let birth = self.births.get_mut(&topic.node_id()).and_then(|node| node.remove(device));
                birth.map_or(0, |birth| birth.bytes)
            }
        };
    }

    fn remember(&mut self, topic: &Topic<'_>, payload: &Payload) -> Result<(), String> {
        let bytes = OVERHEAD_BYTES + topic.group.len() + topic.node.len() + topic.device.len();
        let mut birth = Birth { bytes, ..Birth::default() };
        birth.learn(&payload.metrics, "");
        if self.births_bytes + birth.bytes > BIRTHS_BYTES_MAX {
            return Err(format!(
                "the births would be over the limit of {BIRTHS_BYTES_MAX} bytes: read fewer groups in one pipeline"
            ));
        }
        self.births_bytes += birth.bytes;
        self.births.entry(topic.node_id()).or_default().insert(topic.device.to_owned(), birth);
        Ok(())
    }
}

impl Birth {
    fn learn(&mut self, metrics: &[Metric], prefix: &str) {
        for metric in metrics {
            let Some(name) = metric.full_name(prefix).filter(|name| name.len() <= NAME_BYTES_MAX) else { continue };
            let name = Arc::<str>::from(name);
            self.bytes += OVERHEAD_BYTES + name.len();
            if let Some(alias) = metric.alias {
                let known = self.names.entry(alias).or_insert_with(|| Some(Arc::clone(&name)));
                known.take_if(|known| *known != name);
            }
            if let Some(MetricValue::Template(template)) = &metric.value {
                self.learn(&template.metrics, &name);
            }
            self.datatypes.insert(name, metric.datatype);
        }
    }
}

/// Time, name and value of a metric.
type TimedValue = (Option<Timestamp>, Arc<str>, Value);

/// Reads the metrics of one message.
struct MetricReader<'a> {
    birth: Option<&'a Birth>,
    ignored: &'a [String],
    outcome: MetricOutcome,
}

#[derive(Default)]
struct MetricOutcome {
    values: Vec<TimedValue>,
    first_fault: Option<String>,
    faults: usize,
    needs_birth: bool,
}

impl MetricReader<'_> {
    /// `prefix` is the name of the template that has the metrics, and `millis` the time of those that have none.
    fn read_all(&mut self, metrics: Vec<Metric>, prefix: &str, millis: Option<u64>) {
        for metric in metrics {
            let (name, alias) = (self.name(&metric, prefix), metric.alias);
            let read = name.clone().and_then(|name| self.read(metric, name, millis));
            let Err(fault) = read else { continue };
            self.outcome.faults += 1;
            self.outcome.needs_birth |= matches!(fault, MetricFault::UnknownAlias | MetricFault::UnknownType);
            self.outcome.first_fault.get_or_insert_with(|| match (name, alias) {
                (Ok(name), _) => format!("metric {name:?}: {fault}"),
                (Err(_), Some(alias)) => format!("the metric with the alias {alias}: {fault}"),
                (Err(_), None) => format!("a metric: {fault}"),
            });
        }
    }

    fn name(&self, metric: &Metric, prefix: &str) -> Result<Arc<str>, MetricFault> {
        let name = match (metric.full_name(prefix), metric.alias) {
            (Some(name), _) => name.into(),
            (None, Some(alias)) => {
                let known = self.birth.and_then(|birth| birth.names.get(&alias)).ok_or(MetricFault::UnknownAlias)?;
                known.clone().ok_or(MetricFault::SharedAlias)?
            }
            (None, None) => return Err(MetricFault::BadName(NAME_BYTES_MAX)),
        };
        let is_valid = name.len() <= NAME_BYTES_MAX && name_is_valid(&name);
        if is_valid { Ok(name) } else { Err(MetricFault::BadName(NAME_BYTES_MAX)) }
    }

    fn read(&mut self, metric: Metric, name: Arc<str>, millis: Option<u64>) -> Result<(), MetricFault> {
        let is_ignored = *name == *SESSION_METRIC || self.ignored.iter().any(|start| name.starts_with(start.as_str()));
        if is_ignored || metric.is_null == Some(true) || metric.is_transient == Some(true) {
            return Ok(());
        }
        // A time of 0 is protobuf's default, and not a moment in 1970.
        let millis = metric.timestamp.filter(|millis| *millis > 0).or(millis.filter(|millis| *millis > 0));
        let value = match metric.value {
            None => return Ok(()),
            Some(MetricValue::Template(template)) => {
                if template.is_definition != Some(true) {
                    self.read_all(template.metrics, &name, millis);
                }
                return Ok(());
            }
            Some(value) => value,
        };
        let datatype =
            metric.datatype.filter(|datatype| *datatype != 0).or_else(|| *self.birth?.datatypes.get(&name)?);
        let time = millis.map(value::time).transpose()?;
        self.outcome.values.extend(value::convert(value, datatype)?.map(|value| (time, name, value)));
        Ok(())
    }
}

/// Makes one row of the values of each time. A name that comes twice, or a row that is full, begins another.
fn rows(key: &SeriesKey, mut values: Vec<TimedValue>) -> Vec<MessageRow> {
    values.sort_by(|one, two| (one.0, &one.1).cmp(&(two.0, &two.1)));
    let mut rows: Vec<MessageRow> = Vec::new();
    for (time, name, value) in values {
        let has_room = |row: &&mut MessageRow| {
            row.time == time && row.fields.len() < limits::FIELDS_MAX && row.fields[row.fields.len() - 1].0 != name
        };
        match rows.last_mut().filter(has_room) {
            Some(row) => row.fields.push((name, value)),
            None => rows.push(MessageRow { key: key.clone(), time, fields: vec![(name, value)], ..Default::default() }),
        }
    }
    rows
}
