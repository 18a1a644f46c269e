//! Seals shards for a resize, and holds a write that has met a seal until it is known who owns its newest time.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use meridian_env::{Backoff, Context};
use meridian_proto::v1;
use meridian_types::{ClusterVersion, Code, DatabaseId, Failure, Kind, ShardId, TimeError, Timestamp};

use crate::cluster::map::Map;
use crate::cluster::propose::incarnation_of;
use crate::cluster::{AttemptLimit, Cluster, FailedAttempt};

/// Longest wait of a write at a seal. It holds memory meanwhile, which writes before the border need.
const SEAL_WAIT_MAX: Duration = Duration::from_secs(5);
/// Pauses before a sealed shard is asked again. They grow, since each question is an entry of the shard's log. The
/// longest is also that between two questions to the catalogue.
const ASK_AGAIN: Backoff = Backoff::from_millis(100, 1_000);

/// The seal that is in force in a shard, and its high-water marks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardSeal {
    /// Highest attempt that the shard has applied.
    pub attempt: u64,
    /// Time from which the shard refuses points.
    pub border: Option<Timestamp>,
    /// Newest time that the shard has ever stored or reserved for each database. A mark before the border stays before
    /// it for as long as this seal holds.
    pub marks: BTreeMap<DatabaseId, Timestamp>,
}

/// The newest time that a write has for one shard.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NewestTime {
    pub(crate) shard: ShardId,
    pub(crate) database: DatabaseId,
    pub(crate) time: Timestamp,
}

impl NewestTime {
    /// Returns the end of the shard's epoch, if that is published.
    fn border(self, map: &Map) -> Option<Timestamp> {
        map.epoch_of(self.shard).map(|epoch| epoch.range.end()).filter(|end| *end < Timestamp::END)
    }

    /// True if the shard will never store a point at this time.
    fn has_moved(self, map: &Map) -> bool {
        map.is_removed(self.shard) || self.border(map).is_some_and(|border| border <= self.time)
    }
}

impl Cluster {
    /// Makes a shard refuse points from `border` on, or lifts its seal. An attempt that is not the highest so far only
    /// returns the state.
    #[doc(hidden)]
    pub async fn seal(
        &self,
        context: &Context,
        shard: ShardId,
        attempt: u64,
        border: Option<Timestamp>,
    ) -> Result<ShardSeal, Failure> {
        let call = |_, address: Arc<str>| {
            async move {
                let request = v1::SealRequest {
                    shard: shard.0,
                    incarnation: incarnation_of(&self.map(), shard)?,
                    attempt,
                    border: border.map(Timestamp::nanos),
                    deadline_ms: self.ms_left(context),
                };
                let reply = self.inner.channels.shards(&address).seal(request).await;
                reply.map_err(|status| FailedAttempt::status(&status, true))
            }
            .boxed()
        };
        let reply = self.on_leader(context, shard.into(), AttemptLimit::Repeatable, call).await?;
        seal_in(reply.into_inner())
            .map_err(|error| Failure::new(Code::Internal, format!("the seal of {shard}: {error}")))
    }

    /// Makes sure that no resize takes the points up to `time` away from a shard, so that several frames can be stored
    /// one after the other. Stores nothing. Fails with [`Code::StaleCatalogue`] if other shards own that time.
    #[doc(hidden)]
    pub async fn reserve_time(
        &self,
        context: &Context,
        shard: ShardId,
        database: DatabaseId,
        time: Timestamp,
    ) -> Result<(), Failure> {
        let newest = NewestTime { shard, database, time };
        let map = self.map();
        if map.cluster_version < ClusterVersion::V0_3 || newest.border(&map).is_some_and(|border| time < border) {
            return Ok(());
        }
        tracing::debug!(%shard, %time, "the newest timestamp is proposed first");
        match self.try_reserve(context, newest).await {
            Err(sealed) if sealed.code == Code::Sealed => self.wait_at_seal(context, newest, sealed).await,
            Err(failure) if failure.kind() == Kind::Unknown => Err(Failure { code: Code::Unreachable, ..failure }),
            other => other,
        }
    }

    /// Waits until the seal has moved or is lifted, and reserves the time. Fails with [`Code::StaleCatalogue`] once the
    /// border is published, and with the refusal `sealed` if neither happens in time.
    pub(crate) async fn wait_at_seal(
        &self,
        context: &Context,
        newest: NewestTime,
        sealed: Failure,
    ) -> Result<(), Failure> {
        let clock = &self.inner.env.clock;
        // The rest of the time is for storing the rows, or for telling the client that none are.
        let wait = SEAL_WAIT_MAX.min(context.deadline.saturating_duration_since(clock.now()) * 3 / 4);
        let mut maps = self.inner.map.subscribe();
        tokio::select! {
            biased;
            () = maps.wait_for(|map| newest.has_moved(map)).map(drop) => {
                tracing::debug!(shard = %newest.shard, "rows are routed again");
                Err(Failure::new(Code::StaleCatalogue, format!("a resize has given {} to other shards", newest.time)))
            }
            () = self.reserve_eventually(context, newest) => Ok(()),
            () = clock.sleep(wait) => Err(sealed),
            never = self.keep_refreshing(context) => match never {},
        }
    }

    async fn reserve_eventually(&self, context: &Context, newest: NewestTime) {
        let env = &self.inner.env;
        for attempt in 0.. {
            env.clock.sleep(ASK_AGAIN.pause(&env.rng, attempt)).await;
            if self.try_reserve(context, newest).await.is_ok() {
                return;
            }
        }
    }

    /// Asks for the newest map again and again, because the watched node may be cut off from the catalogue.
    async fn keep_refreshing(&self, context: &Context) -> Infallible {
        loop {
            let _may_have_no_majority = self.refresh(context).await;
            self.inner.env.clock.sleep(ASK_AGAIN.longest).await;
        }
    }

    async fn try_reserve(&self, context: &Context, newest: NewestTime) -> Result<(), Failure> {
        let NewestTime { shard, database, time } = newest;
        let call = |_, address: Arc<str>| {
            async move {
                let request = v1::ReserveTimeRequest {
                    shard: shard.0,
                    incarnation: incarnation_of(&self.map(), shard)?,
                    database: database.0,
                    time: time.nanos(),
                    deadline_ms: self.ms_left(context),
                };
                let reply = self.inner.channels.shards(&address).reserve_time(request).await;
                sealed_as_answer(reply.map(drop).map_err(|status| FailedAttempt::status(&status, false)))
            }
            .boxed()
        };
        self.on_leader(context, shard.into(), AttemptLimit::Repeatable, call).await?
    }
}

/// Makes the refusal of a seal the answer of a call. It comes from the leader, so no other node is asked.
pub(crate) fn sealed_as_answer<T>(tried: Result<T, FailedAttempt>) -> Result<Result<T, Failure>, FailedAttempt> {
    match tried {
        Err(FailedAttempt { failure, .. }) if failure.code == Code::Sealed => Ok(Err(failure)),
        other => other.map(Ok),
    }
}

fn seal_in(reply: v1::SealReply) -> Result<ShardSeal, TimeError> {
    let marks = reply.marks.into_iter().map(|mark| Ok((DatabaseId(mark.database), Timestamp::new(mark.time)?)));
    Ok(ShardSeal {
        attempt: reply.attempt,
        border: reply.border.map(Timestamp::new).transpose()?,
        marks: marks.collect::<Result<_, TimeError>>()?,
    })
}
