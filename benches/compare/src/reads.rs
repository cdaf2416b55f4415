//! How fast the leader of three Raft members does linearizable reads.

use quorate_benches::RaftCluster;

use crate::measure::System;
use crate::raft_rs::{LeaderChecks, Proposals, RaftRsCluster};
use crate::table::{self, Arguments, STEP, Table, system};

const READS_PER_ROUND: u64 = 64;

pub(crate) fn report(arguments: &Arguments) {
    table::report(
        "Nanoseconds per linearizable read on the leader. Three members run in one thread.\n\
         raft-rs sees reads that share a round as one read.",
        tables(),
        arguments,
    );
}

fn tables() -> Vec<Table> {
    let by_round = || theirs(LeaderChecks::None);
    let by_lease = || theirs(LeaderChecks::QuorumAndLease);
    vec![
        Table {
            title: "one read per round of heartbeats".to_owned(),
            systems: vec![
                system("quorate", ours, |cluster| cluster.read(1)),
                system("raft-rs", by_round, RaftRsCluster::read),
            ],
        },
        Table {
            title: "64 reads per round of heartbeats".to_owned(),
            systems: vec![
                together("quorate", ours, |cluster| cluster.read(READS_PER_ROUND)),
                together("raft-rs", by_round, RaftRsCluster::read),
            ],
        },
        Table {
            title: "one read on the leader's lease".to_owned(),
            systems: vec![
                system("quorate", ours_with_lease, RaftCluster::lease_read),
                system("raft-rs", by_lease, RaftRsCluster::read),
                system(
                    "raft-rs, without a Ready",
                    by_lease,
                    RaftRsCluster::local_read,
                ),
            ],
        },
    ]
}

fn ours() -> RaftCluster {
    let mut cluster = RaftCluster::new(3);
    cluster.heartbeat();
    cluster
}

fn ours_with_lease() -> RaftCluster {
    let mut cluster = ours();
    cluster.take_lease();
    cluster
}

fn theirs(checks: LeaderChecks) -> RaftRsCluster {
    RaftRsCluster::with(3, Proposals::WholeBatch, checks)
}

/// A system whose `read` does [`READS_PER_ROUND`] reads in one round of heartbeats.
fn together<T: 'static>(name: &str, make: fn() -> T, read: fn(&mut T)) -> System<'static> {
    System::new(name, move || {
        let mut cluster = make();
        move || {
            for _ in 0..STEP / READS_PER_ROUND {
                read(&mut cluster);
            }
            STEP / READS_PER_ROUND * READS_PER_ROUND
        }
    })
}
