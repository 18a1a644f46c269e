//! `meridian smoke`: checks from outside that a cluster works. Each group must have all its copies, and rows that are
//! written must be read back and deleted. For scripts: after an installation, before and after an upgrade.

use std::time::Duration;

use meridian_client::Session;
use meridian_env::{Instant, deadline};
use meridian_proto::v1;
use meridian_types::{Code, Failure, TimeRange, Value};
use serde::Serialize;

use crate::address;
use crate::cluster::ask_status;
use crate::failure::CliError;
use crate::server::{Server, until_settled};
use crate::terminal::output::{self, counted};
use crate::terminal::table;

const ROWS: i64 = 1_000;
/// Series of the rows. Together they are likely to reach every shard.
const HOSTS: i64 = 100;
const MEASUREMENT: &str = "smoke";
/// Time after which the rows go by themselves if the command is ended before it has dropped its database.
const RETENTION_NANOS: i64 = 3_600_000_000_000;
const ASK_EVERY: Duration = Duration::from_millis(200);

/// Check that a cluster works: it is healthy, and a write, a read and a delete succeed
#[derive(Debug, clap::Args)]
#[command(after_help = "\
It waits up to --timeout until `meridian cluster status` says healthy. Then it writes 1,000
rows into a database of its own, reads them back, deletes them, and drops the database.

With --quick it only asks /ready of one process, at its HTTP address: a health check for an image
that has no shell and no curl.

Examples:
  meridian smoke --server router-1:7171
  meridian smoke --quick 127.0.0.1:8086 --timeout 2s")]
pub struct Args {
    /// Only check whether the router or node at this HTTP address is ready, instead of using --server
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "json")]
    quick: Option<String>,
    /// One JSON object
    #[arg(long)]
    json: bool,
}

impl Args {
    /// True if the command only asks `/ready`, which needs neither TLS nor a token.
    pub(crate) fn is_quick(&self) -> bool {
        self.quick.is_some()
    }
}

/// One check and its result.
#[derive(Debug, Serialize)]
struct Check {
    name: &'static str,
    is_ok: bool,
    ms: u64,
    /// Result in words.
    says: String,
}

/// The checks so far, and the first failure.
#[derive(Debug, Default)]
struct Report {
    checks: Vec<Check>,
    failed: Option<Failure>,
}

impl Report {
    /// Runs a check and records its result. Returns true if it succeeded.
    async fn check(
        &mut self,
        server: &Server,
        name: &'static str,
        running: impl Future<Output = Result<String, Failure>>,
    ) -> bool {
        let start = server.env.clock.now();
        let result = running.await;
        let ms = u64::try_from((server.env.clock.now() - start).as_millis()).unwrap_or(u64::MAX);
        let (is_ok, says) = match result {
            Ok(says) => (true, says),
            Err(failure) => {
                let says = failure.to_string();
                self.failed.get_or_insert(failure);
                (false, says)
            }
        };
        self.checks.push(Check { name, is_ok, ms, says });
        is_ok
    }

    fn table(&self) -> String {
        let row = |check: &Check| {
            let result = if check.is_ok { "ok" } else { "failed" };
            vec![check.name.to_owned(), result.to_owned(), check.ms.to_string(), check.says.clone()]
        };
        let headings = [table::text("check"), table::text("result"), table::number("ms"), table::text("says")];
        table::render(&headings, self.checks.iter().map(row))
    }

    fn json(&self) -> String {
        let all = serde_json::json!({ "is_ok": self.failed.is_none(), "checks": self.checks });
        format!("{all}\n")
    }
}

/// Runs the command.
pub(crate) async fn run(args: Args, server: &Server) -> Result<(), CliError> {
    if let Some(http) = &args.quick {
        return quick(server, http).await;
    }
    server.check_address()?;
    let mut report = Report::default();
    if report.check(server, "groups", wait_until_healthy(server)).await {
        let trial = Trial::new(server);
        if report.check(server, "create", trial.create()).await {
            let is_written = report.check(server, "write", trial.write()).await;
            if is_written && report.check(server, "read", trial.read()).await {
                report.check(server, "delete", trial.delete()).await;
            }
            report.check(server, "drop", trial.drop()).await;
        }
    }
    output::print(if args.json { report.json() } else { report.table() })?;
    let help = "see `meridian cluster status` and `meridian cluster nodes`";
    report.failed.map_or(Ok(()), |failure| Err(CliError::with_help(failure, help)))
}

async fn quick(server: &Server, http: &str) -> Result<(), CliError> {
    let late = |_| Err("no answer".to_owned());
    let answer = deadline(&*server.env.clock, server.deadline(), address::ready(&server.env, http)).await;
    answer.unwrap_or_else(late).map_err(|why| Failure::new(Code::NotReady, format!("{http}: {why}")))?;
    output::say(&format!("{http} is ready"));
    Ok(())
}

async fn wait_until_healthy(server: &Server) -> Result<String, Failure> {
    let by = server.deadline();
    loop {
        let status = match ask_status(server).await.map_err(into_failure) {
            Ok(status) if status.health().is_healthy() => {
                return Ok(format!("{}: all replicas are up", counted(status.groups().len() as u64, "group")));
            }
            other => other,
        };
        if server.env.clock.now() >= by {
            return Err(Failure::new(Code::NotReady, status?.headline()));
        }
        server.env.clock.sleep(ASK_EVERY).await;
    }
}

/// The rows of one run, in a database of their own.
struct Trial<'a> {
    server: &'a Server,
    database: String,
    session: Session,
    /// Time of the first row.
    start: i64,
}

