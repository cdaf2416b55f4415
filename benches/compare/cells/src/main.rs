//! Compares idempotency keys and leases in databases with what people write by hand or use today.
//! Each store is a private server on this machine.
#![allow(clippy::disallowed_methods, reason = "measures time")]

mod contention;
mod etcd;
mod measure;
mod ours;
mod postgres;
mod redis;

use std::time::Duration;

use clap::Parser;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

#[derive(Parser)]
#[command(about, args_override_self = true)]
struct Arguments {
    /// Runs of each system. An interval needs at least 6
    #[arg(long, default_value_t = 6)]
    runs: usize,
    /// Approximate duration of each run, in milliseconds
    #[arg(long, default_value_t = 230)]
    millis: u64,
    /// Measure only the tables whose title contains this text
    #[arg(long, default_value = "", hide_default_value = true)]
    only: String,
    /// Print each result as a line of JSON
    #[arg(long)]
    json: bool,
}

// In a server, requests and connections are tasks of one runtime. With worker threads, this caller
// would be outside of it, and each call of a store would cross threads twice.
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let Arguments {
        runs,
        millis,
        only,
        json,
    } = Arguments::parse();
    if !json {
        println!(
            "Microseconds per call of one client.\n{}",
            quorate_measure::method(runs)
        );
    }
    let mut tables = Vec::new();
    let postgres = quorate_test_servers::Postgres::start().ok_or("install postgresql")?;
    tables.extend(postgres::tables(&postgres).await?);
    let redis = redis::server().ok_or("install redis-server")?;
    tables.extend(redis::tables(&redis).await?);
    let etcd = quorate_test_servers::Etcd::start().ok_or("install etcd-server")?;
    tables.extend(etcd::tables(&etcd).await?);
    tables.retain(|table| table.title.contains(&only));
    for table in tables {
        let row = table.measure(runs, Duration::from_millis(millis)).await;
        if json {
            println!("{}", row.to_json());
        } else {
            println!("\n{row}");
        }
    }
    Ok(())
}
