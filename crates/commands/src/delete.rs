//! `meridian delete`: deletes rows of one measurement in a range of time, from every shard that has some. Requires both
//! ends of the range, and a confirmation or `--yes`.

mod count;

use meridian_client::Session;
use meridian_proto::v1;
use meridian_types::{Code, Failure, ShardId, TimeRange};

use crate::failure::CliError;
use crate::query::{All, matchers, range, written};
use crate::server::{Server, about_database, until_settled};
use crate::terminal::confirm::Confirmation;
use crate::terminal::output;
use crate::terminal::output::counted;

/// Rows of one measurement, with all of their fields.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Conditions are host=a and host!=a, as in queries; a missing tag counts as empty. The range includes
its start and excludes its end. The rows are counted first; rows written to the range between the
count and the delete are also deleted. Queries that start after the delete do not see the rows, and
later writes are kept. A delete is not atomic across shards: a concurrent query may see it partly
applied.

Examples:
  meridian delete cpu --db metrics --start 2026-01-01T00:00:00Z --end 2026-02-01T00:00:00Z
  meridian delete cpu --db metrics --where host=a --start -1h --end now --yes")]
pub struct Args {
    /// Measurement whose rows are deleted; names are case-sensitive
    measurement: String,
    /// The database, which means its default retention policy, or DATABASE/POLICY
    #[arg(long)]
    db: String,
    /// A condition on a tag, or several joined by `and`; all must hold
    #[arg(long = "where", value_name = "TAG=VALUE", value_parser = plain)]
    matchers: Vec<All<v1::Matcher>>,
    /// Start of the range (inclusive): 2026-01-31T12:00:00Z, 2026-01-31 (UTC), 1700000000s, or -1h for an hour ago
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    start: String,
    /// End of the range (exclusive)
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    end: String,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// Reads the conditions of `--where`. Refuses patterns: the values that a pattern matches may differ between releases,
/// and the rows that a delete covers must not.
fn plain(text: &str) -> Result<All<v1::Matcher>, String> {
    let found = matchers(text)?;
    match found.0.iter().all(|matcher| matches!(matcher.op(), v1::MatchOp::Eq | v1::MatchOp::NotEq)) {
        true => Ok(found),
        false => Err("a delete takes TAG=VALUE and TAG!=VALUE only: DELETE in InfluxQL takes patterns".into()),
    }
}

impl Args {
    fn matchers(&self) -> impl Iterator<Item = &v1::Matcher> {
        self.matchers.iter().flat_map(|all| &all.0)
    }
}

/// Runs the command.
pub(crate) async fn run(args: Args, server: &Server) -> Result<(), CliError> {
    let range = range(Some(&args.start), Some(&args.end), server.env.clock.wall())?;
    args.confirmation.require_yes_in_scripts("a delete")?;
    let data = server.data().await?;
    let asked = v1::CountRequest {
        database: args.db.clone(),
        measurement: args.measurement.clone(),
        matchers: args.matchers().cloned().collect(),
        range: Some(range.into()),
        ..Default::default()
    };
    let count = count::count(server, data.clone(), asked).await.map_err(|failure| failed(failure, &args.db))?;
    if let Ok(found) = &count
        && found.rows == 0
    {
        output::say(&count::nothing(&args.measurement, args.matchers(), &found.unfulfilled));
        return Ok(());
    }
    let what = format!("{}: {}", count::rows(&count), sentence(&args, range));
    let is_settled = args.confirmation.yes && !args.confirmation.dry_run;
    if !is_settled && !args.confirmation.confirm(&server.env, &format!("This deletes {what}."), "yes").await? {
        return Ok(());
    }
    let session = Session::begin(&server.env);
    let pending = session.request();
    let request = v1::DeleteRequest {
        database: args.db.clone(),
        measurement: Some(args.measurement.clone()),
        matchers: args.matchers().cloned().collect(),
        range: Some(range.into()),
        request: Some(pending.id.into()),
        pending_from: pending.pending_from(),
        ..Default::default()
    };
    let by = server.deadline();
    let outcome = until_settled(&server.env, by, async || {
        let mut data = data.clone();
        server.change(data.delete(request.clone()), by).await.map(tonic::Response::into_inner)
    });
    let reply = outcome.await.map_err(|failure| failed(failure, &args.db))?;
    output::say(&done(&what, &reply));
    Ok(())
}

/// Describes the rows to delete, for people.
fn sentence(args: &Args, range: TimeRange) -> String {
    let conditions: Vec<String> = args.matchers().map(written).collect();
    let conditions = if conditions.is_empty() { String::new() } else { format!(" where {}", conditions.join(" and ")) };
    let (measurement, db) = (&args.measurement, &args.db);
    format!(
        "all rows of {measurement:?} in database {db:?}{conditions}, from {} to before {}",
        range.start(),
        range.end()
    )
}

fn done(what: &str, reply: &v1::DeleteReply) -> String {
    let shards: Vec<_> = reply.witnesses.iter().map(|witness| ShardId(witness.shard).to_string()).collect();
    format!("deleted {what}; done on {}: {}", counted(shards.len() as u64, "shard"), shards.join(", "))
}

fn failed(failure: Failure, db: &str) -> CliError {
    match failure.code {
        Code::Unknown => {
            let help = "run it again; rows written to the range in the meantime are also deleted";
            CliError::with_help(failure, help)
        }
        Code::NoMeasurement => CliError::with_help(failure, "check the name: names are case-sensitive"),
        _ => about_database(failure, db),
    }
}

#[cfg(test)]
mod tests {
    use meridian_types::Timestamp;

    use super::*;

    #[derive(Debug, clap::Parser)]
    struct Line {
        #[command(flatten)]
        args: Args,
    }

    fn told(line: &str) -> String {
        let words = std::iter::once("delete").chain(line.split_whitespace());
        let args = <Line as clap::Parser>::try_parse_from(words).expect("understood").args;
        let now = Timestamp::new(1_767_225_600_000_000_000).expect("in range");
        sentence(&args, range(Some(&args.start), Some(&args.end), now).expect("a range"))
    }

    #[test]
    fn people_are_told_what_goes() {
        assert_eq!(
            told("cpu --db m --start -1h --end now"),
            "all rows of \"cpu\" in database \"m\", from 2025-12-31T23:00:00Z to before 2026-01-01T00:00:00Z"
        );
        assert_eq!(
            told("cpu --db m --where host=a --where az!= --start 0s --end 1s"),
            "all rows of \"cpu\" in database \"m\" where host=\"a\" and az!=\"\", from 1970-01-01T00:00:00Z to before \
             1970-01-01T00:00:01Z"
        );
        let witness = |shard| v1::Witness { shard, ..Default::default() };
        let reply = v1::DeleteReply { witnesses: vec![witness(1), witness(4)], ..Default::default() };
        assert_eq!(done("it", &reply), "deleted it; done on 2 shards: s1, s4");
    }
}
