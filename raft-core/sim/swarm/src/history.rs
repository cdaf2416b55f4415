//! The checks of all answers to clients, across all clusters of a run.
//!
//! A command is *seen* once a write or a read has returned it. Each later read of that cluster must
//! have it, at the same index. A new cluster needs a call of the operator as its [`Origin`], and
//! inherits the commands which that call has promised to keep. Older clusters should be silent.
//!
//! An older copy that a peer cannot recognise puts some commands in [`Doubt`]. All other commands
//! are still checked.

use std::collections::{BTreeMap, BTreeSet};

use quorate_clocks::Instant;
use quorate_raft::{ClusterId, Index, NodeId, Status};
use quorate_raft_node::{Position, Term};

use crate::limits::Limit;
use crate::{Applied, Listing, Witness};

/// A call of the operator that may create a cluster.
#[derive(Clone, Debug)]
pub(crate) enum Origin {
    Init,
    /// With the commands that were seen before the backup began.
    Restore(Vec<Applied>),
    /// A survivor whose entries the plan does not drop has those up to `kept`.
    Recovery {
        of: Option<ClusterId>,
        kept: Index,
        /// The end of the log that the recovery commits.
        last: Position,
    },
}

impl Origin {
    const fn is_init(&self) -> bool {
        matches!(self, Self::Init)
    }
}

#[derive(Default)]
struct Cluster {
    /// The place in [`History::origins`] of the call that has created it.
    origin: Option<usize>,
    /// The number of clusters that appeared before it.
    rank: usize,
    /// A machine that had data when the cluster appeared. It must have prevented an `init`.
    beside: Option<NodeId>,
    first_answer: Option<Instant>,
    /// The latest beginning of an acknowledged write.
    written_at: Option<Instant>,
    /// The first time at which a node knew the leader of each term.
    led_since: BTreeMap<Term, Instant>,
    seen: BTreeMap<u64, (Index, Instant)>,
}

#[derive(Default)]
pub(crate) struct History {
    /// Each with the machine that got the call.
    origins: Vec<(Origin, Option<NodeId>)>,
    used_origins: BTreeSet<usize>,
    clusters: BTreeMap<ClusterId, Cluster>,
    /// The refused commands, with the time of the answer.
    not_done: BTreeMap<u64, Instant>,
    pub(crate) bootstraps_itself: bool,
    /// The limits that have excused an answer.
    pub(crate) limits: BTreeSet<Limit>,
    /// Whether a volume that could have had data was emptied, exchanged or damaged.
    pub(crate) has_lost_volume: bool,
    pub(crate) last_command: u64,
    doubts: Vec<Doubt>,
}

/// The commands that an older copy may lose or move.
struct Doubt {
    /// The commands that the copy has.
    safe: BTreeSet<u64>,
    /// The last command before the cluster was healthy again. `None` until then.
    last: Option<u64>,
}

impl History {
    pub(crate) const fn next_command(&mut self) -> u64 {
        self.last_command += 1;
        self.last_command
    }

    /// A copy that has the entries of a cluster up to `committed` may take part unrecognised.
    pub(crate) fn doubt(&mut self, cluster: Option<ClusterId>, committed: Index) {
        let held = self
            .seen(cluster)
            .into_iter()
            .filter(|it| it.index <= committed);
        let safe = BTreeSet::from_iter(held.map(|it| it.command));
        match self.doubts.last_mut().filter(|it| it.last.is_none()) {
            Some(open) => open.safe.retain(|it| safe.contains(it)),
            None => self.doubts.push(Doubt { safe, last: None }),
        }
    }

    /// The cluster is healthy, so all later commands must hold.
    pub(crate) fn end_doubt(&mut self) {
        if let Some(doubt) = self.doubts.last_mut() {
            doubt.last.get_or_insert(self.last_command);
        }
    }

    pub(crate) fn is_in_doubt(&self) -> bool {
        self.doubts.last().is_some_and(|it| it.last.is_none())
    }

    pub(crate) const fn has_doubts(&self) -> bool {
        !self.doubts.is_empty()
    }

    /// Fails with an anomaly of `command`, unless that command is in doubt.
    fn refute(&mut self, command: u64, anomaly: impl FnOnce() -> String) -> Result<(), String> {
        let covers =
            |it: &Doubt| it.last.is_none_or(|last| command <= last) && !it.safe.contains(&command);
        if !self.doubts.iter().any(covers) {
            return Err(anomaly());
        }
        self.limits.insert(Limit::UnseenCopy);
        Ok(())
    }

