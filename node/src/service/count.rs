//! Counts the rows that a delete would remove from a shard, and finds the conditions that match none of its series.

use std::time::Duration;

use meridian_engine::{CountResult, PendingCount};
use meridian_env::{Class, run};
use meridian_proto::v1;
use meridian_query::{MATCHERS_MAX, MatchOp, Matcher};
use meridian_types::{Code, DatabaseId, Failure, ShardId, TimeRange};

use super::proposal::FailureWithLeader;
use super::tags::confirmed_group;
use crate::node::Node;
use crate::shard::Shard;

/// Longest turn of one count while others wait, in time and in steps.
const TURN_MAX: Duration = Duration::from_millis(5);
const STEPS_MAX: usize = 4_096;

/// A checked request.
struct CountQuery {
    database: DatabaseId,
    measurement: String,
    matchers: Vec<Matcher>,
    /// Range of the rows to count; `None` to count no rows.
    range: Option<TimeRange>,
}

/// Counts all rows that were acknowledged before the call, until the caller's deadline.
pub(super) async fn serve(node: &Node, request: v1::ShardCount) -> Result<v1::CountReply, FailureWithLeader> {
    let plain = |failure| (failure, None);
    let shard = ShardId(request.shard);
    let (group, context) =
        confirmed_group(node, (request.shard, request.incarnation), request.deadline_ms, &request.traceparent).await?;
    let begin = move || CountQuery::check(request)?.begin(&group.machine().read());
    let work = &*node.env.work;
    let (unfulfilled, uncounted) = run(work, Class::Scan, begin).await.map_err(plain)?;
    let mut counted = CountResult::default();
    if let Some(mut uncounted) = uncounted {
        counted = loop {
            let clock = std::sync::Arc::clone(&node.env.clock);
            if clock.now() >= context.deadline {
                let text = format!("{shard} did not count its rows before the deadline");
                return Err(plain(Failure::new(Code::Unreachable, text)));
            }
            // Counts in turns, so that other requests are served in between, and the work ends if the caller has gone.
            let turn = move || {
                let end = clock.now() + TURN_MAX;
                let mut steps = 0;
                let counted = uncounted.count(|| {
                    steps += 1;
                    steps <= STEPS_MAX && (steps == 1 || clock.now() < end)
                });
                (counted, uncounted)
            };
            let (turned, left) = run(work, Class::LongScan, turn).await;
            if let Some(counted) = turned.map_err(|error| plain(node.files_failed(shard, error, |_| true)))? {
                break counted;
            }
            uncounted = left;
        };
    }
    let (first, last) = counted.span.unzip();
    Ok(v1::CountReply { rows: counted.rows, series: counted.series, first, last, unfulfilled })
}

impl CountQuery {
    fn check(request: v1::ShardCount) -> Result<Self, Failure> {
        let bad = |text: String| Failure::new(Code::BadRequest, text);
        if request.matchers.len() > MATCHERS_MAX {
            return Err(bad(format!("{} matchers are over the limit of {MATCHERS_MAX}", request.matchers.len())));
        }
        let matcher = |matcher: v1::Matcher| {
            let op = MatchOp::ALL.into_iter().find(|op| *op as i32 == matcher.op);
            let op = op.ok_or_else(|| bad(format!("{} is no comparison", matcher.op)))?;
            Matcher::new(matcher.tag, op, matcher.value).map_err(|error| Failure::new(error.code(), error.to_string()))
        };
        Ok(Self {
            database: DatabaseId(request.database),
            measurement: request.measurement,
            matchers: request.matchers.into_iter().map(matcher).collect::<Result<_, _>>()?,
            range: request.range.map(TimeRange::try_from).transpose()?,
        })
    }

    /// Returns the numbers of the conditions that match no series, and the rows that are still to be counted.
    fn begin(&self, machine: &Shard) -> Result<(Vec<u32>, Option<PendingCount>), Failure> {
        let Self { database, measurement, matchers, range } = self;
        let engine = machine.engine();
        if engine.is_dropped(*database) {
            return Err(Failure::new(Code::NoDatabase, "the database was dropped"));
        }
        let alone = (0_u32..).zip(matchers);
        let unfulfilled = alone.filter(|(_, matcher)| !engine.has_series(*database, measurement, matcher));
        let uncounted = range.map(|range| engine.uncounted(*database, measurement, matchers, range));
        Ok((unfulfilled.map(|(number, _)| number).collect(), uncounted))
    }
}
