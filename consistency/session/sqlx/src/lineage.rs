//! Whether the log of today's primary contains a position of an earlier one.
//!
//! PostgreSQL keeps the history of its timelines in a file that an ordinary role cannot read. So
//! this collects what the servers show over time. Nothing here comes from a token.

use std::cmp::Ordering;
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
        if seen.epoch == primary.epoch.0 || seen.index == UNRECORDED {
            return direct;
        }
        // Follows the position through each later primary that has it. After one that lacks it,
        // this follows the start of that primary's log, to prove that the loss has been inherited.
        let own = self.number_of(Epoch(seen.epoch));
        let between = self.primaries.iter().skip(own.map_or(0, |own| own + 1));
        let mut position = seen;
        let mut is_lost = false;
        for other in between.filter(|it| it.epoch != primary.epoch) {
            let is_later = match other
                .epoch
                .timeline()
                .cmp(&Epoch(position.epoch).timeline())
            {
                Ordering::Equal => own.is_some(),
                order => order.is_gt(),
            };
            match self.step(other, position) {
                Ok(index) => position = other.epoch.at(index),
                Err(Loss::Certain) if is_later => {
                    position = other.epoch.at(0);
                    is_lost = true;
                }
                Err(_) => {}
            }
        }
        match self.step(primary, position) {
            Ok(_) if is_lost => Err(Loss::Certain),
            followed if direct == Err(Loss::Possible) => followed,
            _ => direct,
        }
    }

    /// When this process first saw the primary of `epoch`, by that server's clock.
    pub(crate) fn first_seen(&self, epoch: Epoch) -> Option<u64> {
        Some(self.primaries[self.number_of(epoch)?].clock)
    }

    fn number_of(&self, epoch: Epoch) -> Option<usize> {
        self.primaries.iter().position(|it| it.epoch == epoch)
    }

    fn step(&self, primary: &Status, seen: Position) -> Result<u64, Loss> {
        let epoch = Epoch(seen.epoch);
        let followed = self.replayed(primary, epoch).is_some()
            || self.successors.contains(&primary.epoch) && !self.has_twin(epoch);
        primary.place(seen, followed)
    }

    /// Whether another server is known to have been promoted to the timeline of `epoch`. Two
    /// standbys that are promoted in turn can choose the same number.
    fn has_twin(&self, epoch: Epoch) -> bool {
        let promotions = (0..self.primaries.len()).filter(|&number| {
            let other = &self.primaries[number];
            other.streamed && other.is_on_timeline_of(epoch)
        });
        // A restart continues the promotion before it.
        match Vec::from_iter(promotions)[..] {
            [] => false,
            [only] => self.number_of(epoch).is_none_or(|own| own < only),
            _ => true,
        }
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
        let first = primaries[0].epoch;
        let last = &primaries[27];
        let known = lineage(&primaries);
        assert_eq!(known.place(last, first.at(300)), Ok(300));
        assert_eq!(known.place(last, first.at(301)), Err(Loss::Certain));
        assert_eq!(known.place(last, first.at(UNRECORDED)), Err(Loss::Possible));
        let with_gap = lineage(&[&primaries[..5], &primaries[6..]].concat());
        assert_eq!(with_gap.place(last, first.at(300)), Err(Loss::Possible));
    }

    #[test]
    fn a_restart_is_no_twin_and_its_loss_outlasts_a_failover() {
        let second = promoted(2, 2, 100, true);
        let restarted = Status {
            streamed: false,
            ..promoted(3, 2, 140, true)
        };
        let third = promoted(4, 3, 300, false);
        let known = lineage(&[second, restarted, third]);
        assert_eq!(known.place(&third, restarted.epoch.at(200)), Ok(200));
        assert_eq!(known.place(&third, second.epoch.at(140)), Ok(140));
        assert_eq!(
            known.place(&third, second.epoch.at(141)),
            Err(Loss::Certain)
        );
    }

    #[test]
    fn a_sibling_or_a_twin_is_no_ancestor() {
        let second = promoted(2, 2, 100, false);
        let sibling = promoted(3, 3, 150, true);
        let known = lineage(&[second, sibling]);
        let seen = second.epoch.at(120);
        assert_eq!(known.place(&sibling, seen), Err(Loss::Possible));

        let twin = promoted(3, 2, 100, false);
        let third = promoted(4, 3, 300, false);
        let known = lineage(&[twin, third]);
        assert_eq!(known.place(&third, seen), Err(Loss::Possible));
        assert_eq!(known.place(&third, twin.epoch.at(120)), Ok(120));
    }
}
