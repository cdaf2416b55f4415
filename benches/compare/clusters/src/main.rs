//! Compares clusters of three processes, with TCP and real syncs, and clusters in memory.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "measures real processes, sockets and files"
)]

mod cluster;
mod delay;
mod disk;
mod faults;
mod load;
mod node;
mod plan;
mod systems;
mod table;
mod wire;

use std::path::PathBuf;

use anyhow::Result;
use clap::Parser;
use tokio::runtime::Builder;

use plan::Rows;
use systems::System;

/// The allocator of `quorate serve`, for all libraries.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Compares clusters of three processes on loopback. Needs Linux, `etcd` and `strace`.
#[derive(Parser)]
#[command(args_override_self = true)]
struct Arguments {
    /// Measure only these systems, separated by commas
    #[arg(long, value_delimiter = ',')]
    only: Vec<System>,
    /// Runs of each system in each row
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    /// Measure only these groups of rows, separated by commas
    #[arg(long, value_delimiter = ',')]
    rows: Vec<Rows>,
    /// The same as `--rows rates`
    #[arg(long)]
    rates: bool,
    /// Another build of this program, whose `Member`, `Client` and `Node` also take turns
    #[arg(long, value_name = "FILE")]
    baseline: Option<PathBuf>,
    /// The program `quorate`. Default: beside this one
    #[arg(long, value_name = "FILE")]
    quorate: Option<PathBuf>,
    /// A folder on the disk to measure. Default: that of this program
    #[arg(long)]
    folder: Option<PathBuf>,
    /// Print each result as a line of JSON
    #[arg(long)]
    json: bool,
    /// Run the node with this `Place`, in JSON
    #[arg(long, hide = true)]
    node: Option<String>,
}

fn main() -> Result<()> {
    let mut arguments = Arguments::parse();
    if let Some(place) = &arguments.node {
        return node::run(serde_json::from_str(place)?);
    }
    if arguments.rates {
        arguments.rows.push(Rows::Rates);
    }
    let runtime = Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(plan::compare(&arguments))
}
