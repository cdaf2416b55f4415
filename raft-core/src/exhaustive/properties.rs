//! The invariants (Raft, figure 3), and the history that they need.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_clocks::NodeId;

use super::member::{Member, Noticed};
use crate::{Index, Role, Term};

/// The parts of a member state that the invariants need.
#[derive(Clone, Debug)]
pub(super) struct Summary {
    role: Role,
    term: Term,
    commit: usize,
    /// The term of each entry, starting with the first. `None` for entries that only the snapshot
    /// has.
    log: Vec<Option<Term>>,
    durable: Vec<Option<Term>>,
}

impl Summary {
    pub(super) fn new(member: &Member) -> Self {
        let raft = &member.raft;
        let start = raft.log.start().index;
        let last = raft.log.last().index;
        let log = (1..=last.0).map(Index);
        let terms = log.map(|index| raft.log.term_at(index).filter(|_| index > start));
        let disk = &member.disk;
        let durable = (1..).map(Index);
        let durable = durable.map_while(|index| {
            if index <= disk.start().index {
                Some(None)
            } else {
                disk.term_at(index).map(Some)
            }
        });
        Self {
            role: raft.role(),
            term: raft.term(),
            commit: raft.commit().0 as usize,
            log: terms.collect(),
            durable: durable.collect(),
        }
    }

    pub(super) const fn role(&self) -> Role {
        self.role
    }

    pub(super) const fn term(&self) -> Term {
        self.term
    }

    pub(super) const fn commit(&self) -> usize {
        self.commit
    }
}

/// The parts of the past that the invariants need.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct History {
    /// The leader of each term.
    leaders: Vec<Option<NodeId>>,
    /// The term of each committed entry, and the term in which it was committed.
    committed: Vec<(Term, Term)>,
    /// The last entry that any application knows to be committed.
    told: Index,
    /// Unanswered reads, and the entry up to which each must read.
    reads: Vec<(NodeId, u64, Index)>,
}

impl History {
    /// Adds one step of one member. Fails if the step violates an invariant.
    pub(super) fn after(
        &self,
        id: NodeId,
        now: &Summary,
        noticed: &Noticed,
        has_crashed: bool,
    ) -> Result<Self, String> {
        let mut next = self.clone();
        if now.role == Role::Leader {
            let term = now.term.0 as usize;
            next.leaders.resize(next.leaders.len().max(term + 1), None);
            let led = next.leaders[term].replace(id);
            if let Some(other) = led.filter(|led| *led != id) {
                return Err(format!(
                    "election safety: {other} and {id} led in {}",
                    now.term
                ));
            }
        }
        for index in next.committed.len()..now.commit {
            let Some(Some(term)) = now.log.get(index) else {
                return Err(format!("{id} commits {index}, which it does not hold"));
            };
            next.committed.push((*term, now.term));
        }
        if has_crashed {
            next.reads.retain(|read| read.0 != id);
        }
        // The read must show everything that was acknowledged before.
        if let Some(ticket) = noticed.asked {
            next.reads.push((id, ticket.0, self.told));
        }
        for (ticket, index) in &noticed.answered {
            let asked = next
                .reads
                .iter()
                .position(|read| (read.0, read.1) == (id, ticket.0));
            let Some(at) = asked else {
                return Err(format!("{id} answers {ticket:?}, which nobody asked for"));
            };
            let (_, _, wanted) = next.reads.remove(at);
            if index.is_some_and(|index| index < wanted) {
                return Err(format!(
                    "reads: {id} shows {index:?} to one who may know of {wanted}"
                ));
            }
        }
        next.told = next.told.max(noticed.told);
        Ok(next)
    }

    /// Exchanges the ids of the members.
    pub(super) fn renamed(&self, name: impl Fn(NodeId) -> NodeId) -> Self {
        let mut renamed = self.clone();
        renamed
            .leaders
            .iter_mut()
            .flatten()
            .for_each(|id| *id = name(*id));
        renamed
            .reads
            .iter_mut()
            .for_each(|read| read.0 = name(read.0));
        renamed
    }

    pub(super) fn terms_led(&self) -> usize {
        self.leaders.iter().flatten().count()
    }

    pub(super) const fn committed(&self) -> usize {
        self.committed.len()
    }

    /// Checks the invariants that concern several members.
    pub(super) fn check(&self, members: &[&Summary]) -> Result<(), String> {
        for (at, one) in members.iter().enumerate() {
            self.check_one(one)
                .map_err(|what| format!("{what}: n{} of {members:?}", at + 1))?;
            for other in members.iter().skip(at + 1) {
                if !match_each_other(&one.log, &other.log) {
                    return Err(format!("log matching: {:?} and {:?}", one.log, other.log));
                }
            }
        }
        for (at, (term, _)) in self.committed.iter().enumerate() {
            let holds = |member: &&&Summary| match member.durable.get(at) {
                Some(held) => held.is_none_or(|held| held == *term),
                None => false,
            };
            let holders = members.iter().filter(holds).count();
            if holders * 2 <= members.len() {
                let index = at + 1;
                return Err(format!(
                    "durability: {index}/{term} is committed and on {holders} disks: {members:?}"
                ));
            }
        }
        Ok(())
    }

    fn check_one(&self, member: &Summary) -> Result<(), &'static str> {
        let holds = |at: usize, term: Term| match member.log.get(at) {
            Some(held) => held.is_none_or(|held| held == term),
            None => false,
        };
        for (at, &(term, committed_in)) in self.committed.iter().enumerate() {
            if at < member.commit && !holds(at, term) {
                return Err("state machine safety: another entry is committed");
            }
            let must_hold = member.role == Role::Leader && member.term > committed_in;
            if must_hold && !holds(at, term) {
                return Err("leader completeness: a leader lacks a committed entry");
            }
        }
        Ok(())
    }
}

/// Log matching: if two logs have an entry of the same term at an index, all entries before it are
/// equal (§5.3).
fn match_each_other(one: &[Option<Term>], other: &[Option<Term>]) -> bool {
    let pairs = one.iter().zip(other);
    let known: Vec<bool> = pairs
        .filter_map(|(one, other)| Some((*one)? == (*other)?))
        .collect();
    let same = known.iter().rposition(|same| *same).unwrap_or(0);
    known.iter().take(same).all(|same| *same)
}