    /// Whether a cluster has acknowledged a write that began at or after `since`.
    pub(crate) fn has_written(&self, id: Option<ClusterId>, since: Instant) -> bool {
        let cluster = id.and_then(|id| self.clusters.get(&id));
        cluster.is_some_and(|it| it.written_at >= Some(since))
    }

    /// Whether any cluster has answered a client.
    pub(crate) fn has_answered(&self) -> bool {
        self.clusters.values().any(|it| it.first_answer.is_some())
    }

    /// Whether a call of `init` has created a cluster after another one. A call explains only one.
    pub(crate) fn has_second_init(&self) -> bool {
        let calls = self.origins.iter().filter(|(it, _)| it.is_init()).count();
        let clusters = self.clusters.values();
        let mut created =
            clusters.filter(|it| it.origin.is_some_and(|at| self.origins[at].0.is_init()));
        created.clone().count() <= calls && created.any(|it| it.rank > 0)
    }

    pub(crate) fn announce(&mut self, origin: Origin, at: Option<NodeId>) {
        self.origins.push((origin, at));
    }

    /// A machine that gets another volume cannot complete its earlier calls.
    pub(crate) fn forget_calls_to(&mut self, machine: NodeId) {
        for (_, at) in &mut self.origins {
            at.take_if(|at| *at == machine);
        }
    }

    pub(crate) fn knows(&self, id: ClusterId) -> bool {
        self.clusters.contains_key(&id)
    }

    /// Whether a known cluster comes from a backup, and has never answered.
    pub(crate) fn is_unused_restore(&self, id: ClusterId) -> bool {
        let cluster = &self.clusters[&id];
        let origin = cluster.origin.map(|at| &self.origins[at].0);
        cluster.first_answer.is_none() && matches!(origin, Some(Origin::Restore(_)))
    }

    /// Credits a cluster to the last fitting call that one of its `machines` got, or else to the
    /// last fitting one. A machine that was away can complete a call after later ones.
    pub(crate) fn notice(
        &mut self,
        id: ClusterId,
        raft: &Status,
        machines: &[NodeId],
        beside: Option<NodeId>,
    ) {
        let calls = self.origins.iter().enumerate();
        let is_open = |(place, (_, at)): &(usize, &(Origin, Option<NodeId>))| {
            at.is_some_and(|at| machines.contains(&at)) && !self.used_origins.contains(place)
        };
        let is_recovery =
            |(_, (it, _)): &(usize, &(Origin, _))| matches!(it, Origin::Recovery { .. });
        // A survivor without entries may know no earlier id, which `was_recovered` needs.
        let has_given_up = !raft.membership.removed().is_empty();
        let was_recovered = raft.membership.was_recovered()
            || has_given_up && calls.clone().filter(is_recovery).any(|it| is_open(&it));
        let fitting = calls.filter(|it| is_recovery(it) == was_recovered);
        let mut origin = fitting.clone().max_by_key(|it| (is_open(it), it.0));
        // Nobody can tell which of two open calls of `init` has acted. The later one may still act.
        if origin.is_some_and(|(_, (it, _))| it.is_init()) {
            let mut inits = fitting.filter(|(_, (it, _))| it.is_init());
            origin = inits.find(is_open).or(origin);
        }
        let rank = self.clusters.len();
        self.clusters.entry(id).or_insert_with(|| Cluster {
            origin: origin.map(|(place, _)| place),
            rank,
            beside,
            ..Cluster::default()
        });
    }

    /// The commands that each later read of a cluster must have.
    pub(crate) fn seen(&self, id: Option<ClusterId>) -> Vec<Applied> {
        let Some(cluster) = id.and_then(|id| self.clusters.get(&id)) else {
            return Vec::new();
        };
        if cluster.first_answer.is_some() {
            let seen = cluster.seen.iter();
            return Vec::from_iter(seen.map(|(&command, &(index, _))| Applied { index, command }));
        }
        match cluster.origin.map(|at| &self.origins[at].0) {
            None | Some(Origin::Init) => Vec::new(),
            Some(Origin::Restore(commands)) => commands.clone(),
            Some(Origin::Recovery { of, kept, .. }) => {
                Vec::from_iter(self.seen(*of).into_iter().filter(|it| it.index <= *kept))
            }
        }
    }

