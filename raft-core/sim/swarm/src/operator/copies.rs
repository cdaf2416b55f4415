//! Older copies of volumes, and whether the product has a chance to recognise them.

use quorate_raft::NodeId;

use super::{Operator, Step};
use crate::limits::Limit;
use crate::site::Volume;
use crate::{Action, Product};

pub(super) struct OlderCopy {
    volume: Volume,
    /// Only for the checks: all its peers have seen a later start, and are still the same.
    is_recognisable: bool,
}

impl<P: Product> Operator<'_, P> {
    /// Copies a volume, or starts a machine on its copy. Returns true for the latter.
    pub(super) fn copy_or_go_back(&mut self, machine: NodeId) -> Step<bool> {
        let fleet = self.fleet();
        let Some((machine, copy)) = self.copies.pop_first().filter(|(of, _)| fleet.contains(of))
        else {
            self.copy(machine)?;
            return Ok(false);
        };
        self.tell_of(
            &format!(
                "an older copy (recognisable: {}) returns on",
                copy.is_recognisable
            ),
            machine,
        );
        if !copy.is_recognisable {
            self.site
                .state()
                .history
                .void_by
                .get_or_insert(Limit::UnseenCopy);
        }
        self.mount(machine, copy.volume);
        self.boot(machine);
        Ok(true)
    }

    fn copy(&mut self, machine: NodeId) -> Step {
        let restarts = self.random.below(8) > 0;
        self.tell_of(
            if restarts {
                "stops, copies and starts"
            } else {
                "takes a snapshot of"
            },
            machine,
        );
        let was_whole = self.is_calm() && self.site.state().is_whole();
        let mut volume = self.site.state().machine(machine).volume.clone();
        volume.disk = volume.disk.fork(self.random.next_u64());
        if restarts {
            self.boot(machine);
            self.pass(2_000)?;
        }
        let is_recognisable = restarts && was_whole && self.site.state().is_whole();
        self.copies.insert(
            machine,
            OlderCopy {
                volume,
                is_recognisable,
            },
        );
        Ok(())
    }

    /// The members change, and a new one has seen no earlier start.
    pub(super) fn doubt_copies(&mut self) {
        for copy in self.copies.values_mut() {
            copy.is_recognisable = false;
        }
    }

    /// A member may forget the starts that it has seen, maybe before a returned copy has met it.
    pub(super) fn lose_witness(&mut self) {
        self.doubt_copies();
        if self.open.contains(&Action::OlderCopy) {
            self.site
                .state()
                .history
                .void_by
                .get_or_insert(Limit::UnseenCopy);
        }
    }
}
