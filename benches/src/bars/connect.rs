//! Measures `meridian connect` on messages from Kafka: its CPU time for JSON against a Python script and against Avro,
//! and its latency.
//!
//! The broker, the schema registry, the producer and that script are in `benches/peers/kafka.py`.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use meridian_env::real::Process;
use meridian_env::{Env, Open, deadline};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::unix::pipe::Receiver;

use super::cluster::{ClusterResult, ProcessCluster, output};
use super::pods::CheckedQuery;
use super::table::Figure;
use super::{Args, Effort};
use crate::cpu;
use crate::servers::{DATABASE, Talk, path};

const PEER: &str = include_str!("../../peers/kafka.py");
/// Each reader has a topic and a measurement of this name.
const OURS: &str = "connect";
const AVRO: &str = "avro";
const THEIRS: &str = "script";
/// One message of each sensor, with which a reader joins its group before it is measured.
const FIRST_MESSAGES: u64 = 1_000;
const MESSAGES_PER_SECOND: u64 = 10_000;
/// One message in so many has the location `site-0`.
const LOCATIONS: u64 = 100;
const POLL_PAUSE: Duration = Duration::from_millis(5);
const WAIT_MAX: Duration = Duration::from_secs(120);

/// Measures the bars of `connect`. Its binary must be beside `program`.
pub(super) async fn connect(env: &Env, args: &Args, program: &Path, effort: &Effort) -> ClusterResult<Vec<Figure>> {
    let kafka = MockKafka::start(env, &args.python).await?;
    let cluster = ProcessCluster::start(env, program, &args.bench.parent(), false).await?;
    let mut script = kafka.command("consume", THEIRS);
    script.args([&format!("http://{}", cluster.http), DATABASE]);
    let readers = [
        (OURS, start_pipeline(&cluster, program, &kafka, OURS)?),
        (AVRO, start_pipeline(&cluster, program, &kafka, AVRO)?),
        (THEIRS, Process::start(script)?),
    ];
    let mut stored = FIRST_MESSAGES;
    for (topic, _) in &readers {
        kafka.produce(topic, FIRST_MESSAGES, 0).await?;
        wait_until_stored(&cluster, topic, stored).await?;
    }
    let mut cpu_seconds = [0.0; 3];
    for _ in 0..effort.runs {
        stored += effort.kafka_messages;
        for ((topic, process), seconds) in readers.iter().zip(&mut cpu_seconds) {
            let before = cpu::seconds_of(process.id())?;
            kafka.produce(topic, effort.kafka_messages, 0).await?;
            wait_until_stored(&cluster, topic, stored).await?;
            *seconds += cpu::seconds_of(process.id())? - before;
        }
    }
    let messages = stored - FIRST_MESSAGES;
    let [ours, avro, theirs] = cpu_seconds.map(|seconds| seconds * 1e6 / messages as f64);
    let detail = format!("µs of CPU a message: {ours:.2} by {theirs:.2}, {messages} messages each");
    let avro_detail = format!("µs of CPU a message: {avro:.2} by {ours:.2}, {messages} messages each");
    let paced = MESSAGES_PER_SECOND * effort.client_seconds;
    let latency = latency(&cluster, &kafka, paced).await?;
    wait_until_stored(&cluster, OURS, stored + paced).await?;
    Ok(vec![
        Figure::new("connect_cpu_ratio", ours / theirs, detail),
        Figure::new("connect_avro_cpu_ratio", avro / ours, avro_detail),
        latency,
    ])
}

fn start_pipeline(
    cluster: &ProcessCluster,
    program: &Path,
    kafka: &MockKafka<'_>,
    topic: &str,
) -> ClusterResult<Process> {
    let format = if topic == AVRO { format!("[avro]\nregistry = \"{}\"", kafka.registry) } else { "[json]".to_owned() };
    let text = format!(
        r#"from.kafka = {{ brokers = ["{}"], topics = ["{topic}"], group = "{topic}" }}
        check.range = "r.value >= -50.0 and r.value <= 100.0"
        set.level = 'if r.quality >= 95 then "excellent" else "good"'
        to.meridian.database = "{DATABASE}"
        {format}
        measurement = "{topic}"
        time = "timestamp"
        time_unit = "ns"
        tags = ["sensor_type", "location"]
        fields = {{ value = "float", quality = "integer" }}"#,
        kafka.address
    );
    let file = cluster.dir().join(format!("{topic}.toml"));
    cluster.env.disk.open(&file, Open::Create)?.write_at(text.as_bytes(), 0)?;
    let binary = program.with_file_name("meridian-connect");
    let mut command = Command::new(&binary);
    command.arg(file).args(["--server", &cluster.grpc, "--log", "error"]).env_clear().stdin(Stdio::null());
    Ok(Process::start(command).map_err(|error| format!("{}: {error}", binary.display()))?)
}

