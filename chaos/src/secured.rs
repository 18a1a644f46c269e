//! A cluster with TLS everywhere and authentication on. Identities are simulated, and a handshake takes a round trip.
//! With an odd seed, all servers are 240 ms apart.

mod operator; // the course of the run, and its checks

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meridian_env::sim::{START_NANOS, SimHost, SimTls, seed_ambient};
use meridian_env::{Env, Plaintext, Rng, TlsPurpose};
use meridian_node::{LogSettings, StorageSettings, Timing};
use meridian_types::{CertificateRole, ClusterVersion, Timestamp};

use self::operator::SecuredRun;
use crate::hosts::addresses;
use crate::{time, trace};

const NODES: [&str; 3] = ["n1", "n2", "n3"];
const ROUTERS: [&str; 2] = ["r1", "r2"];
/// Time of a message between two servers that are far apart.
const FAR_WAY: Duration = Duration::from_millis(120);
/// Time after the start at which the certificates of one node and of the second router expire.
const EXPIRY: Duration = Duration::from_secs(40);

/// Runs a seed, and returns the exit code.
pub(crate) fn run(seed: u64) -> u8 {
    time::set(Duration::ZERO);
    seed_ambient(seed);
    let rng = Rng::from_seed(seed);
    let mut sim = turmoil::Builder::new()
        .simulation_duration(Duration::from_mins(10))
        .min_message_latency(Duration::from_millis(1))
        .max_message_latency(Duration::from_millis(5))
        .tcp_capacity(65_536)
        .rng_seed(rng.child("network").u64())
        .build();
    let expiring = NODES[rng.child("expiring").below(3) as usize];
    let mut certificates = BTreeMap::new();
    for name in NODES.into_iter().chain(ROUTERS) {
        let expiry = if [expiring, ROUTERS[1]].contains(&name) { after_start(EXPIRY) } else { Timestamp::END };
        let host = SimHost::new(name, &rng);
        let role = if NODES.contains(&name) { CertificateRole::Node } else { CertificateRole::Router };
        let tls = SimTls::new(Arc::new(host.clock().clone()), Some(role), expiry);
        certificates.insert(name, tls.clone());
        sim.host(name, move || serve(name, host.env(), tls.clone()));
    }
    for (one, other) in certificates.keys().flat_map(|one| certificates.keys().map(move |other| (one, other))) {
        if seed % 2 == 1 && one < other {
            sim.set_link_latency(*one, *other, FAR_WAY);
        }
    }
    let env = SimHost::new("operator", &rng).env();
    sim.client("operator", async move { Ok(SecuredRun::new(&env, certificates, expiring).play().await?) });
    loop {
        time::set(sim.elapsed());
        match sim.step() {
            Ok(false) => {}
            Ok(true) => break,
            Err(why) => {
                trace::tell(&format!(
                    "seed {seed} fails: {why}\nagain: meridian-chaos secured --seed {seed} --trace -"
                ));
                return 1;
            }
        }
    }
    trace::tell(&format!("seed {seed} holds: {} simulated seconds", sim.elapsed().as_secs()));
    0
}

fn after_start(span: Duration) -> Timestamp {
    Timestamp::default().saturating_add(START_NANOS + span.as_nanos() as i64)
}

async fn serve(name: &'static str, env: Env, tls: SimTls) -> turmoil::Result {
    let env = env.with_tls(Arc::new(tls), TlsPurpose::Server(Plaintext::default()));
    let nodes = NODES.map(|node| format!("{node}:7172")).into();
    if ROUTERS.contains(&name) {
        let (http, grpc) = ("0.0.0.0:8086".into(), "0.0.0.0:7171".into());
        let config = meridian_router::Config { http, grpc, nodes, ..Default::default() };
        return Ok(meridian_router::run(env, config, |_| {}, std::future::pending()).await?);
    }
    let config = meridian_node::Config {
        data: "/data".into(),
        listen: addresses("0.0.0.0"),
        advertise: addresses(name),
        region: name.into(),
        zone: String::new(),
        provider: String::new(),
        join: nodes,
        storage: StorageSettings::default(),
        timing: Timing::default(),
        log: LogSettings { segment_bytes: 64 << 10, ..LogSettings::default() },
        newest: ClusterVersion::NEWEST,
    };
    Ok(meridian_node::run(env, config, |_| {}, std::future::pending()).await?)
}
