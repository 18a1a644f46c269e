//! Follows a database through a router on this machine: `cargo run -p meridian-client --example changes`.

#![expect(clippy::print_stdout, reason = "an example talks to whoever runs it")]

use meridian_client::{Change, ChangeReader, connect};
use meridian_env::real;
use meridian_proto::v1::ChangesRequest;
use meridian_types::Failure;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    Ok(runtime.block_on(follow(&real::env()?))?)
}

async fn follow(env: &meridian_env::Env) -> Result<(), Failure> {
    let request = ChangesRequest { database: "demo".into(), after: "start".into(), ..Default::default() };
    let mut reader = ChangeReader::open(env, connect(env, "127.0.0.1:7171"), request);
    while let Some(change) = reader.next().await? {
        match change {
            Change::Write(rows) => {
                for row in rows.iter() {
                    let fields: Vec<_> = row.fields().collect();
                    println!("{} {:?} at {}: {fields:?}", rows.measurement(), row.tags(), row.time());
                }
            }
            Change::Delete(deleted) => println!("{deleted:?}"),
            Change::Position(position) => println!("a later run can continue after {position}"),
        }
    }
    Ok(())
}