impl<'a> Trial<'a> {
    fn new(server: &'a Server) -> Self {
        let database = format!("smoke_{:016x}", server.env.rng.u64());
        let start = server.env.clock.wall().nanos() - ROWS;
        Self { server, database, session: Session::begin(&server.env), start }
    }

    fn by(&self) -> Instant {
        self.server.deadline()
    }

    async fn create(&self) -> Result<String, Failure> {
        let mut admin = self.server.admin().await.map_err(into_failure)?;
        let (name, future) = (self.database.clone(), RETENTION_NANOS);
        let request =
            v1::CreateDatabaseRequest { name, retention: RETENTION_NANOS, future, if_absent: true, ..<_>::default() };
        self.server.change(admin.create_database(request), self.by()).await?;
        Ok(format!("database {}", self.database))
    }

    async fn write(&self) -> Result<String, Failure> {
        let data = self.server.data().await.map_err(into_failure)?;
        let row = |n: i64| v1::Row {
            measurement: MEASUREMENT.into(),
            tags: vec![v1::Tag { key: "host".into(), value: format!("h{}", n % HOSTS) }],
            time: Some(self.start + n),
            fields: vec![v1::Field { name: "value".into(), value: Some(v1::field::Value::I64(n)) }],
        };
        let pending = self.session.request();
        let request = v1::WriteRequest {
            database: self.database.clone(),
            request: Some(pending.id.into()),
            pending_from: pending.pending_from(),
            rows: (0..ROWS).map(row).collect(),
            ..Default::default()
        };
        let by = self.by();
        let reply = until_settled(&self.server.env, by, async || {
            let reply = self.server.change(data.clone().write(request.clone()), by).await?.into_inner();
            reply.error.clone().map_or(Ok(reply), |error| Err(error.into()))
        });
        let reply = reply.await?;
        let shards = counted(reply.witnesses.len() as u64, "shard");
        match reply.rejected.first() {
            None => Ok(format!("{} on {shards}", counted(reply.points, "row"))),
            Some(rejection) => Err(Failure::new(Code::PartlyRefused, rejection.text.clone())),
        }
    }

    async fn read(&self) -> Result<String, Failure> {
        let found = self.count_and_sum().await?;
        let written = (ROWS as u64, (0..ROWS).sum());
        if found == written {
            return Ok("the same rows".into());
        }
        let message = format!("wrote count and sum {written:?}, but read {found:?}");
        Err(Failure::new(Code::Internal, message))
    }

    async fn delete(&self) -> Result<String, Failure> {
        let data = self.server.data().await.map_err(into_failure)?;
        let pending = self.session.request();
        let request = v1::DeleteRequest {
            database: self.database.clone(),
            measurement: Some(MEASUREMENT.into()),
            matchers: vec![],
            range: Some(TimeRange::ALL.into()),
            request: Some(pending.id.into()),
            pending_from: pending.pending_from(),
            ..Default::default()
        };
        let by = self.by();
        let deleting = until_settled(&self.server.env, by, async || {
            self.server.change(data.clone().delete(request.clone()), by).await
        });
        deleting.await?;
        match self.count_and_sum().await? {
            (0, _) => Ok("none is left".into()),
            (rows, _) => Err(Failure::new(Code::Internal, format!("{} are left", counted(rows, "row")))),
        }
    }

    async fn drop(&self) -> Result<String, Failure> {
        let mut admin = self.server.admin().await.map_err(into_failure)?;
        let request = v1::DropDatabaseRequest { name: self.database.clone() };
        self.server.change(admin.drop_database(request), self.by()).await?;
        Ok("the database is gone".into())
    }

    /// Returns the number of rows and the sum of their values.
    async fn count_and_sum(&self) -> Result<(u64, i64), Failure> {
        let select = v1::Select {
            database: self.database.clone(),
            measurement: MEASUREMENT.into(),
            aggregates: vec![v1::Aggregate::Count.into(), v1::Aggregate::Sum.into()],
            ..Default::default()
        };
        let mut data = self.server.data().await.map_err(into_failure)?;
        let mut parts = self.server.ask(data.query(self.server.timed(select))).await?.into_inner();
        let mut found = (0, 0);
        while let Some(part) = self.server.ask(parts.message()).await? {
            let rows = part.rows.unwrap_or_default().into_rows();
            let rows = rows.map_err(|error| Failure::new(Code::Internal, error.to_string()))?;
            for value in rows.into_iter().flat_map(|row| row.values).flatten() {
                match value {
                    Value::U64(count) => found.0 += count,
                    Value::I64(sum) => found.1 += sum,
                    other => return Err(Failure::new(Code::Internal, format!("{other:?} is not a count and a sum"))),
                }
            }
            if part.end.is_some() {
                return Ok(found);
            }
        }
        Err(Failure::new(Code::Unreachable, "the response was truncated"))
    }
}

fn into_failure(error: CliError) -> Failure {
    match error {
        CliError::Failed { failure, .. } => failure,
        other => Failure::new(Code::Internal, other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_check_is_one_row_and_the_first_failure_decides() {
        let check = |name, is_ok, says: &str| Check { name, is_ok, ms: 12, says: says.into() };
        let checks = vec![check("groups", true, "9 groups: all replicas are up"), check("create", false, "no answer")];
        let report = Report { checks, failed: Some(Failure::new(Code::Unknown, "no answer")) };
        assert_eq!(
            report.table(),
            "check   result  ms  says\n\
             groups  ok      12  9 groups: all replicas are up\n\
             create  failed  12  no answer\n"
        );
        let json: serde_json::Value = serde_json::from_str(&report.json()).expect("JSON");
        assert_eq!((&json["is_ok"], &json["checks"][1]["name"]), (&false.into(), &"create".into()));
    }
}
