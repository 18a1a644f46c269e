//! Tests the choice of a router, with health servers on loopback.

use meridian_env::{incoming, listen_anywhere, real};
use tonic_health::ServingStatus::{NotServing, Serving};
use tonic_health::server::{HealthReporter, health_reporter};

use super::*;

const DATA: &str = v1::data_server::SERVICE_NAME;

/// A server that knows its own address as the name of a service, by which a caller can tell whom it has reached.
struct FakeRouter {
    address: String,
    health: HealthReporter,
}

impl FakeRouter {
    async fn start(env: &Env, status: tonic_health::ServingStatus) -> Self {
        let listener = listen(env).await;
        let address = listener.local_addr();
        let (health, service) = health_reporter();
        health.set_service_status(DATA, status).await;
        health.set_service_status(&address, Serving).await;
        env.spawn(tonic::transport::Server::builder().add_service(service).serve_with_incoming(incoming(listener)));
        Self { address, health }
    }

    async fn serves(&self, channel: &Channel) -> bool {
        HealthClient::new(channel.clone()).check(HealthCheckRequest { service: self.address.clone() }).await.is_ok()
    }
}

async fn listen(env: &Env) -> Box<dyn Listener> {
    listen_anywhere(&*env.net, &env.rng).await.expect("a free port")
}

async fn failure(channel: Channel) -> Failure {
    failure_of(&HealthClient::new(channel).check(health_request()).await.expect_err("no router"), false)
}

#[tokio::test]
async fn the_first_call_skips_dead_silent_and_unready_routers() {
    let env = real::env().expect("threads start");
    let silent = listen(&env).await;
    let unready = FakeRouter::start(&env, NotServing).await;
    let ready = FakeRouter::start(&env, Serving).await;
    let dead = listen(&env).await.local_addr();
    assert!(ready.serves(&connect_any(&env, [&dead, &silent.local_addr(), &unready.address, &ready.address])).await);
    assert!(unready.serves(&connect_any(&env, [&dead, &unready.address])).await, "better than none");
}

#[tokio::test]
async fn a_router_that_becomes_unready_is_left_for_a_ready_one() {
    let env = real::env().expect("threads start");
    let first = FakeRouter::start(&env, Serving).await;
    let second = FakeRouter::start(&env, NotServing).await;
    let channel = connect_any(&env, [&first.address, &second.address]);
    assert!(first.serves(&channel).await);

    first.health.set_service_status(DATA, NotServing).await;
    second.health.set_service_status(DATA, Serving).await;
    let end = env.clock.now() + Duration::from_secs(60);
    while !second.serves(&channel).await {
        assert!(env.clock.now() < end, "the channel stays with the first router");
        env.clock.sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn the_failure_names_every_address() {
    let env = real::env().expect("threads start");
    let dead = [listen(&env).await, listen(&env).await].map(|listener| listener.local_addr());
    let failed = failure(connect_any(&env, &dead)).await;
    assert_eq!(failed.code, Code::Unreachable);
    assert!(dead.iter().all(|address| failed.message.contains(address)), "{failed}");
    let failed = failure(connect_any(&env, &dead[..0])).await;
    assert!(failed.message.contains("the list of routers is empty"), "{failed}");
}
