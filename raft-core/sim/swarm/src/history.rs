//! The checks of all answers to clients, across all clusters of a run.
//!
//! A command is *seen* once a write or a read has returned it. Each later read of that cluster must
//! have it, at the same index. A new cluster needs a call of the operator as its [`Origin`], and
//! inherits the commands which that call has promised to keep. Older clusters should be silent.

use std::collections::{BTreeMap, BTreeSet};

use quorate_clocks::Instant;
use quorate_raft::{ClusterId, Index, NodeId, Status};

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
    },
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
    seen: BTreeMap<u64, (Index, Instant)>,
}

#[derive(Default)]
pub(crate) struct History {
    /// Each with the machine that got the call.
    origins: Vec<(Origin, Option<NodeId>)>,
    used_origins: BTreeSet<usize>,
    clusters: BTreeMap<ClusterId, Cluster>,
    not_done: BTreeSet<u64>,
    pub(crate) bootstraps_itself: bool,
    /// The limits that have excused an answer.
    pub(crate) limits: BTreeSet<Limit>,
    /// A limit after which a cluster promises nothing.
    pub(crate) void_by: Option<Limit>,
}

impl History {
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
        let was_recovered = raft.membership.was_recovered();
        let calls = self.origins.iter().enumerate();
        let fitting =
            calls.filter(|(_, (it, _))| matches!(it, Origin::Recovery { .. }) == was_recovered);
        let origin = fitting.max_by_key(|(place, (_, at))| {
            let is_own = at.is_some_and(|at| machines.contains(&at));
            (is_own && !self.used_origins.contains(place), *place)
        });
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
            Some(Origin::Recovery { of, kept }) => {
                Vec::from_iter(self.seen(*of).into_iter().filter(|it| it.index <= *kept))
            }
        }
    }

    pub(crate) fn refuse(&mut self, command: u64) -> Result<(), String> {
        self.not_done.insert(command);
        if self
            .clusters
            .values()
            .any(|it| it.seen.contains_key(&command))
        {
            return Err(format!("refused but done: command {command}"));
        }
        Ok(())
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
        let mut earlier = self.clusters[&id]
            .seen
            .iter()
            .filter(|(_, (_, at))| *at < call.began);
        if let Some((other, (index, _))) = earlier.find(|(_, (index, _))| *index >= applied.index) {
            return Err(format!(
                "lost write: {applied:?} follows command {other} at {index}"
            ));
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
        for (&command, &(index, at)) in &self.clusters[&id].seen {
            let is_due = at < call.began || index <= last;
            if is_due
                && listing
                    .commands
                    .binary_search(&Applied { index, command })
                    .is_err()
            {
                return Err(format!(
                    "lost write: a read of m{} in cluster {id} lacks command {command} at {index}",
                    by.machine.0
                ));
            }
        }
        Ok(())
    }

    fn see(&mut self, id: ClusterId, applied: Applied, now: Instant) -> Result<(), String> {
        let Applied { index, command } = applied;
        if self.not_done.contains(&command) {
            return Err(format!("refused but done: command {command}"));
        }
        let seen = &mut self.clusters.entry(id).or_default().seen;
        let (first, _) = *seen.entry(command).or_insert((index, now));
        if first != index {
            return Err(format!(
                "runs twice: command {command} at {first} and {index}"
            ));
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
        let origin = self.clusters[&id]
            .origin
            .filter(|at| self.used_origins.insert(*at));
        match origin.map(|at| &self.origins[at].0) {
            None if self.bootstraps_itself => {
                if !is_first {
                    self.void_by.get_or_insert(Limit::AutomaticBootstrap);
                }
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
