//! Sends each alert to every Alertmanager. Each of them has a queue of its own, so one that is down delays no other.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::http::header::{AUTHORIZATION, CONTENT_TYPE};
use axum::http::{HeaderValue, Request};
use futures::future::join_all;
use meridian_env::{Backoff, Env, HttpPool, ProxySettings, deadline, load_https, read_authorization};
use meridian_rules::Notification;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::alert_queue::AlertQueue;
use crate::clip::clip;
use crate::config::AlertingConfig;
use crate::metrics::Metrics;

const SILENCE_MAX: Duration = Duration::from_secs(10);
const BACKOFF: Backoff = Backoff::from_millis(250, 10_000);

/// The connections to the Alertmanagers of a router.
#[derive(Debug)]
pub(crate) struct AlertmanagerClient {
    env: Env,
    config: AlertingConfig,
    pool: HttpPool<String>,
}

/// The alerts that wait, for as long as a router holds the lease.
pub(super) struct Notifier {
    client: Arc<AlertmanagerClient>,
    metrics: Arc<Metrics>,
    /// One for each Alertmanager.
    queues: Vec<(Mutex<AlertQueue>, Notify)>,
}

impl AlertmanagerClient {
    /// Fails if a file of the settings cannot be used.
    pub(crate) async fn load(env: &Env, config: &AlertingConfig) -> Result<Self, String> {
        let mut https = None;
        if config.ca_cert.is_some() || config.alertmanagers.iter().any(|url| url.starts_with("https:")) {
            https = Some(load_https(env, config.ca_cert.clone()).await.map_err(|error| error.to_string())?);
        }
        let pool = HttpPool::new(env.clone(), https, ProxySettings::default(), SILENCE_MAX);
        let client = Self { env: env.clone(), config: config.clone(), pool };
        client.authorization().await.map(|_| client)
    }

    pub(super) fn notifier(self: &Arc<Self>, metrics: &Arc<Metrics>) -> Notifier {
        let queues = self.config.alertmanagers.iter().map(|_| <_>::default()).collect();
        Notifier { client: Arc::clone(self), metrics: Arc::clone(metrics), queues }
    }

    /// The file is read each time, so that its secret can be replaced.
    async fn authorization(&self) -> Result<Option<HeaderValue>, String> {
        let Some(file) = &self.config.credentials else { return Ok(None) };
        let header = read_authorization(&self.env, file).await;
        header.map(Some).map_err(|error| format!("the file of --alertmanager-credentials cannot be used: {error}"))
    }

    async fn post(&self, url: &str, database: &str, alerts: String) -> Result<(), String> {
        let mut request = Request::post(format!("{url}/api/v2/alerts")).header(CONTENT_TYPE, "application/json");
        // The Alertmanager of Mimir keeps tenants apart by it.
        if let Ok(tenant) = HeaderValue::from_bytes(database.as_bytes()) {
            request = request.header("x-scope-orgid", tenant);
        }
        if let Some(header) = self.authorization().await? {
            request = request.header(AUTHORIZATION, header);
        }
        let request = request.body(alerts).map_err(|error| error.to_string())?;
        let answer = self.pool.send(request).await.map_err(|error| error.to_string())?;
        let status = answer.status();
        let text = format!("status {status}: {}", clip(answer.into_body().beginning(1_000).await.trim(), 300));
        if status.is_success() { Ok(()) } else { Err(text) }
    }
}

impl Notifier {
    /// Queues alerts of a database.
    pub(super) fn send(&self, database: &Arc<str>, alerts: Vec<Notification>) {
        if self.queues.is_empty() {
            self.metrics.rules.alerts_dropped.inc_by(alerts.len() as u64);
        }
        for (queue, has_alerts) in self.queues.iter().filter(|_| !alerts.is_empty()) {
            let mut queue = queue.lock();
            let dropped = alerts.iter().filter(|alert| !queue.add(database, Notification::clone(alert))).count();
            self.metrics.rules.alerts_dropped.inc_by(dropped as u64);
            has_alerts.notify_one();
        }
    }

    /// Empties the queues for as long as it is polled.
    pub(super) async fn deliver(self: Arc<Self>) -> Infallible {
        let each = self.client.config.alertmanagers.iter().zip(&self.queues);
        join_all(Vec::from_iter(each.map(|(url, (queue, has_alerts))| self.deliver_to(url, queue, has_alerts)))).await;
        std::future::pending().await
    }

    async fn deliver_to(&self, url: &str, queue: &Mutex<AlertQueue>, has_alerts: &Notify) {
        let env = &self.client.env;
        let metrics = &self.metrics.rules;
        // For each database, the requests in a row that have failed like any would.
        let mut failures: BTreeMap<Arc<str>, u32> = BTreeMap::new();
        loop {
            let Some(batch) = queue.lock().take(env.clock.now()) else {
                let resumes_at = queue.lock().resumes_at();
                match resumes_at {
                    Some(time) => _ = deadline(&*env.clock, time, has_alerts.notified()).await,
                    None => has_alerts.notified().await,
                }
                continue;
            };
            let database = Arc::clone(&batch.database);
            let Err(why) = self.client.post(url, &database, batch.to_json()).await else {
                failures.remove(&database);
                metrics.alerts_sent.inc_by(batch.len() as u64);
                continue;
            };
            metrics.send_errors.inc();
            // No status tells whether the alerts are at fault: a proxy may answer a large body with any, or hang up.
            // A request without alerts does.
            if self.client.post(url, &database, "[]".into()).await.is_ok() {
                if !queue.lock().split(batch) {
                    tracing::warn!(alertmanager = url, database = &*database, why, "an alert is refused");
                    metrics.alerts_dropped.inc();
                }
                continue;
            }
            let count = failures.entry(database).or_default();
            if *count == 0 {
                tracing::warn!(alertmanager = url, why, "alerts cannot be sent, and are tried again");
            }
            queue.lock().postpone(batch, env.clock.now() + BACKOFF.pause(&env.rng, *count));
            *count += 1;
        }
    }
}
