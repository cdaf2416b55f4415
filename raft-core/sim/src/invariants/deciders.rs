//! Checks that a quorum stores a committed entry.
//!
//! A test cannot observe which membership committed an entry. Some node must have had this
//! membership, and it is not older than the one in effect at the entry (thesis §4.1: a leader uses
//! the newest membership in its log).

use std::collections::VecDeque;
use std::rc::Rc;

use quorate_clocks::NodeId;
use quorate_raft_core::{Entry, Index, Membership, Position, Raft};
use quorate_sim::World;

use super::Step;
use crate::by_node::ByNode;
use crate::cluster::Cluster;
use crate::disk::Disk;
use crate::label::names;

/// The number of entries to check again after a crash.
const RECENT: usize = 20;

/// All memberships that nodes have had.
#[derive(Clone, Default)]
pub(crate) struct Roster {
    /// Each with the index of its entry.
    memberships: Vec<(Index, Rc<Membership>)>,
    last: ByNode<Option<LastMembership>>,
    calls: u64,
}

/// The membership that a node was last seen with.
#[derive(Clone)]
struct LastMembership {
    index: Index,
    own: Membership,
    /// The copy in `Roster::memberships`.
    shared: Rc<Membership>,
}

impl Roster {
    /// Records the current memberships. After a call of the test all nodes are checked, because the
    /// call may have changed and committed a membership.
    pub(super) fn learn(&mut self, world: &World<Cluster>, touched: Option<(NodeId, &Raft)>) {
        let calls = world.stats().calls;
        if core::mem::replace(&mut self.calls, calls) != calls {
            for (id, raft) in world.machines() {
                self.learn_of(id, raft);
            }
        } else if let Some((id, raft)) = touched {
            self.learn_of(id, raft);
        }
    }

    fn learn_of(&mut self, id: NodeId, raft: &Raft) {
        let index = raft.membership_index();
        let membership = raft.membership();
        // An unchanged membership is the same value, so the comparison is fast.
        let is_known =
            |last: &LastMembership| last.index == index && last.own.is_identical(membership);
        if !self.last.of(id).as_ref().is_some_and(is_known) {
            let shared = self.shared(index, membership);
            *self.last.of(id) = Some(LastMembership {
                index,
                own: membership.clone(),
                shared,
            });
        }
    }

    /// The shared copy of a membership. Adds it if it is new.
    fn shared(&mut self, index: Index, membership: &Membership) -> Rc<Membership> {
        let mut all = self.memberships.iter();
        let known = all.find(|(at, known)| *at == index && known.is_identical(membership));
        if let Some((_, known)) = known {
            return Rc::clone(known);
        }
        let membership = Rc::new(membership.clone());
        self.memberships.push((index, Rc::clone(&membership)));
        membership
    }

    /// The memberships that may have committed the entry at an index.
    fn deciding(&self, world: &World<Cluster>, index: Index) -> Vec<Rc<Membership>> {
        let mut deciding: Vec<Rc<Membership>> = Vec::new();
        let mut add = |membership: &Rc<Membership>| {
            if !deciding.iter().any(|known| Rc::ptr_eq(known, membership)) {
                deciding.push(Rc::clone(membership));
            }
        };
        for (id, raft) in world.machines().filter(|(_, raft)| raft.commit() >= index) {
            if raft.membership_index() <= index {
                let last = self.last.get(id).and_then(Option::as_ref);
                last.into_iter().for_each(|last| add(&last.shared));
            } else if let Some(membership) = raft.membership_at(index) {
                add(&Rc::new(membership.clone()));
            }
        }
        // Compacted logs no longer name the members at this index.
        let indices = self.memberships.iter().map(|(at, _)| *at);
        let newest = indices.filter(|at| *at <= index).max().unwrap_or_default();
        let since = self.memberships.iter().filter(|(at, _)| *at >= newest);
        since.for_each(|(_, membership)| add(membership));
        deciding
    }
}

/// The last committed entries, each with the memberships that may have committed it.
#[derive(Clone, Default)]
pub(super) struct Decided {
    recent: VecDeque<(Position, Vec<Rc<Membership>>)>,
    restarts: u64,
}

impl Decided {
    /// Checks a committed entry, and remembers it for the next crashes. `said` says in an error why
    /// it must be durable.
    pub(super) fn check(
        &mut self,
        step: &Step<'_>,
        position: Position,
        said: impl Fn() -> String,
    ) -> Result<(), String> {
        let deciding = step.roster.deciding(step.world, position.index);
        is_durable(step.world, position, &said, &deciding)?;
        if self.recent.len() == RECENT {
            self.recent.pop_front();
        }
        self.recent.push_back((position, deciding));
        Ok(())
    }

    /// Checks the last entries again if a node has restarted.
    pub(super) fn check_restarts(
        &mut self,
        step: &Step<'_>,
        said: impl Fn() -> String,
    ) -> Result<(), String> {
        let stats = step.world.stats();
        if self.restarts == stats.restarts {
            return Ok(());
        }
        self.restarts = stats.restarts;
        // A removed node takes its disk with it. Then a quorum of a later membership must store the
        // entry.
        let has_replaced =
            stats.leaves > 0 || step.world.process().identities.is_some() && stats.wiped_disks > 0;
        let since = if has_replaced {
            step.roster.memberships.as_slice()
        } else {
            &[]
        };
        self.recent.iter().try_for_each(|(position, deciding)| {
            let since = since.iter().map(|(_, membership)| membership);
            is_durable(step.world, *position, &said, deciding.iter().chain(since))
        })
    }
}

/// Whether the seated disk of a member stores an entry. A lost disk counts until an operator
/// replaces the node: nobody may decide without the other holders until then.
fn holds(world: &World<Cluster>, members: &Membership, id: NodeId, position: Position) -> bool {
    let cluster = world.process();
    let has_it = |disk: &Disk| disk.holds(position);
    match members.contact(id).and_then(|contact| contact.disk) {
        Some(seat) => {
            let lost = cluster
                .identities
                .as_ref()
                .and_then(|it| it.lost_disk(seat));
            lost.or_else(|| world.disk(id)).is_some_and(has_it)
        }
        None => cluster.lost_disks(id).chain(world.disk(id)).any(has_it),
    }
}

/// The nodes that store an entry, in the log or in a snapshot.
pub(super) fn holders(
    world: &World<Cluster>,
    position: Position,
) -> impl Iterator<Item = (NodeId, Option<&Entry>)> {
    let disks = world.ids().filter_map(|id| Some((id, world.disk(id)?)));
    disks
        .filter(move |(_, disk)| disk.holds(position))
        .map(move |(id, disk)| (id, disk.entry(position.index)))
}

fn is_durable<'a>(
    world: &World<Cluster>,
    position: Position,
    said: &impl Fn() -> String,
    deciding: impl IntoIterator<Item = &'a Rc<Membership>>,
) -> Result<(), String> {
    let mut deciding = deciding.into_iter();
    if deciding.any(|members| members.is_quorum(|id| holds(world, members, id, position))) {
        return Ok(());
    }
    let holders: Vec<NodeId> = holders(world, position).map(|(id, _)| id).collect();
    let stored = if holders.is_empty() {
        "is on no disk".to_owned()
    } else {
        format!(
            "is stored only on {}, which is not a quorum",
            names(&holders)
        )
    };
    Err(format!("entry {position} {}, but {stored}", said()))
}
