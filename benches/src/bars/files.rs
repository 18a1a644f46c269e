//! The cost of `import` and `export`: CSV against line protocol, Parquet against `influx_inspect export`, and the
//! memory of the commands.
//!
//! Every import, also that of an export, must answer as the import of line protocol does.

use std::io::{BufRead as _, BufReader, BufWriter, Write};
use std::path::Path;
use std::process::Command;

use meridian_env::Env;
use meridian_types::Timestamp;
use tempfile::NamedTempFile;

use super::Effort;
use super::cluster::{CONCURRENCY, ClusterResult, CommandCost, ProcessCluster, output};
use super::table::Figure;
use crate::compare::figures::median;
use crate::feed::{Feed, Round};
use crate::generate::Shape;
use crate::pace::Pace;
use crate::servers::{DATABASE, Product, Server};
use crate::source::Source;

const SHAPE: Shape =
    Shape { source: Source::Sensors, series: 1_000, fields: 4, rows_per_batch: 5_000, points: 1, seed: 1 };
/// The large files have this many times the rows of the small ones.
const GROWTH: u64 = 10;

/// Measures all bars of imports and exports.
pub(super) async fn files(env: &Env, program: &Path, parent: &Path, effort: &Effort) -> ClusterResult<Vec<Figure>> {
    let small_input = InputFiles::generate(env, parent, 2 * effort.lines_points / GROWTH)?;
    let small = round_trip(&ProcessCluster::start(env, program, parent, false).await?, &small_input).await?;
    let input = InputFiles::generate(env, parent, 2 * effort.lines_points)?;
    let cluster = ProcessCluster::start(env, program, parent, false).await?;
    let large = round_trip(&cluster, &input).await?;
    let [csv, lines] = [large.import_csv.cpu_seconds, large.import_lines.cpu_seconds];
    let detail = format!("CPU seconds of the command for {} rows: {csv:.2} by {lines:.2}", input.rows());
    let peaks = [
        ("import of lines", large.import_lines, small.import_lines),
        ("of CSV", large.import_csv, small.import_csv),
        ("of Parquet", large.import_parquet, small.import_parquet),
        ("export", large.export, small.export),
    ];
    Ok(vec![
        Figure::new("csv_import_cpu_ratio", csv / lines, detail),
        CommandCost::memory_ratio("files_memory_ratio", &peaks),
        export_ratio(&cluster, &input, effort).await?,
    ])
}

/// The same rows as requests, as a file of line protocol, and as CSV.
struct InputFiles {
    round: Round,
    lines: NamedTempFile,
    csv: NamedTempFile,
    /// Names of the tags, separated by commas.
    tags: String,
}

impl InputFiles {
    fn generate(env: &Env, parent: &Path, points: u64) -> ClusterResult<Self> {
        let round = Feed::lines(env, &SHAPE, &[points])?.round(points)?;
        let mut lines = NamedTempFile::with_suffix_in(".lp", parent)?;
        let mut csv = BufWriter::new(NamedTempFile::with_suffix_in(".csv", parent)?);
        let first = str::from_utf8(&round.batches[0].body)?.split(' ').next().unwrap_or_default();
        let tags = Vec::from_iter(pairs(first).map(|(name, _)| name)).join(",");
        writeln!(csv, "time,{tags},{}", SHAPE.field_names().join(","))?;
        for batch in &round.batches {
            lines.write_all(&batch.body)?;
            str::from_utf8(&batch.body)?.lines().try_for_each(|line| write_record(&mut csv, line))?;
        }
        Ok(Self { round, lines, csv: csv.into_inner()?, tags })
    }

    fn rows(&self) -> u64 {
        self.round.points / u64::from(SHAPE.fields)
    }
}

/// Returns the tags and fields of a generated line, which has no escapes.
fn pairs(line: &str) -> impl Iterator<Item = (&str, &str)> {
    line.split([',', ' ']).filter_map(|pair| pair.split_once('='))
}

fn write_record(csv: &mut impl Write, line: &str) -> ClusterResult<()> {
    write!(csv, "{}", Timestamp::new(line.rsplit(' ').next().unwrap_or_default().parse()?)?)?;
    pairs(line).try_for_each(|(_, value)| write!(csv, ",{value}"))?;
    Ok(writeln!(csv)?)
}

