//! The audit log: one JSON line for each delete, each administrative change and each refused credential. It passes no
//! log filter and no rate limit. Anyone can provoke refusals, so those that repeat are summarised.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use meridian_types::{Code, Failure, Kind};
use parking_lot::Mutex;
use serde_json::json;

use crate::{Clock, Identity, Tasks};

/// Time after which the repetitions of a refusal are written, as one line.
const SUMMARY_AFTER: Duration = Duration::from_mins(1);
/// Different refusals that get lines of their own in that time. All further ones share one line.
const REFUSALS_MAX: usize = 200;
/// Limit on the bytes of each text that a client can choose.
const TEXT_BYTES_MAX: usize = 2 << 10;

/// Destination of the audit log.
pub trait AuditSink: Send + Sync + Debug + 'static {
    /// Writes a line, which has no line end yet.
    fn write(&self, line: &str);

    /// Opens the destination again, as after its rotation. Logs a failure.
    fn reopen(&self) {}
}

/// Something that a caller has asked for.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct AuditEvent {
    /// Name of the caller's token, if it is known.
    pub token: Option<String>,
    certificate: Option<String>,
    address: String,
    action: String,
    object: String,
}

impl AuditEvent {
    /// Describes a request of `peer`. Neither text may hold a secret.
    pub fn new(peer: &Identity, action: &str, object: &str) -> Self {
        let certificate = peer.certificate.as_ref().map(|certificate| clipped(&certificate.name));
        Self { token: None, certificate, address: peer.host().into(), action: clipped(action), object: clipped(object) }
    }
}

fn clipped(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned()
}

/// The audit log of a process. Clones share it.
#[derive(Clone, Debug)]
pub struct AuditLog {
    clock: Arc<dyn Clock>,
    tasks: Tasks,
    sink: Arc<dyn AuditSink>,
    /// Refusals of this minute, each with its repetitions that are not written yet.
    refusals: Arc<Mutex<BTreeMap<(AuditEvent, Code), u64>>>,
}

impl AuditLog {
    /// Makes a log that writes to `sink`.
    pub fn new(clock: Arc<dyn Clock>, tasks: Tasks, sink: Arc<dyn AuditSink>) -> Self {
        Self { clock, tasks, sink, refusals: Arc::default() }
    }

    /// Awaits a change, and writes its outcome. That is unknown if the caller goes away before.
    pub async fn change<T>(
        &self,
        event: AuditEvent,
        change: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let mut pending = PendingChange { log: self, event: Some(event) };
        let result = change.await;
        pending.event.take().inspect(|event| self.outcome(event, result.as_ref().err()));
        result
    }

    /// Writes the outcome of a change that has ended.
    pub fn outcome(&self, event: &AuditEvent, failure: Option<&Failure>) {
        let outcome = match failure.map(|failure| (failure.code, failure.kind())) {
            None => "ok",
            // Whoever has refused the credential has written that.
            Some((Code::Unauthenticated | Code::Forbidden, _)) => return,
            Some((_, Kind::Unknown | Kind::Broken)) => "unknown",
            Some(_) => "failed",
        };
        self.write(event, outcome, failure, 1);
    }

    /// Writes the refusal of a credential, unless the same was written within a minute.
    pub fn refusal(&self, event: AuditEvent, failure: &Failure) {
        let mut refusals = self.refusals.lock();
        if refusals.is_empty() {
            let log = self.clone();
            self.tasks.spawn(async move {
                log.clock.sleep(SUMMARY_AFTER).await;
                log.flush();
            });
        }
        let key = (event, failure.code);
        if let Some(repetitions) = refusals.get_mut(&key) {
            *repetitions += 1;
        } else if refusals.len() >= REFUSALS_MAX {
            *refusals.entry((AuditEvent::default(), failure.code)).or_default() += 1;
        } else {
            refusals.insert(key.clone(), 0);
            drop(refusals);
            self.write(&key.0, "refused", Some(failure), 1);
        }
    }

