//! Writes lines of `APP POD SECONDS VALUE` from stdin through one `Writer`: `pipe ROUTER DATABASE`. An empty line
//! flushes, and prints the outcome. `.ci/full upgrade` also builds this with the previous release.

#![expect(clippy::print_stdout, reason = "an example talks to whoever runs it")]

use std::error::Error;

use meridian_client::{Writer, WriterSettings, connect};
use meridian_env::{Env, real};
use meridian_types::{SeriesKey, Timestamp, ValueRef};

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().collect();
    let [_, router, database] = &arguments[..] else { return Err("usage: pipe ROUTER DATABASE".into()) };
    tokio::runtime::Runtime::new()?.block_on(pipe(&real::env()?, router, database))
}

async fn pipe(env: &Env, router: &str, database: &str) -> Result<(), Box<dyn Error>> {
    let mut writer = Writer::open(env, connect(env, router), database, WriterSettings::default());
    for line in std::io::stdin().lines().chain([Ok(String::new())]) {
        match line?.split_whitespace().collect::<Vec<_>>()[..] {
            [app, pod, seconds, value] => {
                let key = SeriesKey::from_tags(&mut [("app", app), ("pod", pod)])?;
                let time = Timestamp::new(seconds.parse::<i64>()?.saturating_mul(1_000_000_000))?;
                writer.push("pod", &key, time, &[("v", ValueRef::I64(value.parse()?))]).await?;
            }
            [] => {
                let report = writer.flush().await?;
                println!("stored: {}, refused: {:?}, unknown: {:?}", report.rows, report.refused, report.unknown);
            }
            _ => return Err("a line must be APP POD SECONDS VALUE".into()),
        }
    }
    Ok(())
}