/// Costs of the commands that read or write all rows.
struct FileCosts {
    import_lines: CommandCost,
    import_csv: CommandCost,
    export: CommandCost,
    import_parquet: CommandCost,
}

/// Imports both files, exports the rows as Parquet, and imports that.
async fn round_trip(cluster: &ProcessCluster, input: &InputFiles) -> ClusterResult<FileCosts> {
    const COPIES: [&str; 2] = ["from_csv", "from_parquet"];
    for database in COPIES {
        cluster.ask(&format!("db create {database}")).await?;
    }
    let measurement = SHAPE.source.measurement();
    let folder = tempfile::tempdir_in(cluster.dir())?;
    let csv_line = format!("import --db from_csv --measurement {measurement} --tags {}", input.tags);
    let costs = FileCosts {
        import_lines: cluster.measure(&format!("import --db {DATABASE}"), input.lines.path()).await?,
        import_csv: cluster.measure(&csv_line, input.csv.path()).await?,
        export: export(cluster, folder.path()).await?,
        import_parquet: cluster.measure("import --db from_parquet", folder.path()).await?,
    };
    let query = format!("query {measurement} --agg count,sum,last --group-by {} --format csv", input.tags);
    let expected = cluster.ask(&format!("{query} --db {DATABASE}")).await?;
    for database in COPIES {
        if cluster.ask(&format!("{query} --db {database}")).await? != expected {
            return Err(format!("the database {database} has another answer to `{query}`").into());
        }
    }
    Ok(costs)
}

async fn export(cluster: &ProcessCluster, folder: &Path) -> ClusterResult<CommandCost> {
    cluster.settle().await?;
    cluster.measure(&format!("export --db {DATABASE} --format parquet --out"), folder).await
}

/// Writes the rows to an InfluxDB, and exports from both products in turns.
async fn export_ratio(cluster: &ProcessCluster, input: &InputFiles, effort: &Effort) -> ClusterResult<Figure> {
    const KEY: &str = "parquet_export_time_ratio";
    let env = &cluster.env;
    let folders = std::env::var_os("PATH").unwrap_or_default();
    let Some(program) = Product::InfluxDb.find(std::env::split_paths(&folders)) else {
        return Ok(Figure::missing(KEY, "InfluxDB is not here: apt-get install influxdb"));
    };
    let peer = Server::start(env, Product::InfluxDb, &program, cluster.dir()).await?;
    let connections = peer.connections(CONCURRENCY).await?;
    connections.run(env, &input.round.batches, Pace::new(env.clock.now(), None, None)).await?;
    peer.settle().await?;
    let mut ours = Vec::new();
    let mut theirs = Vec::new();
    for _ in 0..effort.runs {
        ours.push(export(cluster, tempfile::tempdir_in(cluster.dir())?.path()).await?.seconds);
        theirs.push(inspect_seconds(env, &peer, input.round.points).await?);
    }
    let detail = format!("seconds for {} rows: {:.2} by {:.2}", input.rows(), median(&ours), median(&theirs));
    Ok(Figure::of_turns(KEY, &ours, &theirs, &detail))
}

/// Times `influx_inspect export` without compression. It must write one line for each point.
async fn inspect_seconds(env: &Env, peer: &Server, points: u64) -> ClusterResult<f64> {
    let file = NamedTempFile::new_in(peer.dir())?;
    let mut command = Command::new("influx_inspect");
    command.args(["export", "-database", DATABASE, "-out"]).arg(file.path());
    command.arg("-datadir").arg(peer.place.data.join("data")).arg("-waldir").arg(peer.place.data.join("wal"));
    let start = env.clock.now();
    output(env, command).await?;
    let seconds = env.clock.now().saturating_duration_since(start).as_secs_f64();
    let mut exported = 0;
    for line in BufReader::new(file).lines() {
        exported += u64::from(line?.starts_with(SHAPE.source.measurement()));
    }
    if exported != points {
        return Err(format!("influx_inspect has exported {exported} of {points} points").into());
    }
    Ok(seconds)
}