    /// Writes the repetitions that are counted so far. Call it before the process ends.
    pub fn flush(&self) {
        let refusals = std::mem::take(&mut *self.refusals.lock());
        for ((event, code), count) in refusals.into_iter().filter(|(_, count)| *count > 0) {
            self.write(&event, "refused", Some(&Failure::new(code, "further refusals of the last minute")), count);
        }
    }

    /// Opens the destination again. Waits for the disk.
    pub fn reopen(&self) {
        self.sink.reopen();
    }

    fn write(&self, event: &AuditEvent, outcome: &str, failure: Option<&Failure>, count: u64) {
        let line = json!({
            "time": self.clock.wall().to_string(),
            "level": "INFO",
            "message": "audit",
            "token": event.token,
            "certificate": event.certificate,
            "address": event.address,
            "action": event.action,
            "object": event.object,
            "outcome": outcome,
            "code": failure.map(|failure| failure.code.to_string()),
            "reason": failure.map(|failure| clipped(&failure.message)),
            "count": count,
        });
        self.sink.write(&line.to_string());
    }
}

/// A change whose outcome is not written yet.
struct PendingChange<'a> {
    log: &'a AuditLog,
    event: Option<AuditEvent>,
}

impl Drop for PendingChange<'_> {
    fn drop(&mut self) {
        if let Some(event) = &self.event {
            self.log.outcome(event, Some(&Failure::new(Code::Unknown, "the request was cancelled")));
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use serde_json::Value;

    use super::*;

    #[derive(Debug, Default)]
    struct Lines(Mutex<Vec<Value>>);

    impl AuditSink for Lines {
        fn write(&self, line: &str) {
            assert!(!line.contains('\n'));
            self.0.lock().push(serde_json::from_str(line).expect("JSON"));
        }
    }

    fn log() -> (AuditLog, Arc<Lines>) {
        let lines = Arc::<Lines>::default();
        (AuditLog::new(crate::real::clock(), Tasks::real(), Arc::clone(&lines) as _), lines)
    }

    #[tokio::test(start_paused = true)]
    async fn every_refusal_is_counted_in_a_bounded_number_of_lines() {
        let (log, lines) = log();
        for number in 0..10_000 {
            let peer = Identity::plain(format!("10.0.0.1:{number}"));
            let event = AuditEvent::new(&peer, "write", &format!("d\n{}", number % 1_000));
            log.refusal(event, &Failure::new(Code::Forbidden, "no"));
        }
        assert_eq!(lines.0.lock().len(), REFUSALS_MAX);
        log.clock.sleep(2 * SUMMARY_AFTER).await;
        let lines = lines.0.lock();
        assert_eq!(lines.len(), 2 * REFUSALS_MAX + 1);
        assert_eq!(lines.iter().filter_map(|line| line["count"].as_u64()).sum::<u64>(), 10_000);
    }

    #[test]
    fn the_first_refusal_may_come_from_a_thread_without_a_runtime() {
        let (log, lines) = log();
        log.refusal(AuditEvent::new(&Identity::plain("a:1"), "query", "d"), &Failure::new(Code::Forbidden, "no"));
        assert_eq!(lines.0.lock()[0]["outcome"], "refused");
    }

    #[test]
    fn a_change_is_written_even_if_it_is_cancelled() {
        let (log, lines) = log();
        let event = AuditEvent::new(&Identity::plain("a:1"), "drop database", "d");
        for result in [Ok(()), Err(Failure::new(Code::NoDatabase, "no")), Err(Failure::new(Code::Unknown, "late"))] {
            assert!(log.change(event.clone(), async { result }).now_or_never().is_some());
        }
        assert!(log.change(event, std::future::pending::<Result<(), _>>()).now_or_never().is_none());
        let outcomes: Vec<Value> = lines.0.lock().iter().map(|line| line["outcome"].clone()).collect();
        assert_eq!(outcomes, ["ok", "failed", "unknown", "unknown"]);
    }
}
