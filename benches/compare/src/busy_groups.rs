//! What a command costs if it goes to one of many Raft groups.

use quorate_benches::MultiCluster;
use quorate_clocks::SplitMix64;

use crate::measure::System;
use crate::raft_rs::RaftRsGroups;
use crate::table::{self, Arguments, Table};

/// The commands that wait at the same time.
const CALLERS: u64 = 1_024;

static COMMAND: [u8; 256] = [1; 256];

pub(crate) fn report(arguments: &Arguments) {
    crate::allocator::keep_memory();
    table::report(
        "Nanoseconds per command of 256 bytes, until all three members of its group have applied \
         it. 1,024 commands at a time go to random groups.\nThe cores share one thread. Messages \
         and disks take no time, and there are no heartbeats.",
        [1, 48, 10_000].map(table).into(),
        arguments,
    );
}

fn table(groups: u64) -> Table {
    let ours = |groups| MultiCluster::new(groups, None);
    Table {
        title: format!("groups: {groups}"),
        systems: vec![
            system("quorate", groups, ours, MultiCluster::commit),
            system("raft-rs", groups, RaftRsGroups::new, RaftRsGroups::commit),
        ],
    }
}

/// `commit` takes a group, a number of commands and their bytes.
fn system<C: 'static>(
    name: &str,
    groups: u64,
    make: fn(u64) -> C,
    commit: fn(&mut C, u64, usize, &[u8]),
) -> System<'static> {
    System::new(name, move || {
        let mut cluster = make(groups);
        let mut random = SplitMix64::new(1);
        // No group is idle any more.
        (0..groups).for_each(|group| commit(&mut cluster, group, 1, &COMMAND));
        move || {
            let mut targets: Vec<_> = (0..CALLERS).map(|_| random.below(groups)).collect();
            targets.sort_unstable();
            for same in targets.chunk_by(u64::eq) {
                commit(&mut cluster, same[0], same.len(), &COMMAND);
            }
            CALLERS
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each `commit` checks that all members have applied its commands.
    #[test]
    fn both_systems_apply_all_commands() {
        for system in table(7).systems {
            assert_eq!((system.start)()(), CALLERS);
        }
    }
}
