//! Whether the log of today's primary contains a position of an earlier one.
//!
//! PostgreSQL keeps the history of its timelines in a file that an ordinary role cannot read. So
//! this collects what the servers show over time. Nothing here comes from a token.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_session::session::Position;

use crate::epoch::{Epoch, UNRECORDED};
use crate::status::{Loss, Status};

/// Each restart of a server adds confirmations. A forgotten one costs a query at the primary.
const MAX_CONFIRMED: usize = 1_024;
const MAX_PRIMARIES: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct Lineage {
    /// The primary's last answer.
    latest: Option<Status>,
    /// The first answer in each epoch, oldest first.
    primaries: VecDeque<Status>,
    /// How far the standby with this start time has replayed the log of this epoch.
    confirmed: BTreeMap<(u64, Epoch), u64>,
    /// The epochs of `primaries` whose timeline is known to continue the one with the number
    /// before.
    successors: BTreeSet<Epoch>,
}

impl Lineage {
    pub(crate) fn latest(&self) -> Option<Status> {
        self.latest
    }

    pub(crate) fn see_primary(&mut self, primary: Status) {
        self.latest = Some(primary);
        if self.primaries.iter().all(|it| it.epoch != primary.epoch) {
            self.primaries.push_back(primary);
        }
        if self.primaries.len() > MAX_PRIMARIES
            && let Some(oldest) = self.primaries.pop_front()
        {
            self.successors.remove(&oldest.epoch);
        }
        self.see_checkpoint(&primary);
    }

    /// A server cannot leave the history of its last checkpoint. So if it is on the primary's
    /// timeline, and that checkpoint is on the one before, the first continues the second.
    pub(crate) fn see_checkpoint(&mut self, server: &Status) {
        if let Some(Status { epoch, .. }) = self.latest
            && server.is_in(epoch)
            && server.checkpoint_timeline + 1 == epoch.timeline()
        {
            self.successors.insert(epoch);
        }
    }

    pub(crate) fn confirm(&mut self, standby: &Status, epoch: Epoch) {
        if self.confirmed.len() >= MAX_CONFIRMED {
            self.confirmed.clear();
        }
        (self.confirmed).insert((standby.started, epoch), standby.position);
    }

    /// How far a server is confirmed to have replayed the log of `epoch`.
    pub(crate) fn replayed(&self, server: &Status, epoch: Epoch) -> Option<u64> {
        self.confirmed.get(&(server.started, epoch)).copied()
    }

    /// Returns the index at which `primary` has `seen`.
    pub(crate) fn place(&self, primary: &Status, seen: Position) -> Result<u64, Loss> {
        let direct = self.step(primary, seen);
        if direct != Err(Loss::Possible) || seen.index == UNRECORDED {
            return direct;
        }
        // Follows the position through each primary that has it. After a primary that lacks it,
        // this follows the start of that primary's log, to prove that the loss has been inherited.
        let mut position = seen;
        let mut is_lost = false;
        for earlier in self.primaries.iter().filter(|it| it.epoch != primary.epoch) {
            match self.step(earlier, position) {
                Ok(index) => position = earlier.epoch.at(index),
                Err(Loss::Certain)
                    if earlier.epoch.timeline() > Epoch(position.epoch).timeline() =>
                {
                    position = earlier.epoch.at(0);
                    is_lost = true;
                }
                Err(_) => {}
            }
        }
        match self.step(primary, position) {
            Ok(_) if is_lost => Err(Loss::Certain),
            placed => placed,
        }
    }

    fn step(&self, primary: &Status, seen: Position) -> Result<u64, Loss> {
        let epoch = Epoch(seen.epoch);
        // Two standbys that are promoted in turn can choose the same number for their timelines.
        let is_twin = |other: &Status| {
            other.streamed && other.epoch != epoch && other.is_on_timeline_of(epoch)
        };
        let followed = self.replayed(primary, epoch).is_some()
            || self.successors.contains(&primary.epoch) && !self.primaries.iter().any(is_twin);
        primary.place(seen, followed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A primary that was promoted at `fork`, and had its first checkpoint if `is_settled`.
    fn promoted(run: u64, timeline: u64, fork: u64, is_settled: bool) -> Status {
        Status {
            checkpoint_timeline: timeline - u64::from(!is_settled),
            ..Status::for_test(Epoch::new(1, Some(run), timeline), fork, fork + 50)
        }
    }

    fn lineage(primaries: &[Status]) -> Lineage {
        let mut lineage = Lineage::default();
        primaries.iter().for_each(|it| lineage.see_primary(*it));
        lineage
    }

    #[test]
    fn a_position_is_followed_through_any_number_of_failovers() {
        let primaries = Vec::from_iter((2..30).map(|n| promoted(n, n, n * 100, false)));
        let (first, last) = (primaries[0].epoch, &primaries[27]);
        let known = lineage(&primaries);
        assert_eq!(known.place(last, first.at(300)), Ok(300));
        assert_eq!(known.place(last, first.at(301)), Err(Loss::Certain));
        assert_eq!(known.place(last, first.at(UNRECORDED)), Err(Loss::Possible));
        let with_gap = lineage(&[&primaries[..5], &primaries[6..]].concat());
        assert_eq!(with_gap.place(last, first.at(300)), Err(Loss::Possible));
    }

    #[test]
    fn a_sibling_or_a_twin_is_no_ancestor() {
        let second = promoted(2, 2, 100, false);
        let sibling = promoted(3, 3, 150, true);
        let known = lineage(&[second, sibling]);
        let seen = second.epoch.at(120);
        assert_eq!(known.place(&sibling, seen), Err(Loss::Possible));

        let (twin, third) = (promoted(3, 2, 100, false), promoted(4, 3, 300, false));
        let known = lineage(&[twin, third]);
        assert_eq!(known.place(&third, seen), Err(Loss::Possible));
        assert_eq!(known.place(&third, twin.epoch.at(120)), Ok(120));
    }
}
