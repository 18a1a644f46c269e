//! Confirms with the catalogue's majority that the tokens of this router are current. A live watch does not prove that,
//! because an isolated node keeps repeating its version. Without a majority, the known tokens stay valid.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use meridian_env::{Context, deadline};
use meridian_types::{Code, Failure, Mutant};
use tokio::sync::{Notify, watch};

use super::Authorizer;
use crate::lookup::first_map;

/// Time from the start of one confirmation to that of the next, and the longest time for one.
const CONFIRM_EVERY: Duration = Duration::from_secs(5);
/// Pause after each confirmation, so that a flood of wrong tokens costs the catalogue little.
const PAUSE: Duration = Duration::from_millis(20);

/// The confirmations of a router, of which one runs at a time.
#[derive(Debug, Default)]
pub(super) struct TokenConfirmation {
    wanted: Notify,
    begun: AtomicU64,
    /// Number of the last one that has ended, and its failure.
    ended: watch::Sender<(u64, Option<Failure>)>,
}

impl Authorizer {
    /// Confirms the tokens for as long as it is polled.
    pub(crate) async fn keep_tokens_current(&self) -> std::convert::Infallible {
        let (clock, confirmation) = (&*self.env.clock, &self.confirmation);
        loop {
            // The first map may be that of an isolated node, so it is confirmed at once.
            while first_map(&self.cluster, &self.config, CONFIRM_EVERY).await.is_err() {}
            let next = clock.now() + CONFIRM_EVERY;
            let number = confirmation.begun.fetch_add(1, Ordering::SeqCst) + 1;
            let is_asked = !Mutant::TrustWatch.is_planted();
            let failure = if is_asked { self.cluster.refresh(&Context::own(next)).await.err() } else { None };
            confirmation.ended.send_replace((number, failure));
            clock.sleep(PAUSE).await;
            let _due = deadline(clock, next, confirmation.wanted.notified()).await;
        }
    }

    /// Returns once the map has every token that was created before this call. All callers share one confirmation.
    pub(super) async fn confirm_tokens(&self, wait: Duration) -> Result<(), Failure> {
        let before = self.confirmation.begun.load(Ordering::SeqCst);
        self.confirmation.wanted.notify_one();
        let mut ended = self.confirmation.ended.subscribe();
        let next = async { ended.wait_for(|(number, _)| *number > before).await.map(|ended| ended.1.clone()) };
        let why = match deadline(&*self.env.clock, self.env.clock.now() + wait, next).await {
            Ok(Ok(None)) => return Ok(()),
            Ok(Ok(Some(failure))) => failure.message,
            _ => "it does not answer".to_owned(),
        };
        let text = format!("this router does not know the token, and cannot ask the catalogue if it is new: {why}");
        Err(Failure::new(Code::NotReady, text))
    }
}
