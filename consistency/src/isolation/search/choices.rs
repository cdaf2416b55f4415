//! The assumed orders of versions, and the conflicts that were learned from them.
//!
//! This is the bookkeeping of a SAT solver: clauses with two watched literals (Moskewicz et al.,
//! 2001), and learning at the first unique implication point (Marques-Silva and Sakallah, 1999). A
//! clause is kept as a *conflict*: assumptions that cannot all hold.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;

use crate::isolation::graph::Step;
use crate::isolation::ids::{Pair, id};

id! {
    /// Two versions whose order is open.
    Choice
}
id! {
    /// One of the two orders of a [`Choice`].
    Assumption
}
id! {
    /// The number of a [`Conflict`].
    ConflictId
}

impl Assumption {
    pub(super) const fn opposite(self) -> Self {
        Self(self.0 ^ 1)
    }

    const fn choice(self) -> Choice {
        Choice(self.0 / 2)
    }
}

/// Assumptions that cannot all hold.
pub(super) struct Conflict {
    /// The first two are watched.
    pub(super) assumptions: Vec<Assumption>,
    /// The cycle that they make. Empty if this conflict was learned.
    pub(super) cycle: Vec<Step>,
    /// The conflicts that this one was learned from.
    parents: Vec<ConflictId>,
}

#[derive(Clone, Copy)]
struct Made {
    assumption: Assumption,
    /// The number of guesses up to this one.
    level: usize,
    /// The conflict that excludes the opposite. `None` for a guess.
    reason: Option<ConflictId>,
}

#[derive(Default)]
pub(super) struct Choices {
    by_pair: BTreeMap<Pair, Assumption>,
    /// For each assumption, its pair, and the conflicts that watch it.
    pairs: Vec<Pair>,
    watchers: Vec<Vec<ConflictId>>,
    /// For each choice, how it is made now.
    made: Vec<Option<Made>>,
    conflicts: Vec<Conflict>,
    /// The assumptions that hold, in the order in which they were made, and the places of the
    /// guesses among them.
    pub(super) trail: Vec<Assumption>,
    guesses: Vec<usize>,
    /// About how much memory all this takes.
    pub(super) bytes: u64,
    /// The work since the caller last reset this counter.
    pub(super) steps: u64,
}

impl Choices {
    pub(super) fn pair(&self, assumption: Assumption) -> Pair {
        self.pairs[assumption]
    }

    pub(super) fn is_assumed(&self, pair: Pair) -> bool {
        self.assumption(pair)
            .is_some_and(|one| self.made[one.choice()].is_some_and(|made| made.assumption == one))
    }

    pub(super) fn guess(&mut self, pair: Pair) {
        let assumption = self.assumption(pair).unwrap_or_else(|| {
            let new = Assumption(self.pairs.len() as u32);
            self.by_pair.insert(pair, new);
            self.pairs.extend([pair, pair.reversed()]);
            self.watchers.extend([Vec::new(), Vec::new()]);
            self.made.push(None);
            self.bytes += 256;
            new
        });
        self.guesses.push(self.trail.len());
        self.make(assumption, None);
    }

    /// Notes that the assumptions behind the steps of a cycle cannot all hold.
    pub(super) fn add_cycle(&mut self, cycle: Vec<Step>) -> ConflictId {
        let assumed = cycle
            .iter()
            .filter_map(|step| self.assumption(step.pair()?));
        let mut assumptions: Vec<_> = assumed.collect();
        assumptions.sort_unstable();
        assumptions.dedup();
        self.add(assumptions, cycle, Vec::new())
    }

    /// Makes the assumptions that follow from a new one, or returns a conflict whose assumptions
    /// all hold.
    pub(super) fn propagate(&mut self, new: Assumption) -> Result<(), ConflictId> {
        let mut at = 0;
        while let Some(&id) = self.watchers[new].get(at) {
            self.steps += 2;
            let made = &self.made;
            let holds =
                |one: Assumption| made[one.choice()].is_some_and(|made| made.assumption == one);
            let assumptions = &mut self.conflicts[id].assumptions;
            if assumptions[0] == new {
                assumptions.swap(0, 1);
            }
            let other = assumptions[0];
            // In this order: the conflict is already avoided; another assumption that does not hold
            // can be watched; all assumptions hold; or only `other` is open, so its opposite is
            // forced.
            if holds(other.opposite()) {
                at += 1;
            } else if let Some(free) = (2..assumptions.len()).find(|at| !holds(assumptions[*at])) {
                assumptions.swap(1, free);
                self.watchers[assumptions[1]].push(id);
                self.watchers[new].swap_remove(at);
            } else if holds(other) {
                return Err(id);
            } else {
                self.make(other.opposite(), Some(id));
                at += 1;
            }
        }
        Ok(())
    }