/// Counts the computed field, which only complete rows have.
async fn wait_until_stored(cluster: &ProcessCluster, measurement: &str, rows: u64) -> ClusterResult<()> {
    let text = format!(r#"SELECT count("level") FROM "{measurement}""#);
    CheckedQuery::influxql(&text, "count", rows).wait(cluster, WAIT_MAX).await
}

/// Produces at a steady rate, and repeats a query for one location until it has seen all rows of that.
async fn latency(cluster: &ProcessCluster, kafka: &MockKafka<'_>, messages: u64) -> ClusterResult<Figure> {
    let watching = watch(cluster, messages / LOCATIONS);
    let (mut latencies_ms, rate) = tokio::try_join!(watching, kafka.produce(OURS, messages, MESSAGES_PER_SECOND))?;
    if rate < 0.98 * MESSAGES_PER_SECOND as f64 {
        let why = format!("the producer has reached {rate:.0} of {MESSAGES_PER_SECOND} messages a second");
        return Ok(Figure::missing("connect_p99_ms", why));
    }
    latencies_ms.sort_by(f64::total_cmp);
    let [p50, p99, most] = [50, 99, 100].map(|percent| latencies_ms[(latencies_ms.len() * percent).div_ceil(100) - 1]);
    let detail = format!("ms: p50 {p50:.1}, p99 {p99:.1}, most {most:.1}, of {} of {messages}", latencies_ms.len());
    Ok(Figure::new("connect_p99_ms", p99, detail))
}

/// Returns the age of each new row of `site-0` at the end of the first answer that has it.
async fn watch(cluster: &ProcessCluster, rows: u64) -> ClusterResult<Vec<f64>> {
    let env = &cluster.env;
    let text = format!("SELECT quality FROM {OURS} WHERE location = 'site-0' AND time > {}", env.clock.wall().nanos());
    let query = path("/query", &[("db", DATABASE), ("epoch", "ns"), ("q", &text)]);
    let mut talk = Talk::open(env, &cluster.http).await?;
    let (mut ages_ms, end) = (BTreeMap::new(), env.clock.now() + WAIT_MAX);
    while (ages_ms.len() as u64) < rows {
        if env.clock.now() > end {
            return Err(format!("{} of {rows} rows are visible after {WAIT_MAX:?}", ages_ms.len()).into());
        }
        env.clock.sleep(POLL_PAUSE).await;
        let mut answer = Vec::new();
        talk.post(env, &query, String::new(), |part| answer.extend_from_slice(&part)).await?;
        let now = env.clock.wall().nanos();
        // The columns are name, tags, time and quality.
        for time in str::from_utf8(&answer)?.lines().filter_map(|line| line.split(',').nth(2)?.parse::<i64>().ok()) {
            ages_ms.entry(time).or_insert((now - time) as f64 / 1e6);
        }
    }
    Ok(ages_ms.into_values().collect())
}

/// librdkafka's mock of a broker, and a mock of a schema registry, in a process of Python.
struct MockKafka<'a> {
    env: &'a Env,
    python: &'a Path,
    address: String,
    /// URL of the registry.
    registry: String,
    _process: Process,
}

impl<'a> MockKafka<'a> {
    async fn start(env: &'a Env, python: &'a Path) -> ClusterResult<Self> {
        let (printed, stdout) = std::io::pipe()?;
        let mut command = Command::new(python);
        command.args(["-c", PEER, "broker", OURS, AVRO, THEIRS]).stdin(Stdio::null()).stdout(stdout);
        let process = Process::start(command).map_err(|error| format!("{}: {error}", python.display()))?;
        let mut lines = BufReader::new(Receiver::from_owned_fd(printed.into())?).lines();
        let Ok(Ok(Some(line))) = deadline(&*env.clock, env.clock.now() + WAIT_MAX, lines.next_line()).await else {
            return Err(
                "the broker has not started: --python needs confluent-kafka, fastavro and influxdb-client".into()
            );
        };
        let (address, registry) = line.split_once(' ').ok_or("the broker has printed no URL of a registry")?;
        Ok(Self { env, python, address: address.to_owned(), registry: registry.to_owned(), _process: process })
    }

    /// Produces so many messages a second, or as fast as it can for 0. Returns the rate that it has reached.
    async fn produce(&self, topic: &str, messages: u64, per_second: u64) -> ClusterResult<f64> {
        let mut command = self.command("produce", topic);
        command.args([messages.to_string(), per_second.to_string()]);
        Ok(output(self.env, command).await?.trim().parse()?)
    }

    fn command(&self, role: &str, topic: &str) -> Command {
        let mut command = Command::new(self.python);
        command.args(["-c", PEER, role, &self.address, topic]).stdin(Stdio::null());
        command
    }
}
