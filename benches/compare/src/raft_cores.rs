//! How fast Raft cores replicate entries. All members run in one thread.

use std::time::Duration;

use quorate_benches::{RaftCluster, Replicated};
use quorate_measure::{Row, method};

use crate::measure::{System, at_least_one, paired};
use crate::omni_paxos::{BatchSlice, OmniPaxosCluster, OwnBytes};
use crate::output::Output;
use crate::raft_rs::{Proposals, RaftRsCluster};

/// Fewest entries between two readings of the clock. One reading takes a twentieth of an entry's
/// time.
const ENTRIES_IN_A_STEP: usize = 64;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Entries per batch; one row for each value
    #[arg(long, value_delimiter = ',', default_values_t = [1, 16, 64, 256])]
    #[arg(value_parser = at_least_one::<usize>)]
    batch: Vec<usize>,
    /// Bytes per entry; one table for each value
    #[arg(long, value_delimiter = ',', default_values_t = [16, 256, 4096])]
    #[arg(value_parser = at_least_one::<usize>)]
    payload: Vec<usize>,
    /// Members of the cluster; more tables for each value
    #[arg(long, value_delimiter = ',', default_values_t = [3])]
    members: Vec<u64>,
    /// Runs of each system. An interval needs at least 6
    #[arg(long, default_value_t = 6)]
    runs: usize,
    /// Approximate duration of each run, in milliseconds
    #[arg(long, default_value_t = 240)]
    millis: u64,
    #[command(flatten)]
    output: Output,
}

pub(crate) fn report(arguments: &Arguments) {
    let Arguments {
        runs,
        millis,
        output,
        ..
    } = *arguments;
    output.explain(&format!(
        "Nanoseconds per entry, from its proposal until all members have applied it.\nAll members \
         run in one thread; network and disks take no time.\n{}",
        method(runs)
    ));
    for &members in &arguments.members {
        for &payload in &arguments.payload {
            for &batch in &arguments.batch {
                let span = Duration::from_millis(millis);
                let summaries = paired(&systems(members, batch, payload), runs, span, 1.0);
                let title = format!("{members} members, batches of {batch}, {payload} bytes");
                let row = Row::new(title, "ns", summaries);
                output.show(&row);
            }
        }
    }
}

fn systems<'a>(members: u64, batch: usize, payload: usize) -> Vec<System<'a>> {
    vec![
        system("quorate", batch, payload, move || RaftCluster::new(members)),
        system("omnipaxos, Arc per entry", batch, payload, move || {
            OmniPaxosCluster::<OwnBytes>::new(members, batch)
        }),
        system("omnipaxos, Arc per batch", batch, payload, move || {
            OmniPaxosCluster::<BatchSlice>::new(members, batch)
        }),
        system("raft-rs, one by one", batch, payload, move || {
            RaftRsCluster::new(members, Proposals::OneByOne)
        }),
        system("raft-rs, whole batches", batch, payload, move || {
            RaftRsCluster::new(members, Proposals::WholeBatch)
        }),
    ]
}

fn system<'a, R: Replicated + 'a>(
    name: &str,
    batch: usize,
    payload: usize,
    make: impl Fn() -> R + 'a,
) -> System<'a> {
    System::new(name, move || {
        let mut cluster = make();
        let template = vec![7; payload];
        let batches = ENTRIES_IN_A_STEP.div_ceil(batch);
        move || {
            for _ in 0..batches {
                cluster.commit(batch, &template);
            }
            (batches * batch) as u64
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No system may look fast because it skips work.
    #[test]
    fn every_system_applies_the_same_entries_on_every_member() {
        let mut ours = RaftCluster::new(3);
        let mut omni_paxos = OmniPaxosCluster::<OwnBytes>::new(3, 64);
        let mut omni_paxos_batches = OmniPaxosCluster::<BatchSlice>::new(3, 64);
        let mut raft_rs = RaftRsCluster::new(3, Proposals::OneByOne);
        let mut raft_rs_batches = RaftRsCluster::new(3, Proposals::WholeBatch);
        for cluster in [
            &mut ours as &mut dyn Replicated,
            &mut omni_paxos,
            &mut omni_paxos_batches,
            &mut raft_rs,
            &mut raft_rs_batches,
        ] {
            for _ in 0..100 {
                cluster.commit(64, &[3; 256]);
            }
            assert_eq!(cluster.applied(), 6_400);
            assert_eq!(cluster.checksum(), 6_400 * 3 * 3);
        }
    }
}
