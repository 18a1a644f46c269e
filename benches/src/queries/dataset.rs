//! Makes sure that the database holds the rows that the queries need. Loads them as frames, as `load` does, unless they
//! are there. Never adds rows to a database that holds other data.

use std::time::Duration;

use meridian_env::{Class, Env};
use meridian_proto::v1;
use meridian_types::{Code, TimeError, TimeRange, Timestamp};

use crate::check::{CheckError, Router};
use crate::frames::{self, FramesError};
use crate::generate::{INTERVAL_NANOS, Shape};
use crate::load::{LoadError, frame_batches};
use crate::numbers;
use crate::pace::Pace;
use crate::queries::ask::{AskError, Asker};
use crate::queries::kinds::{HOUR_NANOS, field_name};
use crate::source::CPU;

/// Frames under way while it is loaded.
const WINDOW: u32 = 8;

/// Reason why the rows are not there.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DatasetError {
    /// The rows would lie outside the range of timestamps.
    #[error(transparent)]
    Time(#[from] TimeError),
    /// The cluster could not be asked.
    #[error(transparent)]
    Check(#[from] CheckError),
    /// The newest row is not known.
    #[error(transparent)]
    Ask(#[from] AskError),
    /// The rows could not be encoded.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// The rows could not be written.
    #[error(transparent)]
    Frames(#[from] FramesError),
    /// The database holds another data set, or only a part of this one.
    #[error(
        "database {database:?} holds {found} rows up to {end}, not the {expected} up to a whole hour that this \
         command loads: name another with --db"
    )]
    Foreign {
        /// Name of the database.
        database: String,
        /// Rows that it holds.
        found: u64,
        /// End of its data: one interval after the newest row.
        end: Timestamp,
        /// Rows that it should hold.
        expected: u64,
    },
}

/// The rows in the database.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Dataset {
    pub(crate) range: TimeRange,
    /// Time that it took to load them; `None` if they were there before.
    pub(crate) loading: Option<Duration>,
}

impl Dataset {
    /// Makes sure that the database holds the rows of `shape` and no others, because queries without a start see all of
    /// them.
    pub(crate) async fn ensure(env: &Env, asker: &Asker, shape: &Shape) -> Result<Self, DatasetError> {
        let router = Router::new(env, asker.channel.clone());
        router.create_sharded_database(&asker.database, Duration::ZERO, vec!["hostname".into()]).await?;
        let (end, loading) = match newest(asker).await? {
            Some(newest) => (newest.saturating_add(INTERVAL_NANOS), None),
            None => {
                let end = hour_before(env.clock.wall())?;
                (end, Some(load(env, asker, shape, start(shape, end)).await?))
            }
        };
        let found = router.count((&asker.database, CPU), &field_name(0), TimeRange::ALL).await?;
        if found != shape.rows() || end.nanos() % HOUR_NANOS != 0 {
            let database = asker.database.clone();
            return Err(DatasetError::Foreign { database, found, end, expected: shape.rows() });
        }
        Ok(Self { range: TimeRange::new(start(shape, end), end)?, loading })
    }
}

/// Returns the last whole hour before `now`. Rows of the future would be refused, and data that ends at a whole hour
/// can be told from other data.
fn hour_before(now: Timestamp) -> Result<Timestamp, TimeError> {
    Timestamp::new(now.nanos() - now.nanos().rem_euclid(HOUR_NANOS))
}

fn start(shape: &Shape, end: Timestamp) -> Timestamp {
    end.saturating_add(-shape.span_nanos())
}

/// Returns the time of the newest row.
async fn newest(asker: &Asker) -> Result<Option<Timestamp>, DatasetError> {
    let select = v1::Select {
        database: asker.database.clone(),
        measurement: CPU.to_owned(),
        descending: true,
        limit: Some(1),
        ..Default::default()
    };
    let rows = match asker.fetch(select).await {
        Ok(asked) => asked.answer.rows,
        // A fresh database does not know the measurement yet.
        Err(AskError::Failed(failure)) if failure.code == Code::NoMeasurement => Vec::new(),
        Err(error) => return Err(error.into()),
    };
    Ok(rows.first().map(|row| Timestamp::new(row.time)).transpose()?)
}

async fn load(env: &Env, asker: &Asker, shape: &Shape, start: Timestamp) -> Result<Duration, DatasetError> {
    let rows = shape.clone();
    // The row that is written to learn the number of a series is its first one, so loading it again changes nothing.
    let series = numbers::learn(env, asker.channel.clone(), &asker.database, shape, start).await?;
    let encode = move || frame_batches(&rows, start, INTERVAL_NANOS, &series);
    let batches = meridian_env::run(&*env.work, Class::Scan, encode).await?;
    let stream = frames::Stream::open(env, asker.channel.clone(), &asker.database, WINDOW).await?;
    let begun = env.clock.now();
    stream.run(env, &batches, Pace::new(begun, None, None)).await?;
    Ok(env.clock.now().saturating_duration_since(begun))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::Source;

    #[test]
    fn data_ends_at_a_whole_hour_that_is_past() {
        let time = |nanos| Timestamp::new(nanos).expect("in range");
        assert_eq!(hour_before(time(5 * HOUR_NANOS + 1)), Ok(time(5 * HOUR_NANOS)));
        assert_eq!(hour_before(time(5 * HOUR_NANOS)), Ok(time(5 * HOUR_NANOS)));
        let shape =
            Shape { source: Source::Cpu, series: 10, fields: 10, rows_per_batch: 1, points: 10 * 10 * 360, seed: 1 };
        assert_eq!(start(&shape, time(5 * HOUR_NANOS)), time(4 * HOUR_NANOS), "360 rows of each host are an hour");
    }
}