    pub(crate) fn note_leader(&mut self, id: ClusterId, term: Term, now: Instant) {
        let cluster = self.clusters.entry(id).or_default();
        cluster.led_since.entry(term).or_insert(now);
    }

    pub(crate) fn refuse(&mut self, command: u64, now: Instant) -> Result<(), String> {
        self.not_done.insert(command, now);
        let clusters = self.clusters.iter();
        let done = clusters.filter_map(|(id, it)| Some((*id, it.seen.get(&command)?.0)));
        for (id, index) in Vec::from_iter(done) {
            self.check_refusal(id, Applied { index, command })?;
        }
        Ok(())
    }

    /// Fails if a command that has run was refused.
    fn check_refusal(&mut self, id: ClusterId, applied: Applied) -> Result<(), String> {
        let Applied { index, command } = applied;
        match self.not_done.get(&command) {
            None => Ok(()),
            Some(&refused_at) if self.was_replaced(id, index, refused_at) => {
                self.limits.insert(Limit::RevivedEntry);
                Ok(())
            }
            Some(_) => self.refute(command, || format!("refused but done: command {command}")),
        }
    }

    /// Whether a recovery has committed the entry at `index` from a log that had missed a newer
    /// leader, which could replace that entry before the time `by`.
    fn was_replaced(&self, id: ClusterId, index: Index, by: Instant) -> bool {
        let origin = self.clusters[&id].origin.map(|at| &self.origins[at].0);
        let Some(&Origin::Recovery { of, kept, last }) = origin else {
            return false;
        };
        let Some(old) = of.filter(|old| self.clusters[old].rank < self.clusters[&id].rank) else {
            return false;
        };
        let mut leaders = self.clusters[&old].led_since.iter();
        let has_missed_leader = leaders.any(|(term, since)| *term > last.term && *since <= by);
        index <= last.index
            && (index > kept && has_missed_leader || self.was_replaced(old, index, by))
    }

    pub(crate) fn write(
        &mut self,
        applied: Applied,
        by: Witness,
        call: Span,
    ) -> Result<(), String> {
        let Some(id) = self.answer(by, call)? else {
            return Ok(());
        };
        let cluster = self.clusters.entry(id).or_default();
        cluster.written_at = cluster.written_at.max(Some(call.began));
        let seen = cluster.seen.iter();
        let overtaken = seen.filter(|(_, (index, at))| *at < call.began && *index >= applied.index);
        for (other, index) in Vec::from_iter(overtaken.map(|(other, (index, _))| (*other, *index)))
        {
            self.refute(other, || {
                format!("lost write: {applied:?} follows command {other} at {index}")
            })?;
        }
        self.see(id, applied, call.ended)
    }

    pub(crate) fn read(
        &mut self,
        listing: &Listing,
        by: Witness,
        call: Span,
    ) -> Result<(), String> {
        let Some(id) = self.answer(by, call)? else {
            return Ok(());
        };
        self.limits
            .extend(listing.is_wrong.then_some(Limit::UnmarkedDivergence));
        for &applied in &listing.commands {
            self.see(id, applied, call.ended)?;
        }
        let last = listing.commands.last().map_or(Index::ZERO, |it| it.index);
        let seen = self.clusters[&id].seen.iter();
        let due = seen.filter(|(_, (index, at))| *at < call.began || *index <= last);
        let due = due.map(|(&command, &(index, _))| Applied { index, command });
        let missing = due.filter(|it| listing.commands.binary_search(it).is_err());
        for Applied { index, command } in Vec::from_iter(missing) {
            self.refute(command, || {
                format!(
                    "lost write: a read of m{} in cluster {id} lacks command {command} at {index}",
                    by.machine.0
                )
            })?;
        }
        Ok(())
    }

    fn see(&mut self, id: ClusterId, applied: Applied, now: Instant) -> Result<(), String> {
        self.check_refusal(id, applied)?;
        let Applied { index, command } = applied;
        let seen = &mut self.clusters.entry(id).or_default().seen;
        let (first, _) = *seen.entry(command).or_insert((index, now));
        if first != index {
            self.refute(command, || {
                format!("runs twice: command {command} at {first} and {index}")
            })?;
        }
        Ok(())
    }

