//! The recent clients of this router that use no TLS or no valid token. An operator reads the list before either is
//! enforced. No decision depends on it.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_env::Instant;
use meridian_proto::v1;
use parking_lot::Mutex;

use super::{Authorizer, Caller};

/// Silence after which a client leaves the list.
const RECENT: Duration = Duration::from_mins(15);
const CLIENTS_MAX: usize = 1_000;

/// The list, by host.
#[derive(Debug, Default)]
pub(super) struct UnsecuredClients(Mutex<BTreeMap<String, UnsecuredRequests>>);

#[derive(Clone, Copy, Debug)]
struct UnsecuredRequests {
    without_tls: u64,
    without_token: u64,
    last: Instant,
}

impl Authorizer {
    /// Counts a request, or a message of a stream, if it lacks TLS or a valid token.
    pub(crate) fn note_unsecured(&self, caller: &Caller) {
        let has_token = caller.token.is_some() && self.token_of(caller, &self.cluster.map()).is_ok();
        let without_token = u64::from(!has_token && !caller.has_admin_certificate);
        let without_tls = u64::from(!caller.peer.is_encrypted);
        if without_tls + without_token == 0 {
            return;
        }
        let now = self.env.clock.now();
        let request = UnsecuredRequests { without_tls, without_token, last: now };
        let mut clients = self.unsecured.0.lock();
        if let Some(known) = clients.get_mut(caller.peer.host()).filter(|known| now < known.last + RECENT) {
            known.without_tls += without_tls;
            known.without_token += without_token;
            known.last = now;
            return;
        }
        clients.retain(|_, known| now < known.last + RECENT);
        if clients.len() < CLIENTS_MAX {
            clients.insert(caller.peer.host().to_owned(), request);
        }
    }

    /// Serves `AuthenticationStatus`.
    pub(crate) fn authentication_status(&self) -> v1::AuthenticationStatusReply {
        let now = self.env.clock.now();
        let mut clients = self.unsecured.0.lock();
        clients.retain(|_, known| now < known.last + RECENT);
        let described = clients.iter().map(|(address, known)| v1::UnsecuredClient {
            address: address.clone(),
            without_tls: known.without_tls,
            without_token: known.without_token,
            last_ms: now.saturating_duration_since(known.last).as_millis() as u64,
        });
        v1::AuthenticationStatusReply {
            enabled: self.cluster.map().authentication().is_enabled,
            refuses_anonymous: self.config.refuses_anonymous,
            clients: described.collect(),
            recent_seconds: RECENT.as_secs() as u32,
            has_more: clients.len() == CLIENTS_MAX,
        }
    }
}
