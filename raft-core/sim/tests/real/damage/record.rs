//! What clients have seen and what disks have held, and the checks of safety.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_clocks::NodeId;
use quorate_raft_node::{DiskState, Index, NodeStatus, Recovery, Status, Term};

use super::handle::Handle;
use super::state::Applied;
use crate::site::extend;

#[derive(Default)]
pub(super) struct Record {
    /// The member in the newest process of each computer, until it ends.
    pub(super) running: BTreeMap<NodeId, Arc<dyn Handle>>,
    /// The members that the operator has tried to remove.
    pub(super) leaving: BTreeSet<NodeId>,
    /// The members that have ended for good.
    pub(super) ended: BTreeSet<NodeId>,
    /// The members that have written since this was cleared.
    pub(super) have_written: BTreeSet<NodeId>,
    /// The damaged members that have not started since, each with its last status.
    pub(super) damaged: BTreeMap<NodeId, Status>,
    /// Whether the only voter has refused to start, because nobody can send it its damaged entries.
    pub(super) has_lost_sole_voter: bool,
    /// The survivors for which [`ends_before_seat`] has held when the recovery began.
    pub(super) unseated: BTreeSet<NodeId>,
    /// The last status before each damage since the last recovery. The operator cannot see it.
    before_damage: Vec<Status>,
    /// The number of recoveries that have been judged.
    epoch: u64,
    calls: u64,
    current: Seen,
    /// During a recovery, answers from this term on are those of the recovered cluster.
    pub(super) recovered_from: Option<Term>,
    /// The next node that starts gets this membership by force, without the checks of a recovery.
    pub(super) forced: Option<quorate_raft_node::Membership>,
    recovered: Seen,
}

/// What the clients of one cluster have seen.
#[derive(Default)]
struct Seen {
    /// By place.
    acknowledged: BTreeMap<usize, Acknowledged>,
    /// The longest list that a read has returned.
    longest: Vec<u64>,
}

impl Seen {
    fn count(&self) -> usize {
        let last = self.acknowledged.last_key_value();
        last.map_or(0, |(place, _)| place + 1)
            .max(self.longest.len())
    }
}

/// A call that has begun.
#[derive(Clone, Copy)]
pub(super) struct Call {
    /// The command, if the call is a write.
    pub(super) number: u64,
    epoch: u64,
    /// The number of commands that clients knew to have run when the call began.
    seen: usize,
    /// The same for the cluster that a running recovery has made.
    seen_recovered: usize,
}

#[derive(Clone, Copy, Debug)]
struct Acknowledged {
    command: u64,
    index: Index,
    /// The command was committed in this term or before.
    term: Term,
}

impl Acknowledged {
    /// Whether a status proves that the disk has the entry. The leaders of `term` and later terms
    /// have it, and so does a long enough log that ends with one of their entries.
    fn is_on_disk_of(&self, raft: &Status) -> bool {
        raft.durable >= self.index && (raft.commit >= self.index || raft.last.term >= self.term)
    }
}

/// Whether a member has a state, and a log that names it. Only such a member can pass commands on.
pub(super) fn has_commands(raft: &Status) -> bool {
    let members = &raft.membership;
    raft.last.index > Index::ZERO && members.contains(raft.id) && !members.is_witness(raft.id)
}

/// Whether a bare node can take part in a recovery. One that knows no members waits to be asked. So
/// does the only founder without a log, whose settings name only itself.
pub(super) fn is_reachable(raft: &Status, survivors: &[Status]) -> bool {
    let names_it =
        |by: &Status| by.membership.contains(raft.id) || by.remembered.contains(&raft.id);
    let mut others = survivors.iter().filter(|by| by.id != raft.id);
    let mut members = raft.membership.members().iter();
    members.any(|id| *id != raft.id || raft.last.index > Index::ZERO) || others.any(names_it)
}

/// Whether the log of a new member ends before the entry that records its disk. It cannot lead.
pub(super) fn ends_before_seat(node: &NodeStatus) -> bool {
    let raft = &node.raft;
    let seat = raft.membership.contact(raft.id).and_then(|it| it.disk);
    matches!(node.disk, Some((_, DiskState::Admitted { since })) if raft.last.index < since)
        && seat.is_none()
}

impl Record {
    pub(super) fn begin_call(&mut self) -> Call {
        self.calls += 1;
        Call {
            number: self.calls,
            epoch: self.epoch,
            seen: self.current.count(),
            seen_recovered: self.recovered.count(),
        }
    }

