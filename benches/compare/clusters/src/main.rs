//! Compares clusters of three processes, with TCP and real syncs, and clusters in memory.
//!
//! [`plan`] lists the stages. [`rounds`] starts fresh clusters for each round of a stage, and lets
//! them take turns in its [`steps`]. [`samples`] makes rows of their figures.

mod cluster;
mod disk;
mod faults;
mod network;
mod node;
mod plan;
mod rounds;
mod samples;
mod steps;
mod systems;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, bail};
use clap::Parser;
use quorate_compare_system::Abilities;
use tokio::runtime::Builder;
use tokio::signal::unix::{SignalKind, signal};

use disk::Disk;
use plan::Rows;
use systems::{Added, Kind};

/// The allocator of `quorate serve`, for all libraries.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Compares clusters of three processes on loopback. Needs Linux, and without --overview also
/// `etcd` and `strace`.
#[derive(Parser)]
#[command(args_override_self = true)]
struct Arguments {
    /// Measure only the main rows of `Member` and openraft, which takes about five minutes
    #[arg(long)]
    overview: bool,
    /// Measure only these of the built-in systems, separated by commas
    #[arg(long, value_delimiter = ',')]
    only: Vec<Kind>,
    /// Also measure this program, which uses the library `quorate-compare-system`
    #[arg(long = "system", value_name = "NAME=PROGRAM")]
    added: Vec<Added>,
    /// Fresh clusters of each system in each row. Intervals need at least 6. Failovers, and the
    /// restart against openraft, get 20 clusters for every 6
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    /// Measure only these groups of rows, separated by commas
    #[arg(long, value_delimiter = ',')]
    rows: Vec<Rows>,
    /// Leave out these groups of rows, separated by commas
    #[arg(long, value_delimiter = ',')]
    skip: Vec<Rows>,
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
    /// Only check the arguments, and the programs of --system and --baseline
    #[arg(long)]
    check: bool,
    /// Run the node with this `Place`, in JSON
    #[arg(long, hide = true)]
    node: Option<String>,
    /// Tells a harness that this program can be its baseline
    #[arg(long, hide = true)]
    abilities: bool,
}

fn main() -> ExitCode {
    let Err(error) = run(Arguments::parse()) else {
        return ExitCode::SUCCESS;
    };
    eprintln!("error: {error:#}");
    ExitCode::FAILURE
}

fn run(mut arguments: Arguments) -> Result<()> {
    if let Some(place) = &arguments.node {
        return systems::run_node(&serde_json::from_str(place)?);
    }
    if arguments.abilities {
        println!("{}", serde_json::to_string(&Abilities::default())?);
        return Ok(());
    }
    if arguments.rates {
        arguments.rows.push(Rows::Rates);
    }
    network::raise_descriptor_limit();
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(async {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        // Dropping the comparison stops its nodes, and deletes their data.
        tokio::select! {
            biased;
            _ = interrupt.recv() => bail!("interrupted"),
            _ = terminate.recv() => bail!("terminated"),
            result = compare(&arguments) => result,
        }
    });
    runtime.shutdown_background();
    result
}

async fn compare(arguments: &Arguments) -> Result<()> {
    // The temporary folder is often in memory.
    let beside = std::env::current_exe()?.with_file_name("");
    let disk = Disk::of(arguments.folder.as_ref().unwrap_or(&beside))?;
    let stages = plan::stages(&systems::chosen(arguments).await?, arguments);
    if stages.is_empty() {
        eprintln!("warning: none of the chosen systems takes part in the chosen rows");
    }
    if arguments.check {
        return Ok(());
    }
    rounds::measure(&stages, &disk, |row| {
        if arguments.json {
            println!("{}", serde_json::to_string(row)?);
        } else {
            println!("{row}");
        }
        Ok(())
    })
    .await
}
