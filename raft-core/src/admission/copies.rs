//! Recognises an older copy of a disk, and keeps it out of all quorums until it is repaired.
//!
//! For each peer, a disk counts the restarts after which it has met that peer. It tells the count
//! once that is durable. The peer saves the count, and repeats it in each greeting. A disk that
//! hears more than its own count is a copy.
//!
//! - The copy judges itself. A late greeting repeats a lower count, so it accuses nobody.
//! - A count grows only after a fresh greeting of its peer. So no restart lets a copy catch up.
//! - Raft's messages go only to a peer that has greeted. So the verdict precedes any vote for it.

use alloc::vec::Vec;

use quorate_clocks::NodeId;

use super::peers::Peer;
use super::starts::{Count, StartReport, Starts};
use crate::marks::Marks;
use crate::membership::Records;
use crate::{Cause, Conflict, Event, Introduction, Raft, Role};

impl Raft {
    /// Whether this member knows that it runs on an older copy of its disk, and awaits its repair.
    #[doc(hidden)]
    pub fn is_older_copy(&self) -> bool {
        self.starts().is_some_and(|starts| starts.is_copy)
    }

    /// Whether every other member has answered since the start, and so could report a copy.
    pub(crate) fn has_heard_all_members(&self) -> bool {
        let has_answered = |id: &NodeId| self.peer(*id).is_some_and(Peer::is_fresh);
        !self.admission.is_some() || self.others.iter().all(has_answered)
    }

    fn starts(&self) -> Option<&Starts> {
        self.disk_record()?.starts.as_ref()
    }

    fn starts_mut(&mut self) -> Option<&mut Starts> {
        self.admission.as_mut()?.record.starts.as_mut()
    }

    /// The records that carry the counts in a greeting. Empty for a node that has never greeted.
    pub(super) fn start_report(&self, to: NodeId) -> Records {
        let mut records = Records::default();
        let (Some(own), Some(starts)) = (self.admission.as_ref(), self.starts()) else {
            return records;
        };
        let counts = starts.get(to);
        let was_seen = counts.seen.starts > 0;
        if starts.is_copy || was_seen || own.peers.said(to).is_some() {
            // A crash must not take back a count that a peer has seen. A copy tells none, so that
            // the operator can still go back to the original.
            let may_tell = own.durable == own.newest && !starts.is_copy;
            let report = StartReport {
                is_copy: starts.is_copy,
                sender: Count {
                    series: starts.series,
                    starts: if may_tell { counts.own } else { 0 },
                },
                receiver: counts.seen,
            };
            records.removed = report.to_list();
        }
        records
    }

    /// Whether a peer has yet to confirm that it has seen this start.
    pub(super) fn owes_start(&self, peer: &Peer) -> bool {
        let seen = peer.said.as_ref().and_then(|said| said.seen_starts);
        seen.zip(self.starts()).is_some_and(|(seen, starts)| {
            self.must_count_for(peer) || seen < starts.get(peer.id).own
        })
    }

    /// The first start of a series is not counted, because no copy of that series precedes it.
    fn must_count_for(&self, peer: &Peer) -> bool {
        self.admission.as_ref().is_some_and(|own| own.has_restarted) && !peer.is_start_counted
    }

    /// The running peers that should hear of this start.
    pub(super) fn unaware_of_start(&self) -> impl Iterator<Item = NodeId> {
        let is_unaware = |it: &&Peer| self.owes_start(it) && it.answers() && self.sends_to(it);
        self.admission.peers().filter(is_unaware).map(|it| it.id)
    }

    /// Handles the counts in the greeting of a node that is no stranger.
    pub(super) fn compare_starts(&mut self, from: NodeId, told: &Introduction) {
        let Some(report) = StartReport::of(told) else {
            return;
        };
        // Judge first: with this start counted, a copy could equal its original.
        if let Some(starts) = self.starts()
            && report.seen_of(starts) > starts.get(from).own
        {
            self.stand_aside_as_copy(report.receiver.starts);
        }
        let (Some(peer), Some(starts)) = (self.peer(from), self.starts()) else {
            return;
        };
        let known = starts.get(from);
        let mut counts = known;
        let is_counted = self.must_count_for(peer) && peer.is_fresh() && self.sends_to(peer);
        if is_counted {
            counts.count_start();
        }
        let is_newer = if report.sender.series == known.seen.series {
            report.sender.starts > known.seen.starts
        } else {
            report.sender.starts > 0 && peer.is_fresh()
        };
        if is_newer {
            counts.seen = report.sender;
        }
        if let Some(peer) = (self.admission.as_mut()).and_then(|own| own.peers.get_mut(from)) {
            peer.is_start_counted |= is_counted;
        }
        if counts != known {
            let members = self.membership().clone();
            if let Some(starts) = self.starts_mut() {
                starts.set(from, counts, &members);
            }
            self.remember();
        }
    }

    fn stand_aside_as_copy(&mut self, seen: u64) {
        if let Some(starts) = self.starts_mut() {
            starts.note_copy(seen);
        }
        self.remember();
        self.report_own_copy();
        if self.role != Role::Follower {
            self.become_follower(self.hard_state.term, None, Cause::OlderCopy);
        }
        // Nothing from before the verdict may count in a quorum, or pass for the repair.
        self.marks = Marks::default();
        for id in Vec::from_iter(self.admission.peers().map(|peer| peer.id)) {
            self.gate.drop_answers_to(id);
        }
        if let Some(own) = self.admission.as_mut() {
            own.vote = None;
            own.peers.check_again(self.now);
        }
    }

    pub(super) fn report_own_copy(&mut self) {
        if self.is_older_copy() {
            let peer = self.config.id;
            let event = Event::Conflict(Conflict::OlderCopy { peer });
            self.replace_event(|other| *other == event, event.clone());
        }
    }

    /// Ends the verdict if this disk has all that the cluster relies on.
    ///
    /// A returned [mark](crate::marks) proves that a quorum has confirmed the leader since the
    /// verdict, and names its commit index. That entry is of the leader's term, so a log with it
    /// gives no second vote up to that term.
    pub(super) fn notice_repair_of_copy(&mut self) {
        let Some(leader) = self.leader.filter(|_| self.is_older_copy()) else {
            return;
        };
        let held = self.commit.min(self.gate.durable_index());
        let is_current = self.current_as_of().is_some_and(|(_, index)| index <= held);
        // A copy votes only in a recovery. Its operator has accepted the loss, and its leader may
        // have no quorum without this member.
        let is_recovered = self.has_voted_for_disk_of(leader);
        if is_recovered || is_current && self.restoring.is_none() {
            self.forget_copy();
        }
    }

    pub(super) fn forget_copy(&mut self) {
        if let Some(starts) = self.starts_mut().filter(|starts| starts.is_copy) {
            starts.is_copy = false;
            self.remember();
            self.tell_all();
        }
    }
}
