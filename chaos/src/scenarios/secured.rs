//! A cluster with TLS everywhere and authentication on. Identities are simulated, and a handshake takes a round trip.
//! With an odd seed, all servers are 240 ms apart.

mod operator; // the course of the run, and its checks

use std::time::Duration;

use meridian_env::sim::START_NANOS;
use meridian_node::{LogSettings, StorageSettings};
use meridian_types::{ClusterVersion, Timestamp};

use self::operator::SecuredRun;
use crate::checks::Checked;
use crate::cluster::{Program, SimCluster, settings};
use crate::scenarios::testbed::Testbed;

const NODES: [&str; 3] = ["n1", "n2", "n3"];
const ROUTERS: [&str; 2] = ["r1", "r2"];
/// Time of a message between two servers that are far apart.
const FAR_WAY: Duration = Duration::from_millis(120);
/// Time after the start at which the certificates of one node and of the second router expire.
const EXPIRY: Duration = Duration::from_secs(40);

pub(crate) async fn play(bed: &Testbed) -> Checked {
    let (expiring, is_far) = (bed.pick(&NODES), bed.seed % 2 == 1);
    bed.act(move |machines| start_servers(machines, expiring, is_far)).await;
    SecuredRun::new(bed, expiring).play().await
}

fn start_servers(machines: &mut SimCluster, expiring: &str, is_far: bool) {
    for name in NODES.into_iter().chain(ROUTERS) {
        let expiry = if [expiring, ROUTERS[1]].contains(&name) { after_start(EXPIRY) } else { Timestamp::END };
        let earlier = machines.servers();
        machines.add_server(name, program(name), expiry);
        earlier.iter().filter(|_| is_far).for_each(|other| machines.fix_latency(name, other, FAR_WAY));
    }
}

fn program(host: &str) -> Program {
    let nodes = NODES.map(|node| format!("{node}:7172")).into();
    if ROUTERS.contains(&host) {
        return Program::Router(Box::new(settings::router(nodes, meridian_router::Config::default().request_timeout)));
    }
    Program::Node(Box::new(meridian_node::Config {
        region: host.into(),
        storage: StorageSettings::default(),
        log: LogSettings { segment_bytes: 64 << 10, ..LogSettings::default() },
        ..settings::small_node(host, nodes, ClusterVersion::NEWEST)
    }))
}

fn after_start(span: Duration) -> Timestamp {
    Timestamp::default().saturating_add(START_NANOS + span.as_nanos() as i64)
}