    /// The cluster that has answered, and how many of its commands were known before the call.
    fn answering(&mut self, call: Call, by: &Status) -> (&mut Seen, usize) {
        let is_recovered = self.recovered_from.is_some_and(|term| by.term >= term);
        let known = match self.epoch - call.epoch + u64::from(is_recovered) {
            0 => call.seen,
            1 => call.seen_recovered,
            _ => 0,
        };
        if is_recovered {
            (&mut self.recovered, known)
        } else {
            (&mut self.current, known)
        }
    }

    pub(super) fn acknowledge(
        &mut self,
        call: Call,
        Applied { place, index }: Applied,
        by: &Status,
    ) -> Result<(), String> {
        self.have_written.insert(by.id);
        let acknowledged = Acknowledged {
            command: call.number,
            index,
            term: by.term,
        };
        let (seen, known) = self.answering(call, by);
        if seen.acknowledged.insert(place, acknowledged).is_some() || place < known {
            return Err(format!("lost: {} uses the place {place} again", by.id));
        }
        Ok(())
    }

    pub(super) fn read(&mut self, call: Call, commands: &[u64], by: &Status) -> Result<(), String> {
        let (seen, known) = self.answering(call, by);
        let by = by.id;
        let count = commands.len();
        if count < known {
            return Err(format!("stale: {by} reads {count} of {known} commands"));
        }
        let mut covered = seen.acknowledged.range(..count);
        if let Some((_, lost)) = covered.find(|(place, it)| commands[**place] != it.command) {
            return Err(format!("lost: {by} lacks {lost:?}"));
        }
        extend(&mut seen.longest, commands).map_err(|what| format!("lost: {what} on {by}"))
    }

    pub(super) fn note_damage(&mut self, before: Status) {
        self.before_damage.push(before.clone());
        self.damaged.insert(before.id, before);
    }

    /// Whether this member is damaged, and the operator has tried to remove all other voters.
    pub(super) fn was_left_alone(&self, id: NodeId) -> bool {
        self.damaged.get(&id).is_some_and(|before| {
            let voters = before.membership.voters().members();
            voters
                .iter()
                .all(|it| *it == id || self.leaving.contains(it))
        })
    }

    pub(super) fn can_lead(&self, survivor: &Status) -> bool {
        has_commands(survivor) && !self.unseated.contains(&survivor.id)
    }

    /// Checks the commands that a recovery has `kept`, and continues with them. Returns whether it
    /// has dropped an acknowledged command that a survivor's disk once had.
    ///
    /// `survivors` are the statuses before the recovery. `result` is `None` if the operator has
    /// been told that a result is unknown. A product that `has_seeds` must find every survivor.
    pub(super) fn judge_recovery(
        &mut self,
        survivors: &[Status],
        result: Option<&Recovery>,
        kept: Vec<u64>,
        has_seeds: bool,
    ) -> Result<bool, String> {
        let is_kept = |(place, it): &(usize, Acknowledged)| kept.get(*place) == Some(&it.command);
        let before = std::mem::replace(&mut self.current, std::mem::take(&mut self.recovered));
        self.epoch += 1;
        let (staying, dropped): (BTreeMap<_, _>, _) =
            before.acknowledged.into_iter().partition(is_kept);
        for (place, command) in staying {
            if self.current.acknowledged.insert(place, command).is_some() {
                return Err(format!("lost: a recovery uses the place {place} again"));
            }
        }
        let mut has_dropped = false;
        for missing in dropped.into_values() {
            let mut holders = survivors.iter().filter(|it| missing.is_on_disk_of(it));
            if let Some(Status { id, .. }) = holders.find(|it| self.can_lead(it)) {
                return Err(format!("dropped: the survivor {id} has {missing:?}"));
            }
            let has_survived = |it: &&Status| {
                let mut reachable = survivors
                    .iter()
                    .filter(|it| has_seeds || is_reachable(it, survivors));
                reachable.any(|alive| alive.id == it.id)
            };
            let disks = self
                .before_damage
                .iter()
                .filter(has_survived)
                .chain(survivors);
            for &Status { id, .. } in disks.filter(|it| missing.is_on_disk_of(it)) {
                has_dropped = true;
                let reports = |result: &Recovery| {
                    let mut dropped = result.dropped.iter();
                    dropped.any(|(of, last)| *of == id && last.index >= missing.index)
                };
                if result.is_some_and(|it| !reports(it)) {
                    return Err(format!("hidden: {id} had {missing:?}, but got {result:?}"));
                }
            }
        }
        self.before_damage.clear();
        extend(&mut self.current.longest, &kept).map_err(|what| format!("lost: {what}"))?;
        Ok(has_dropped)
    }
}
