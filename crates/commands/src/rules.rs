//! `meridian rules`: loads, lists and drops files of recording and alerting rules. The router checks their content.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use meridian_env::{Class, Disk};
use meridian_proto::v1;
use meridian_types::limits::RULE_LOAD_BYTES_MAX;
use meridian_types::{Code, Duration, Failure, Timestamp, parse_duration};
use serde_json::json;

use crate::failure::CliError;
use crate::server::{Server, about_database};
use crate::terminal::output::{self, counted};
use crate::terminal::{input, table};

const NANOS_PER_MS: i64 = 1_000_000;

/// Load, list and drop Prometheus' recording and alerting rules
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  meridian rules load rules.yml --db prometheus")]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    Load(Load),
    List(List),
    Drop(Drop),
}

/// Check rule files and store them: all, or none
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
A file is known by its name, without its folder. It replaces all groups that were loaded under that
name before. It may have Prometheus' `groups`, or PrometheusRule resources of Kubernetes.

Examples:
  meridian rules load rules/*.yml --db prometheus --interval 30s
  kubectl get prometheusrules -A -o yaml | meridian rules load - --name cluster --db prometheus")]
struct Load {
    /// Files in YAML, or - for stdin
    #[arg(value_name = "FILE", required = true)]
    paths: Vec<PathBuf>,
    /// The database that the rules read and write
    #[arg(long)]
    db: String,
    /// Store the one file under this name
    #[arg(long)]
    name: Option<String>,
    /// Store each file under its path as it is given, with the folders
    #[arg(long, conflicts_with = "name")]
    full_names: bool,
    /// Evaluation interval for groups that set no `interval`
    #[arg(long, value_name = "SPAN", default_value = "1m", value_parser = crate::positive_duration)]
    interval: Duration,
    /// Time to wait for late samples, for groups that set no `query_offset`
    #[arg(long, value_name = "SPAN", default_value = "30s", value_parser = parse_duration)]
    query_offset: Duration,
    /// A label for the alerts that are sent, as in Prometheus' `external_labels`; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = crate::label)]
    external_label: Vec<(String, String)>,
    /// Check the files and show what would change, without changing anything
    #[arg(long)]
    dry_run: bool,
}

/// List the groups, with their alerts and errors
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  meridian rules list --db prometheus")]
struct List {
    /// Only the rules of this database
    #[arg(long)]
    db: Option<String>,
    /// One JSON object per line
    #[arg(long)]
    json: bool,
}

/// Drop rule files; the samples that they have recorded stay
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  meridian rules drop rules.yml --db prometheus")]
struct Drop {
    /// Names of files, as `meridian rules list` shows them
    #[arg(value_name = "FILE", required = true)]
    names: Vec<String>,
    /// The database of the files
    #[arg(long)]
    db: String,
}

/// Runs the command.
pub(crate) async fn run(args: Args, server: &Server) -> Result<(), CliError> {
    match args.command {
        Command::Load(args) => load(args, server).await,
        Command::List(args) => list(args, server).await,
        Command::Drop(Drop { names, db }) => {
            let request = v1::DropRulesRequest { database: db.clone(), files: names.clone() };
            let dropped = server.change(server.prometheus().await?.drop_rules(request), server.deadline()).await;
            dropped.map_err(|failure| about_database(failure, &db))?;
            names.iter().for_each(|name| output::say(&format!("{name}: dropped")));
            Ok(())
        }
    }
}

async fn load(args: Load, server: &Server) -> Result<(), CliError> {
    let (disk, given) = (Arc::clone(&server.env.disk), args.clone());
    let files = meridian_env::run(&*server.env.work, Class::Scan, move || read_all(&*disk, &given)).await?;
    let millis = |span: Duration| (span.nanos() / NANOS_PER_MS).unsigned_abs();
    let request = v1::LoadRulesRequest {
        database: args.db.clone(),
        files: files.into_iter().collect(),
        interval_ms: millis(args.interval).max(1),
        query_offset_ms: Some(millis(args.query_offset)),
        external_labels: args.external_label.into_iter().collect(),
        dry_run: args.dry_run,
    };
    let reply = server.change(server.prometheus().await?.load_rules(request), server.deadline()).await;
    let reply = reply.map_err(|failure| match failure.code {
        Code::BadRequest => {
            CliError::with_help(failure, "no file was loaded: fix the error, and run the command again")
        }
        _ => about_database(failure, &args.db),
    })?;
    reply.get_ref().files.iter().for_each(|file| output::say(&describe(file)));
    reply.get_ref().warnings.iter().for_each(|warning| output::say(&format!("warning: {warning}")));
    if reply.get_ref().lacks_alertmanager {
        output::say("warning: the router has no --alertmanager, so alerts are shown but not sent");
    }
    if args.dry_run {
        output::say("dry run: nothing was changed");
    }
    Ok(())
}

/// Returns the text of each file, by the name under which it is stored.
fn read_all(
    disk: &dyn Disk,
    Load { paths, name, full_names, .. }: &Load,
) -> Result<BTreeMap<String, String>, CliError> {
    if name.is_some() && paths.len() > 1 {
        return Err(CliError::usage("--name is for one file", "load the files one by one"));
    }
    let mut files = BTreeMap::new();
    for path in paths {
        let is_stdin = path.as_os_str() == "-";
        let own = if *full_names { Some(path.as_os_str()) } else { path.file_name() };
        let name = name.clone().or_else(|| own.filter(|_| !is_stdin).map(|own| own.to_string_lossy().into_owned()));
        let name = name.ok_or_else(|| CliError::usage("the rules have no file name", "give one with --name NAME"))?;
        let text = read(disk, path)?;
        // The command before it in a pipe may have failed, which must not remove all alerts.
        if is_stdin && text.trim().is_empty() {
            return Err(CliError::usage("stdin is empty", "to remove a file's rules, use `meridian rules drop`"));
        }
        if files.insert(name.clone(), text).is_some() {
            return Err(CliError::usage(format!("two files are named {name:?}"), "add --full-names"));
        }
    }
    Ok(files)
}

fn read(disk: &dyn Disk, path: &Path) -> Result<String, CliError> {
    let name = input::name_of(path);
    let mut source = input::Source::open(disk, path).map_err(|error| input::unreadable(&name, error))?;
    let mut bytes = Vec::new();
    source.fill(&mut bytes, RULE_LOAD_BYTES_MAX + 1).map_err(|error| error.about(&name))?;
    if bytes.len() > RULE_LOAD_BYTES_MAX {
        let text = format!("{name} has over {RULE_LOAD_BYTES_MAX} bytes, the limit: split it");
        return Err(Failure::new(Code::OverLimit, text).into());
    }
    String::from_utf8(bytes).map_err(|error| {
        let line =
            1 + error.as_bytes()[..error.utf8_error().valid_up_to()].iter().filter(|byte| **byte == b'\n').count();
        CliError::usage(format!("{name}:{line}: the text is not UTF-8"), "save the file in that encoding")
    })
}

fn describe(file: &v1::LoadedRuleFile) -> String {
    let change = match (file.existed, file.has_changed, &file.removed_groups[..]) {
        (false, ..) => "new".to_owned(),
        (true, false, _) => "unchanged".to_owned(),
        (true, true, []) => "changed".to_owned(),
        (true, true, removed) => format!("changed, now without the groups {removed:?}"),
    };
    format!(
        "{}: {} in {}, {change}",
        file.name,
        counted(file.rules.into(), "rule"),
        counted(file.groups.into(), "group")
    )
}

async fn list(args: List, server: &Server) -> Result<(), CliError> {
    let database = args.db.unwrap_or_default();
    let request = v1::ListRulesRequest { database: database.clone() };
    let reply = server.ask(server.prometheus().await?.list_rules(request)).await;
    let groups = reply.map_err(|failure| about_database(failure, &database))?.into_inner().groups;
    let interval = |group: &v1::RuleGroupSummary| {
        let nanos = i64::try_from(group.interval_ms).unwrap_or(i64::MAX).saturating_mul(NANOS_PER_MS);
        Duration::from_nanos(nanos).unwrap_or_default().to_string()
    };
    let evaluated =
        |group: &v1::RuleGroupSummary| Some(output::whole_seconds(Timestamp::new(group.evaluated?).ok()?).to_string());
    if args.json {
        let lines = groups.iter().map(|group| {
            let v1::RuleGroupSummary { database, file, name, rules, pending, firing, errors, .. } = group;
            output::json_line(&json!({
                "database": database, "file": file, "group": name, "interval": interval(group), "rules": rules,
                "pending": pending, "firing": firing, "evaluated": evaluated(group), "errors": errors,
            }))
        });
        return output::print(lines.collect::<String>());
    }
    let texts = ["database", "file", "group", "interval", "evaluated"].map(table::text);
    let headings = [&texts[..], &["rules", "pending", "firing", "errors"].map(table::number)].concat();
    let rows = groups.iter().map(|group| {
        let names = [&group.database, &group.file, &group.name].map(String::clone);
        let times = [interval(group), evaluated(group).unwrap_or_else(|| "not yet".into())];
        let counts = [group.rules.into(), group.pending, group.firing, group.errors.len() as u64];
        names.into_iter().chain(times).chain(counts.map(|count| count.to_string())).collect()
    });
    output::print(table::render(&headings, rows))?;
    for group in &groups {
        group
            .errors
            .iter()
            .for_each(|error| output::say(&format!("{}, group {}, rule {error}", group.file, group.name)));
    }
    Ok(())
}
