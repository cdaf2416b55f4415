//! Older copies of volumes that have returned, and the peers that must recognise them.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft_node::DiskId;
use quorate_raft_node::health::Condition;
use quorate_raft_sim::real::Computer;

use crate::Site;
use crate::site::State;

/// A copy that has been connected to a witness for this time must know what it is.
const RECOGNISED_WITHIN: Duration = Duration::from_secs(3);
/// A leader can repair a copy between two regular looks.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// A copy that has neither been recognised, nor has become a member of a healthy cluster.
#[derive(Clone)]
pub(crate) struct Unrecognised {
    /// The serial numbers of the volumes that have certainly seen a later start.
    pub(crate) witnesses: BTreeSet<u64>,
    /// The id of the copied disk. A node that sets its damaged log aside gets another one.
    pub(crate) disk: Option<DiskId>,
    pub(crate) meets_witness_since: Option<Instant>,
}

impl State {
    pub(crate) fn check_copies(&mut self, now: Instant, is_calm: bool) -> Result<(), String> {
        for number in Vec::from_iter(self.machines.keys().copied()) {
            let volume = &self.machines[&number].volume;
            let Some(copy) = &volume.unrecognised else {
                continue;
            };
            let others = self.machines.iter().filter(|(other, _)| **other != number);
            let (witnesses, unaware): (Vec<_>, Vec<_>) =
                others.partition(|(_, it)| copy.witnesses.contains(&it.volume.serial));
            let is_set_aside = volume.was_damaged && self.machines[&number].disk() != copy.disk;
            let meets = is_calm
                && !is_set_aside
                && witnesses
                    .iter()
                    .any(|(it, _)| self.work_together(number, **it));
            if witnesses.is_empty() || !unaware.is_empty() {
                self.history
                    .doubt(volume.cluster, volume.committed_when_copied);
            }
            if let Some(copy) = &mut self.machine(number).volume.unrecognised {
                let since = &mut copy.meets_witness_since;
                *since = meets.then(|| since.unwrap_or(now));
                if since.is_some_and(|at| now.since(at) > RECOGNISED_WITHIN) {
                    return Err(format!("unrecognised copy: m{} meets a witness", number.0));
                }
            }
        }
        Ok(())
    }
}

/// Notes when the process on a copy learns what it is.
pub(crate) async fn watch(site: Site, computer: Computer) {
    loop {
        {
            let mut state = site.state();
            let machine = state.machine(computer.id());
            let conditions = machine.status().map(|it| it.conditions(it.raft.id));
            if conditions.is_some_and(|it| it.contains(Condition::OlderCopy)) {
                computer.count("an older copy is recognised");
                machine.volume.unrecognised = None;
            }
            if machine.volume.unrecognised.is_none() {
                return;
            }
        }
        computer.sleep(LOOK_EVERY).await;
    }
}
