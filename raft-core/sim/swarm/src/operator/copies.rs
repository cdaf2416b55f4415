//! Older copies of volumes.

use quorate_raft::NodeId;

use super::{Operator, Step};
use crate::copies::Unrecognised;
use crate::{Change, Product};

impl<P: Product> Operator<'_, P> {
    /// Copies a volume, or starts a machine on its copy, or both. Returns true if a copy returns.
    pub(super) fn copy_or_go_back(&mut self, machine: NodeId) -> Step<bool> {
        let fleet = self.fleet();
        self.copies.retain(|of, _| fleet.contains(of));
        if self.copies.is_empty() {
            self.copy(machine)?;
            if self.random.below(2) == 0 {
                return Ok(false);
            }
        }
        let Some((machine, copy)) = self.copies.pop_first() else {
            return Ok(false);
        };
        let witnesses = copy.unrecognised.as_ref().map(|it| it.witnesses.len());
        let what = format!("an older copy with {witnesses:?} witnesses returns on");
        self.tell_of(&what, machine);
        self.site.state().injected.has_older_copy = true;
        self.mount(machine, copy);
        self.boot(machine);
        Ok(true)
    }

    pub(super) fn copy(&mut self, machine: NodeId) -> Step {
        let restarts = self.random.below(8) > 0;
        self.copy_volume(machine, restarts)
    }

    /// Peers can recognise the copy only if the machine `restarts`.
    pub(super) fn copy_volume(&mut self, machine: NodeId, restarts: bool) -> Step {
        self.tell_of(
            if restarts {
                "stops, copies and starts"
            } else {
                "takes a snapshot of"
            },
            machine,
        );
        self.observe();
        let was_whole = self.is_calm() && self.site.state().is_whole();
        let disk = self.site.state().machine(machine).disk();
        let mut volume = self.site.state().machine(machine).volume.clone();
        volume.serial = self.random.next_u64();
        volume.disk = volume.disk.fork(volume.serial);
        volume.make_room();
        volume.is_copy = true;
        volume.committed_when_copied = volume.committed;
        if restarts {
            self.boot(machine);
            self.pass(2_000)?;
        }
        let state = self.site.state();
        let is_seen = restarts && was_whole && state.is_whole();
        let peers = state.machines.iter().filter(|(other, it)| {
            is_seen && !it.is_lost && **other != machine && state.work_together(machine, **other)
        });
        volume.unrecognised = Some(Unrecognised {
            witnesses: peers.map(|(_, it)| it.volume.serial).collect(),
            disk,
            meets_witness_since: None,
        });
        self.copies.insert(machine, volume);
        Ok(())
    }

    /// Notes the causes that a request may inject, whatever its answer is.
    pub(super) fn note_request(&mut self, change: Change) {
        match change {
            Change::Remove(id) => {
                self.site.state().injected.removed.insert(id);
                self.forget_witnesses();
            }
            Change::Promote(id) | Change::Demote(id) => {
                self.site.state().injected.reassigned.insert(id);
            }
            Change::Add(..) | Change::Transfer(_) | Change::ClearDiverged(_) | Change::Verify => {}
        }
    }

    /// A removed member is no peer any more, and a recovery makes another cluster.
    pub(super) fn forget_witnesses(&mut self) {
        let mut state = self.site.state();
        let mounted = state.machines.values_mut().map(|it| &mut it.volume);
        for volume in mounted.chain(self.copies.values_mut()) {
            if let Some(copy) = &mut volume.unrecognised {
                copy.witnesses.clear();
            }
        }
        drop(state);
        self.observe();
    }
}