    /// Learns from a conflict whose assumptions all hold. Returns the learned conflict, and the
    /// length to which the caller must shorten the trail before it calls [`avoid`](Self::avoid).
    /// Returns `None` if the conflict depends on no guess.
    pub(super) fn learn(&mut self, conflict: ConflictId) -> Option<(ConflictId, usize)> {
        let assumptions = &self.conflicts[conflict].assumptions;
        let level = assumptions
            .iter()
            .map(|one| self.level(*one))
            .max()
            .filter(|level| *level > 0)?;
        // Each assumption of the last level is replaced by those that forced it, from the latest
        // one back, until one is left.
        let mut latest = BTreeSet::new();
        let mut earlier = BTreeSet::new();
        let mut parents = vec![conflict];
        let mut place = self.guesses.get(level).copied().unwrap_or(self.trail.len());
        let mut replaced = None;
        let last = loop {
            let assumptions = &self.conflicts[parents[parents.len() - 1]].assumptions;
            self.steps += 4 * assumptions.len() as u64;
            for &one in assumptions
                .iter()
                .filter(|one| Some(one.choice()) != replaced)
            {
                match self.level(one) {
                    0 => false,
                    own if own == level => latest.insert(one),
                    _ => earlier.insert(one),
                };
            }
            place = self.trail[..place]
                .iter()
                .rposition(|one| latest.remove(one))
                .expect("they hold");
            let one = self.trail[place];
            match self.made[one.choice()].and_then(|made| made.reason) {
                Some(reason) if !latest.is_empty() => parents.push(reason),
                _ => break one,
            }
            replaced = Some(one.choice());
        };
        let back_to = earlier
            .iter()
            .map(|one| self.level(*one))
            .max()
            .unwrap_or(0);
        earlier.insert(last);
        let learned = self.add(earlier.into_iter().collect(), Vec::new(), parents);
        Some((learned, self.guesses[back_to]))
    }

    /// Takes back the assumptions after the first `length`.
    pub(super) fn shorten(&mut self, length: usize) {
        for assumption in self.trail.drain(length..) {
            self.made[assumption.choice()] = None;
        }
        let guesses = self.guesses.partition_point(|place| *place < length);
        self.guesses.truncate(guesses);
    }

    /// Assumes the opposite of the one open assumption of a learned conflict.
    pub(super) fn avoid(&mut self, learned: ConflictId) {
        self.make(
            self.conflicts[learned].assumptions[0].opposite(),
            Some(learned),
        );
    }

    /// The cycles behind a conflict that depends on no guess. Each order of the versions has one of
    /// them.
    pub(super) fn cycles_behind(&self, conflict: ConflictId) -> Vec<&Conflict> {
        let mut found = BTreeSet::new();
        let mut next = vec![conflict];
        while let Some(id) = next.pop() {
            if !found.insert(id) {
                continue;
            }
            let conflict = &self.conflicts[id];
            next.extend(&conflict.parents);
            // Learning leaves out the assumptions that hold without any guess, so their reasons are
            // no parents.
            next.extend(conflict.assumptions.iter().filter_map(|one| {
                let made = self.made[one.choice()]?;
                made.reason
                    .filter(|_| made.level == 0 && made.assumption == *one)
            }));
        }
        let conflicts = found.into_iter().map(|id| &self.conflicts[id]);
        conflicts
            .filter(|conflict| !conflict.cycle.is_empty())
            .collect()
    }

    fn assumption(&self, pair: Pair) -> Option<Assumption> {
        let reversed = || self.by_pair.get(&pair.reversed()).map(|one| one.opposite());
        self.by_pair.get(&pair).copied().or_else(reversed)
    }

    /// Stores a conflict. It watches its two latest assumptions, because they are taken back first.
    fn add(
        &mut self,
        mut assumptions: Vec<Assumption>,
        cycle: Vec<Step>,
        parents: Vec<ConflictId>,
    ) -> ConflictId {
        let id = ConflictId(self.conflicts.len() as u32);
        assumptions.sort_by_key(|one| core::cmp::Reverse(self.level(*one)));
        if let [first, second, ..] = assumptions[..] {
            self.watchers[first].push(id);
            self.watchers[second].push(id);
        }
        self.bytes +=
            (192 + 8 * (assumptions.len() + parents.len()) + 2 * size_of_val(&cycle[..])) as u64;
        self.conflicts.push(Conflict {
            assumptions,
            cycle,
            parents,
        });
        id
    }

    fn make(&mut self, assumption: Assumption, reason: Option<ConflictId>) {
        debug_assert!(self.made[assumption.choice()].is_none());
        let level = self.guesses.len();
        self.made[assumption.choice()] = Some(Made {
            assumption,
            level,
            reason,
        });
        self.trail.push(assumption);
    }

    fn level(&self, assumption: Assumption) -> usize {
        self.made[assumption.choice()].map_or(0, |made| made.level)
    }
}