    /// Checks that this machine may answer at all. Returns its cluster, unless that has no id yet.
    fn answer(&mut self, by: Witness, call: Span) -> Result<Option<ClusterId>, String> {
        let machine = by.machine.0;
        if by.marked_since.is_some_and(|at| at < call.began) {
            return Err(format!("marked answers: m{machine}"));
        }
        let Some(id) = by.cluster else {
            return Ok(None);
        };
        if self.clusters[&id].first_answer.is_none() {
            self.begin(id, call.ended)?;
        }
        let mut newer = self
            .clusters
            .values()
            .filter(|it| it.rank > self.clusters[&id].rank);
        if newer.any(|it| it.first_answer.is_some_and(|at| at < call.began)) {
            self.limits.insert(Limit::LostMachinesAlone);
        }
        Ok(Some(id))
    }

    /// The first cluster can be recovered before its lost machines have logged its id, or answered.
    fn follows_only_recoveries(&self, id: ClusterId) -> bool {
        let rank = self.clusters[&id].rank;
        let earlier = self.clusters.values().filter(|it| it.rank < rank);
        let mut origins = earlier.map(|it| it.origin.map(|at| &self.origins[at].0));
        origins.all(|it| matches!(it, Some(Origin::Recovery { .. })))
    }

    fn begin(&mut self, id: ClusterId, now: Instant) -> Result<(), String> {
        let is_first = self.clusters.values().all(|it| it.first_answer.is_none());
        let origin = self.clusters[&id]
            .origin
            .filter(|at| self.used_origins.insert(*at));
        match origin.map(|at| &self.origins[at].0) {
            None if self.bootstraps_itself && (is_first || self.follows_only_recoveries(id)) => {}
            None if self.bootstraps_itself && self.has_lost_volume => {
                self.limits.insert(Limit::AutomaticBootstrap);
            }
            None => return Err(format!("second cluster: no call has created {id}")),
            Some(Origin::Init) => {
                if let Some(machine) = self.clusters[&id].beside {
                    return Err(format!(
                        "second cluster: init has created {id} beside the data of m{}",
                        machine.0
                    ));
                }
                self.limits
                    .extend((!is_first).then_some(Limit::AllVolumesLost));
            }
            Some(Origin::Restore(_) | Origin::Recovery { .. }) => {}
        }
        let inherited = self.seen(Some(id)).into_iter();
        let cluster = self.clusters.entry(id).or_default();
        // A call that began before the recovery may have run before these commands.
        cluster
            .seen
            .extend(inherited.map(|it| (it.command, (it.index, now))));
        cluster.first_answer = Some(now);
        Ok(())
    }
}

/// The true times of a call.
#[derive(Clone, Copy)]
pub(crate) struct Span {
    pub(crate) began: Instant,
    pub(crate) ended: Instant,
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Applied, Cluster, ClusterId, History, Index, Instant, Origin, Position, Term};

    /// A survivor has committed entry 5, and its log ends at entry 9 of term 3. The old cluster has
    /// a leader in `term` from second 2 on.
    fn may_run(index: u64, term: u64, refused_at: u64, is_recovered: bool) -> bool {
        let second = |count| Instant::ORIGIN + Duration::from_secs(count);
        let (old, new) = (ClusterId(1), ClusterId(2));
        let mut history = History::default();
        history.note_leader(old, Term(term), second(2));
        let origin = Origin::Recovery {
            of: Some(old),
            kept: Index(5),
            last: Position {
                term: Term(3),
                index: Index(9),
            },
        };
        history.announce(origin, None);
        let recovered = Cluster {
            origin: Some(0),
            rank: 1,
            ..Cluster::default()
        };
        history.clusters.insert(new, recovered);
        let (index, command) = (Index(index), 7);
        history.refuse(command, second(refused_at)).unwrap();
        let id = if is_recovered { new } else { old };
        history
            .see(id, Applied { index, command }, second(4))
            .is_ok()
    }

    #[test]
    fn a_refused_write_may_run_only_if_a_recovery_commits_a_replaced_entry() {
        assert!(may_run(6, 4, 3, true) && may_run(9, 4, 3, true));
        assert!(!may_run(5, 4, 3, true), "the old cluster has committed it");
        assert!(!may_run(10, 4, 3, true), "it follows the recovery");
        assert!(!may_run(6, 3, 3, true), "no newer leader has replaced it");
        assert!(!may_run(6, 4, 1, true), "it was refused before that leader");
        assert!(!may_run(6, 4, 3, false), "there is no recovery");
    }
}
