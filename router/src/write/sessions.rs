//! The request ids of writes and deletes that come without one.

use meridian_client::Sessions;
use meridian_types::{Code, Failure, RequestId};

/// Makes a change under a request id of this router. If a shard does not take the router's session, makes it once
/// more under a new one. Shards forget a session once many others came, so without a request id of the client, a
/// change is made at least once.
pub(crate) async fn with_own_id<T, F: Future<Output = Result<T, Failure>>>(
    sessions: &Sessions,
    change: impl Fn(RequestId, u64) -> F,
) -> Result<T, Failure> {
    let pending = sessions.request();
    match change(pending.id, pending.pending_from()).await {
        Err(failure) if matches!(failure.code, Code::SessionExpired | Code::TimeOutOfRange) => {
            sessions.renew(pending.id.session);
        }
        other => return other,
    }
    let pending = sessions.request();
    change(pending.id, pending.pending_from()).await.map_err(|failure| match failure.code {
        // The session has the time of this router's clock, which no client can correct.
        Code::TimeOutOfRange => {
            let message = format!("this router's clock is ahead of a node's: {failure}");
            Failure::new(Code::NotReady, message)
        }
        _ => failure,
    })
}

#[cfg(test)]
mod tests {
    use meridian_env::real;

    use super::*;

    #[tokio::test]
    async fn a_client_is_not_blamed_for_the_clock_of_its_router() {
        let env = real::env().expect("the real world");
        let own = Sessions::new(&env);
        let sessions = std::cell::RefCell::new(Vec::new());
        let change = |id: RequestId, _| {
            sessions.borrow_mut().push(id.session);
            std::future::ready(Err::<(), _>(Failure::new(Code::TimeOutOfRange, "the session is from the future")))
        };
        let failure = with_own_id(&own, change).await.expect_err("no node takes it");
        assert_eq!(failure.code, Code::NotReady, "{failure}");
        let [first, second] = sessions.into_inner()[..] else { panic!("it is tried twice") };
        assert_ne!(first, second, "the clock may be right by then, so the session is a new one");
    }
}
