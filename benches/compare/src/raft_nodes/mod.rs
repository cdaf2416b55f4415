//! How fast Raft nodes replicate entries, with an asynchronous runtime and a log: Quorate's node and openraft.

mod disk;
mod network;
mod open_raft;
mod quorate_node;
mod store;

use std::time::Duration;

use quorate_benches::Replicated;

use crate::log_folder;
use crate::measure::System;
use crate::table::{self, Table};
use open_raft::OpenRaftCluster;
use quorate_node::NodeCluster;
use store::Store;

const MEMBERS: u64 = 3;
const PAYLOAD: usize = 256;
/// The fewest entries between two readings of the clock.
const STEP: usize = 64;

/// So long that heartbeats do not affect the result.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);
/// So long that a busy machine does not cause elections.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) fn report(arguments: &table::Arguments) {
    let what = format!(
        "Microseconds per entry of {PAYLOAD} bytes, from its proposal until all three members have applied it.\n\
         All members run in one process. Log files are in {}.\n\n  \
           quorate                      a thread for each log, and one for each state machine\n  \
           quorate, apply_on_runtime    the same, but state machines run on the runtime\n  \
           openraft, log in files       one thread for all members, and a thread for each log\n  \
           openraft, log in memory      one thread for all members; entries are not encoded or written\n",
        log_folder().display()
    );
    let tables = [
        ("1 caller", 1),
        ("64 callers", 64),
        ("1,024 callers", 1_024),
    ]
    .map(|(title, batch)| Table {
        title: title.to_owned(),
        systems: vec![
            system("quorate", batch, |members| NodeCluster::new(members, false)),
            system("quorate, apply_on_runtime", batch, |members| {
                NodeCluster::new(members, true)
            }),
            system("openraft, log in files", batch, |members| {
                OpenRaftCluster::new(members, Store::in_files)
            }),
            system("openraft, log in memory", batch, |members| {
                OpenRaftCluster::new(members, Store::default)
            }),
        ],
    });
    table::report_micros(&what, tables.into(), arguments);
}

fn system<R: Replicated + 'static>(
    name: &str,
    batch: usize,
    make: impl Fn(u64) -> R + 'static,
) -> System<'static> {
    System {
        name: name.to_owned(),
        start: Box::new(move || {
            let mut cluster = make(MEMBERS);
            Box::new(move || {
                let rounds = STEP.div_ceil(batch);
                for _ in 0..rounds {
                    cluster.commit(batch, &[7; PAYLOAD]);
                }
                (rounds * batch) as u64
            })
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No system may look fast because it skips work. The logs are compacted during the test.
    #[test]
    fn every_system_applies_the_same_entries_on_every_member() {
        let clusters: [Box<dyn Replicated>; 4] = [
            Box::new(NodeCluster::new(MEMBERS, false)),
            Box::new(NodeCluster::new(MEMBERS, true)),
            Box::new(OpenRaftCluster::new(MEMBERS, Store::in_files)),
            Box::new(OpenRaftCluster::new(MEMBERS, Store::default)),
        ];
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
