//! How fast Raft nodes replicate entries, with an asynchronous runtime and a log: Quorate's node
//! and openraft.

mod callers;
mod disk;
mod network;
mod open_raft;
mod quorate_node;
mod store;

use std::time::Duration;

use quorate_benches::{RaftCluster, Replicated};

use crate::log_folder;
use crate::measure::System;
use crate::table::{self, Table};
use callers::{Calls, Floor};
use open_raft::OpenRaftCluster;
use quorate_node::NodeCluster;

const MEMBERS: u64 = 3;
const PAYLOAD: usize = 256;
/// The fewest entries between two readings of the clock.
const STEP: usize = 64;

/// So long that heartbeats do not affect the result.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);
/// So long that a busy machine does not cause elections.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

/// Where the members of both systems keep their logs.
#[derive(Clone, Copy, Debug)]
enum Logs {
    Files,
    Memory,
}

pub(crate) fn report(arguments: &table::Arguments) {
    let what = format!(
        "Microseconds per entry of {PAYLOAD} bytes, from its proposal until all three members have applied it.\n\
         All members and callers share a runtime of one thread.\n\n  \
           files     each log has a thread, and its files are in {}. By default, each state machine of Quorate has a thread, too\n  \
           memory    entries are neither encoded nor written, and state machines run on the runtime\n",
        log_folder().display()
    );
    let callers = [
        ("1 caller", 1),
        ("64 callers", 64),
        ("1,024 callers", 1_024),
    ];
    let batches = [("batches of 64", 64), ("batches of 1,024", 1_024)];
    let mut tables = Vec::from(callers.map(with_files));
    tables.extend(callers.map(|round| in_memory(round, Calls::Single)));
    tables.extend(batches.map(|round| in_memory(round, Calls::Batch)));
    table::report_micros(&what, tables, arguments);
}

fn with_files((title, entries): (&str, usize)) -> Table {
    let (logs, calls) = (Logs::Files, Calls::Single);
    let ours = |apply_on_runtime| move || NodeCluster::new(logs, calls, apply_on_runtime);
    let theirs = move || OpenRaftCluster::new(logs, calls);
    Table {
        title: format!("files, {title}"),
        systems: vec![
            system("quorate", entries, ours(false), NodeCluster::commit),
            system(
                "quorate, apply_on_runtime",
                entries,
                ours(true),
                NodeCluster::commit,
            ),
            system("openraft", entries, theirs, OpenRaftCluster::commit),
        ],
    }
}

fn in_memory((title, entries): (&str, usize), calls: Calls) -> Table {
    let ours = move || NodeCluster::new(Logs::Memory, calls, true);
    let theirs = move || OpenRaftCluster::new(Logs::Memory, calls);
    let cores = || RaftCluster::new(MEMBERS);
    let floor = match calls {
        Calls::Single => system(
            "floor: the callers alone",
            entries,
            Floor::new,
            Floor::commit,
        ),
        Calls::Batch => system(
            "floor: Quorate's cores alone",
            entries,
            cores,
            RaftCluster::commit,
        ),
    };
    Table {
        title: format!("memory, {title}"),
        systems: vec![
            system(
                "quorate, apply_on_runtime",
                entries,
                ours,
                NodeCluster::commit,
            ),
            system("openraft", entries, theirs, OpenRaftCluster::commit),
            floor,
        ],
    }
}

/// A system that commits rounds of this many entries.
fn system<C: 'static>(
    name: &str,
    entries: usize,
    start: impl Fn() -> C + 'static,
    commit: fn(&mut C, usize, &[u8]),
) -> System<'static> {
    System {
        name: name.to_owned(),
        start: Box::new(move || {
            let mut cluster = start();
            Box::new(move || {
                let rounds = STEP.div_ceil(entries);
                for _ in 0..rounds {
                    commit(&mut cluster, entries, &[7; PAYLOAD]);
                }
                (rounds * entries) as u64
            })
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No system may look fast because it skips work.
    #[test]
    fn every_system_applies_the_same_entries_on_every_member() {
        let mut clusters: Vec<Box<dyn Replicated>> = Vec::new();
        clusters.push(Box::new(NodeCluster::new(
            Logs::Files,
            Calls::Single,
            false,
        )));
        for (logs, calls) in [
            (Logs::Files, Calls::Single),
            (Logs::Memory, Calls::Single),
            (Logs::Memory, Calls::Batch),
        ] {
            clusters.push(Box::new(NodeCluster::new(logs, calls, true)));
            clusters.push(Box::new(OpenRaftCluster::new(logs, calls)));
        }
        for mut cluster in clusters {
            for _ in 0..100 {
                cluster.commit(1, &[5; PAYLOAD]);
                cluster.commit(64, &[3; PAYLOAD]);
            }
            assert_eq!(cluster.applied(), 100 + 6_400);
            assert_eq!(cluster.checksum(), MEMBERS * (100 * 5 + 6_400 * 3));
        }
    }
}
