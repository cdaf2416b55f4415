//! The checks of all answers to clients, across all clusters of a run.
//!
//! A command is *seen* once a write or a read has returned it. Each later read of that cluster must
//! have it, at the same index. A new cluster needs a call of the operator as its [`Origin`], and
//! inherits the commands which that call has promised to keep. Older clusters should be silent.
//!
//! An older copy that a peer cannot recognise puts some commands in [`Doubt`]. All other commands
//! are still checked.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;

use quorate_clocks::Instant;
use quorate_raft::{ClusterId, Index, NodeId, Status};
use quorate_raft_node::{Position, Term};

use crate::limits::Limit;
use crate::{Applied, Listing, Place, Witness};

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
    leaders: BTreeMap<Term, Leadership>,
    seen: BTreeMap<u64, (Place, Instant)>,
}

/// What the nodes that knew the leader of a term have shown.
struct Leadership {
    since: Instant,
    /// The highest commit index. It has no time, because a status shows it with a delay.
    commit: Index,
}

#[derive(Default)]
pub(crate) struct History {
    /// Each with the machine that got the call.
    origins: Vec<(Origin, Option<NodeId>)>,
    used_origins: BTreeSet<usize>,
    /// The one cluster that the automatic bootstrap explains. It has answered, or was recovered
    /// into a cluster that has. An id that never served may have been an uncommitted one.
    bootstrapped: Option<ClusterId>,
    clusters: BTreeMap<ClusterId, Cluster>,
    /// The refused commands, with the time of the answer.
    not_done: BTreeMap<u64, Instant>,
    pub(crate) bootstraps_itself: bool,
    /// Whether the run has asked for `Founding::Auto`.
    pub(crate) bootstraps_by_majority: bool,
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
            .filter(|it| it.at.entry <= committed);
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
        let mut created = clusters.filter(|it| self.origin_of(it).is_some_and(Origin::is_init));
        created.clone().count() <= calls && created.any(|it| it.rank > 0)
    }

    fn origin_of(&self, cluster: &Cluster) -> Option<&Origin> {
        cluster.origin.map(|at| &self.origins[at].0)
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
        cluster.first_answer.is_none()
            && matches!(self.origin_of(cluster), Some(Origin::Restore(_)))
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
            return Vec::from_iter(seen.map(|(&command, &(at, _))| Applied { at, command }));
        }
        match self.origin_of(cluster) {
            None | Some(Origin::Init) => Vec::new(),
            Some(Origin::Restore(commands)) => commands.clone(),
            Some(Origin::Recovery { of, kept, .. }) => {
                Vec::from_iter(self.seen(*of).into_iter().filter(|it| it.at.entry <= *kept))
            }
        }
    }

    pub(crate) fn note_leader(&mut self, id: ClusterId, term: Term, commit: Index, now: Instant) {
        let leaders = &mut self.clusters.entry(id).or_default().leaders;
        let leadership = leaders
            .entry(term)
            .or_insert(Leadership { since: now, commit });
        leadership.commit = leadership.commit.max(commit);
    }

    pub(crate) fn refuse(&mut self, command: u64, now: Instant) -> Result<(), String> {
        self.not_done.insert(command, now);
        let clusters = self.clusters.iter();
        let done = clusters.filter_map(|(id, it)| Some((*id, it.seen.get(&command)?.0)));
        for (id, at) in Vec::from_iter(done) {
            self.check_refusal(id, Applied { at, command })?;
        }
        Ok(())
    }

    /// Fails if a command that has run was refused.
    fn check_refusal(&mut self, id: ClusterId, applied: Applied) -> Result<(), String> {
        let Applied { at, command } = applied;
        match self.not_done.get(&command) {
            None => Ok(()),
            Some(&refused_at) if self.was_replaced(id, at.entry, refused_at) => {
                self.limits.insert(Limit::RevivedEntry);
                Ok(())
            }
            Some(_) => self.refute(command, || format!("refused but done: command {command}")),
        }
    }

    /// The older cluster from which this one was recovered.
    fn recovered_from(&self, id: ClusterId) -> Option<ClusterId> {
        let cluster = &self.clusters[&id];
        let Some(Origin::Recovery { of, .. }) = self.origin_of(cluster) else {
            return None;
        };
        of.filter(|old| self.clusters[old].rank < cluster.rank)
    }

    /// Whether a recovery has committed the entry at `index` from a log that had missed a newer
    /// leader. That leader must have been known at the time `by`, and its commit index must have
    /// exceeded that of the survivors.
    fn was_replaced(&self, id: ClusterId, index: Index, by: Instant) -> bool {
        let Some(&Origin::Recovery { kept, last, .. }) = self.origin_of(&self.clusters[&id]) else {
            return false;
        };
        let Some(old) = self.recovered_from(id) else {
            return false;
        };
        let mut leaders = self.clusters[&old].leaders.iter();
        let has_missed_leader =
            leaders.any(|(term, it)| *term > last.term && it.since <= by && it.commit > kept);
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
        let overtaken =
            seen.filter(|(_, (at, time))| *time < call.began && at.index >= applied.at.index);
        for (other, at) in Vec::from_iter(overtaken.map(|(other, (at, _))| (*other, *at))) {
            self.refute(other, || {
                format!("lost write: {applied:?} follows command {other} at {at:?}")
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
        let last = listing
            .commands
            .last()
            .map_or(Index::ZERO, |it| it.at.entry);
        let seen = self.clusters[&id].seen.iter();
        // A read sees all commands of an entry, or none.
        let due = seen.filter(|(_, (at, time))| *time < call.began || at.entry <= last);
        let due = due.map(|(&command, &(at, _))| Applied { at, command });
        let missing = due.filter(|it| listing.commands.binary_search(it).is_err());
        for Applied { at, command } in Vec::from_iter(missing) {
            self.refute(command, || {
                format!(
                    "lost write: a read of m{} in cluster {id} lacks command {command} at {at:?}",
                    by.machine.0
                )
            })?;
        }
        Ok(())
    }

    fn see(&mut self, id: ClusterId, applied: Applied, now: Instant) -> Result<(), String> {
        self.check_refusal(id, applied)?;
        let Applied { at, command } = applied;
        let seen = &mut self.clusters.entry(id).or_default().seen;
        let (first, _) = *seen.entry(command).or_insert((at, now));
        if first != at {
            self.refute(command, || {
                format!("runs twice: command {command} at {first:?} and {at:?}")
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

    fn begin(&mut self, id: ClusterId, now: Instant) -> Result<(), String> {
        let is_first = self.clusters.values().all(|it| it.first_answer.is_none());
        let mut lineage = successors(Some(id), |it| self.recovered_from(*it));
        let uncalled = lineage.find(|it| self.clusters[it].origin.is_none());
        self.bootstrapped = self.bootstrapped.or(uncalled);
        let cluster = &self.clusters[&id];
        let is_unused = cluster
            .origin
            .is_some_and(|at| self.used_origins.insert(at));
        match self.origin_of(cluster).filter(|_| is_unused) {
            None if self.bootstraps_itself && self.bootstrapped == Some(id) => {}
            None if self.bootstraps_itself && self.has_lost_volume => {
                self.limits.insert(match cluster.beside {
                    None => Limit::AllVolumesLost,
                    Some(_) if self.bootstraps_by_majority => Limit::BootstrapByMajority,
                    Some(NodeId(machine)) => Err(format!(
                        "second cluster: a start has created {id} beside the data of m{machine}"
                    ))?,
                });
            }
            None => return Err(format!("second cluster: no call has created {id}")),
            Some(Origin::Init) => {
                if let Some(machine) = cluster.beside {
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
            .extend(inherited.map(|it| (it.command, (it.at, now))));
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

    use super::{
        Applied, Cluster, ClusterId, History, Index, Instant, Origin, Place, Position, Term,
    };

    fn second(count: u64) -> Instant {
        Instant::ORIGIN + Duration::from_secs(count)
    }

    fn add_cluster(history: &mut History, origin: Option<Origin>) -> ClusterId {
        let rank = history.clusters.len();
        let cluster = Cluster {
            origin: origin.is_some().then_some(history.origins.len()),
            rank,
            ..Cluster::default()
        };
        history.origins.extend(origin.map(|it| (it, None)));
        let id = ClusterId(rank as u128 + 1);
        history.clusters.insert(id, cluster);
        id
    }

    /// The survivor has committed the entries up to `kept`, and its log ends in term 3.
    fn recover(history: &mut History, of: Option<ClusterId>, kept: u64, last: u64) -> ClusterId {
        let origin = Origin::Recovery {
            of,
            kept: Index(kept),
            last: Position {
                term: Term(3),
                index: Index(last),
            },
        };
        add_cluster(history, Some(origin))
    }

    #[test]
    fn the_automatic_bootstrap_explains_one_cluster_also_after_a_recovery() {
        for knows_old_id in [false, true] {
            let mut history = History {
                bootstraps_itself: true,
                ..History::default()
            };
            let first = add_cluster(&mut history, None);
            let recovered = recover(&mut history, knows_old_id.then_some(first), 0, 0);
            let other = add_cluster(&mut history, None);
            assert_eq!(history.begin(recovered, second(1)), Ok(()));
            // Without the old id, either cluster can be the one that the survivor has left.
            assert_eq!(history.begin(other, second(2)).is_ok(), !knows_old_id);
            assert_eq!(history.begin(first, second(3)).is_ok(), knows_old_id);
        }
    }

    #[test]
    fn a_second_bootstrap_needs_the_loss_of_all_volumes_or_the_rule_of_the_majority() {
        let survivor = Some(super::NodeId(3));
        for (bootstraps_by_majority, beside, is_excused) in [
            (false, survivor, false),
            (false, None, true),
            (true, survivor, true),
        ] {
            let mut history = History {
                bootstraps_itself: true,
                bootstraps_by_majority,
                has_lost_volume: true,
                ..History::default()
            };
            let [first, other] = [(); 2].map(|()| add_cluster(&mut history, None));
            history.clusters.get_mut(&other).unwrap().beside = beside;
            assert_eq!(history.begin(first, second(1)), Ok(()));
            assert_eq!(history.begin(other, second(2)).is_ok(), is_excused);
        }
    }

    /// A survivor has committed entry 5, and its log ends at entry 9 of term 3.
    #[derive(Clone, Copy)]
    struct Refusal {
        /// The index at which the refused command runs.
        index: u64,
        /// The term of the leader that the old cluster has from second 2 on.
        term: u64,
        /// The commit index of that leader.
        commit: u64,
        refused_at: u64,
        /// The recoveries before the command runs. The second one keeps all entries up to 12.
        recoveries: usize,
    }

    fn may_run(refusal: Refusal) -> bool {
        let mut history = History::default();
        let old = add_cluster(&mut history, None);
        history.note_leader(old, Term(refusal.term), Index(refusal.commit), second(2));
        let recovered = recover(&mut history, Some(old), 5, 9);
        let recovered_again = recover(&mut history, Some(recovered), 12, 12);
        let applied = Applied {
            at: Place::alone(Index(refusal.index)),
            command: 7,
        };
        let refused_at = second(refusal.refused_at);
        history.refuse(applied.command, refused_at).unwrap();
        let id = [old, recovered, recovered_again][refusal.recoveries];
        history.see(id, applied, second(4)).is_ok()
    }

    #[test]
    fn a_refused_write_may_run_only_if_a_recovery_commits_a_replaced_entry() {
        for recoveries in 0..=2 {
            let revived = Refusal {
                index: 6,
                term: 4,
                commit: 6,
                refused_at: 3,
                recoveries,
            };
            assert_eq!(may_run(revived), recoveries > 0);
            assert_eq!(
                may_run(Refusal {
                    index: 9,
                    ..revived
                }),
                recoveries > 0
            );
            let anomalies = [
                (
                    "the old cluster has committed it",
                    Refusal {
                        index: 5,
                        ..revived
                    },
                ),
                (
                    "it follows the first recovery",
                    Refusal {
                        index: 10,
                        ..revived
                    },
                ),
                ("there is no newer leader", Refusal { term: 3, ..revived }),
                (
                    "that leader has committed nothing new",
                    Refusal {
                        commit: 5,
                        ..revived
                    },
                ),
                (
                    "it was refused before that leader",
                    Refusal {
                        refused_at: 1,
                        ..revived
                    },
                ),
            ];
            for (cause, refusal) in anomalies {
                assert!(!may_run(refusal), "{cause}, with {recoveries} recoveries");
            }
        }
    }
}
