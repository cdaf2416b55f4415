//! Compares the speed of Quorate with that of other crates that do the same work.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "measures time, and compares real sockets and files"
)]

mod allocator;
mod busy_groups;
mod clocks;
mod differential;
mod groups;
mod histories;
mod isolation;
mod keys;
#[cfg(feature = "logs")]
mod logs;
mod measure;
mod omni_paxos;
mod output;
mod raft_cores;
mod raft_rs;
mod reads;
mod registers;
mod table;
mod transport;

use clap::{Parser, Subcommand};

pub use allocator::{Allocated, Meter};

/// Compares the speed of Quorate with that of other crates that do the same work.
///
/// Without a command, it builds and runs all comparisons, which takes over an hour, and writes a
/// report. `cargo compare` measures the main rows in minutes. Give a command the profile `bench`:
/// cargo run --profile bench -p quorate-compare -- clocks
#[derive(Debug, Parser)]
#[command(
    version,
    args_conflicts_with_subcommands = true,
    args_override_self = true,
    after_help = "Some comparisons need other options of cargo:\n  \
        --bin count-memory -- groups        also the memory; the same for `isolation`\n  \
        --bin raft-cores                    replication by Raft cores: Quorate, omnipaxos and raft-rs\n  \
        --features logs -- logs             appends to logs: Quorate, raft-engine and redb"
)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    report: quorate_report::Arguments,
}

/// Compares how fast Raft cores replicate entries: Quorate, omnipaxos and raft-rs.
///
/// Measure with the profile `bench`: cargo run --profile bench -p quorate-compare --bin raft-cores
#[derive(Debug, Parser)]
#[command(version, args_override_self = true)]
struct RaftCores {
    #[command(flatten)]
    arguments: raft_cores::Arguments,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Raft cores: the time of a command to one of 1, 48 and 10,000 groups
    BusyGroups(table::Arguments),
    /// Hybrid clocks and version vectors: the time of each operation
    Clocks(table::Arguments),
    /// Raft cores: check that Quorate and raft-rs decide the same in random schedules with faults
    Differential(differential::Arguments),
    /// Raft cores: the heartbeats and the memory of thousands of idle groups
    Groups(groups::Arguments),
    /// Consistency checkers: the time to check a history for linearizability
    Histories(histories::Arguments),
    /// Consistency checkers: the time and the memory to find out which isolation a history keeps
    Isolation(isolation::Arguments),
    /// Idempotency keys: the time to run a new key and to replay a known one, among a million
    Keys(table::Arguments),
    /// Raft logs: the time to append and sync an entry
    #[cfg(feature = "logs")]
    Logs(table::Arguments),
    /// Raft cores: the time of a linearizable read
    Reads(table::Arguments),
    /// Paxos registers beside Raft and omnipaxos: the cost of each operation, and the delay under
    /// contention
    Registers(table::Arguments),
    /// Transports: the time of messages there and back over loopback TCP
    Transport(transport::Arguments),
}

/// Returns the processor time of this thread. Unlike elapsed time, it excludes other work of the
/// machine.
fn processor_time() -> std::time::Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    std::time::Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

fn exit_with(error: &str) -> ! {
    eprintln!("error: {error}");
    std::process::exit(1);
}

/// Runs the program `raft-cores`.
pub fn compare_raft_cores() {
    allocator::keep_memory();
    raft_cores::report(&RaftCores::parse().arguments);
}

/// Runs the program `quorate-compare`, or with a meter `count-memory`.
pub fn compare(meter: Option<Meter>) {
    let Arguments { command, report } = Arguments::parse();
    let Some(command) = command else {
        let outcome = quorate_report::run(&report, quorate_report::Scope::Full);
        return outcome.unwrap_or_else(|error| exit_with(&error));
    };
    match command {
        Command::BusyGroups(arguments) => busy_groups::report(&arguments),
        Command::Clocks(arguments) => clocks::report(&arguments),
        Command::Differential(arguments) => differential::report(&arguments),
        Command::Groups(arguments) => groups::report(&arguments, meter),
        Command::Histories(arguments) => histories::report(&arguments),
        Command::Isolation(arguments) => isolation::report(&arguments, meter),
        Command::Keys(arguments) => keys::report(&arguments),
        #[cfg(feature = "logs")]
        Command::Logs(arguments) => logs::report(&arguments),
        Command::Reads(arguments) => reads::report(&arguments),
        Command::Registers(arguments) => registers::report(&arguments),
        Command::Transport(arguments) => transport::report(&arguments),
    }
}
