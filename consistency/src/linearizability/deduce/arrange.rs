//! Builds an order of operations whose revisions or tokens already order most of them.
//!
//! The *sequence* has the operations whose order is known. Each is placed as late as possible. The
//! *floating* ones are answered and usually change nothing, so each is placed as soon as it fits.
//! If an operation does not fit in time, *helpers* of unknown outcome are tried at the places
//! before it. This is greedy: a failure proves nothing.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec;
use alloc::vec::Vec;

use super::Timed;
use crate::Fuel;

/// Helpers are tried at this many places before the operation that needs them.
const MAX_BACK: usize = 256;
/// The most helpers that only serve another helper.
const MAX_CHAIN: usize = 4;
const STEPS_PER_OPERATION: u64 = 500;

/// What a model knows about its operations, which are named by their index.
pub(crate) trait Plan {
    type State: Clone + Eq;

    fn step(&self, state: &Self::State, at: usize) -> Option<Self::State>;

    /// The pools that have this operation of unknown outcome. A pool is the hash of its meaning.
    fn pools_of(&self, at: usize) -> Vec<u64>;

    /// The pools whose operations may make this one fit, the most specific one first.
    fn pools_for(&self, state: &Self::State, at: usize) -> Vec<u64>;
}

/// Returns a valid order with all of `sequence` and `floating`, as indexes of `operations`.
pub(crate) fn arrange<P: Plan, A>(
    plan: &P,
    operations: &[Timed<A>],
    initial: P::State,
    sequence: &[usize],
    mut floating: Vec<usize>,
) -> Option<Vec<usize>> {
    floating.sort_by_key(|&at| operations[at].call);
    let mut deadlines = vec![u64::MAX; sequence.len() + 1];
    for (slot, &at) in sequence.iter().enumerate().rev() {
        deadlines[slot] = deadlines[slot + 1].min(operations[at].ret.unwrap_or(u64::MAX));
    }
    let mut arranger = Arranger {
        plan,
        operations,
        sequence,
        floating,
        deadlines,
        helpers: BTreeMap::new(),
        closed: BTreeSet::new(),
        free: BTreeSet::new(),
        fuel: Fuel::new((operations.len() as u64 + 100) * STEPS_PER_OPERATION),
    };
    let unknown = (0..operations.len()).filter(|&at| operations[at].ret.is_none());
    arranger.set_free(&Vec::from_iter(unknown), true);
    arranger.set_free(sequence, false);
    let first = Cursor {
        state: initial,
        slot: 0,
        admitted: 0,
        waiting: Vec::new(),
    };
    arranger.find_helpers(first.clone())?;
    arranger.fuel = Fuel::new(u64::MAX);
    let mut cursor = first;
    let mut order = Vec::with_capacity(operations.len());
    while cursor.slot <= sequence.len() {
        arranger.fill(&mut cursor, &mut |at| order.push(at)).ok()?;
    }
    Some(order)
}

struct Arranger<'a, P, A> {
    plan: &'a P,
    operations: &'a [Timed<A>],
    /// Each has a *slot* with its helpers. One more slot follows the last operation.
    sequence: &'a [usize],
    /// Sorted by call.
    floating: Vec<usize>,
    /// For each slot, the first return in the rest of the sequence.
    deadlines: Vec<u64>,
    helpers: BTreeMap<usize, Vec<usize>>,
    /// The slots whose helpers were withdrawn.
    closed: BTreeSet<usize>,
    /// The unused operations of unknown outcome.
    free: BTreeSet<Helper>,
    fuel: Fuel,
}

/// An operation of unknown outcome in one of its pools. `at` is its index.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
struct Helper {
    pool: u64,
    call: u64,
    at: usize,
}

/// How far an order got: its slot, and how many floating operations it has placed.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
struct Progress {
    slot: usize,
    placed: usize,
}

#[derive(Clone)]
struct Cursor<S> {
    state: S,
    slot: usize,
    /// How many of the floating operations are placed or waiting.
    admitted: usize,
    waiting: Vec<usize>,
}

impl<S> Cursor<S> {
    fn progress(&self) -> Progress {
        Progress {
            slot: self.slot,
            placed: self.admitted - self.waiting.len(),
        }
    }
}

impl<P: Plan, A> Arranger<'_, P, A> {
    fn find_helpers(&mut self, mut cursor: Cursor<P::State>) -> Option<()> {
        // The cursors at the start of the latest slots.
        let mut starts = VecDeque::new();
        while cursor.slot <= self.sequence.len() {
            if starts.len() == MAX_BACK {
                starts.pop_front();
            }
            starts.push_back(cursor.clone());
            if let Err(stuck) = self.fill(&mut cursor, &mut |_| ()) {
                // Help that completes the slot is best. Otherwise the slot may need more of it.
                let goals = [
                    Progress {
                        slot: cursor.slot,
                        placed: usize::MAX,
                    },
                    cursor.progress(),
                ];
                let helped = goals.into_iter().find_map(|goal| {
                    (starts.iter()).rposition(|start| self.help(start, stuck, goal))
                });
                let resume =
                    helped.or_else(|| starts.iter().rposition(|it| self.withdraw(it.slot)));
                starts.truncate(resume.filter(|_| !self.fuel.has_run_out())? + 1);
                cursor = starts.pop_back()?;
            }
        }
        Some(())
    }

    /// Replaces or extends the helpers of one slot, so that the order gets further than `goal`.
    fn help(&mut self, start: &Cursor<P::State>, stuck: usize, goal: Progress) -> bool {
        if self.closed.contains(&start.slot) {
            return false;
        }
        let old = self.helpers.remove(&start.slot).unwrap_or_default();
        self.set_free(&old, true);
        let deadline = self.deadlines[start.slot].min(self.ret(stuck));
        let mut state = start.state.clone();
        for kept in 0..=old.len() {
            for chain in self.chains(&state, stuck, deadline, MAX_CHAIN) {
                let helpers = [&old[..kept], &chain].concat();
                if self.try_helpers(start, &helpers, goal) {
                    self.set_free(&chain, false);
                    return true;
                }
            }
            if let Some(&helper) = old.get(kept) {
                state = self.step(&state, helper).unwrap_or(state);
                self.set_free(&[helper], false);
            }
        }
        self.helpers
            .extend((!old.is_empty()).then_some((start.slot, old)));
        false
    }

    /// Takes the helpers of a slot back for good, if it has any. They may have led to a dead end.
    fn withdraw(&mut self, slot: usize) -> bool {
        let Some(helpers) = self.helpers.remove(&slot) else {
            return false;
        };
        self.set_free(&helpers, true);
        self.closed.insert(slot)
    }

    /// Keeps these helpers in the slot of `start` if the order then gets further than `goal`. The
    /// last one may also stand in the goal's slot, if the others only prepare it.
    fn try_helpers(&mut self, start: &Cursor<P::State>, helpers: &[usize], goal: Progress) -> bool {
        let stuck_slot = goal.slot;
        self.helpers.insert(start.slot, helpers.to_vec());
        if self.gets_past(start.clone(), goal) {
            return true;
        }
        if let [first @ .., last] = helpers
            && !first.is_empty()
            && !self.helpers.contains_key(&stuck_slot)
        {
            self.helpers.insert(start.slot, first.to_vec());
            self.helpers.insert(stuck_slot, vec![*last]);
            if self.gets_past(start.clone(), goal) {
                return true;
            }
            self.helpers.remove(&stuck_slot);
        }
        self.helpers.remove(&start.slot);
        false
    }

    fn gets_past(&mut self, mut cursor: Cursor<P::State>, goal: Progress) -> bool {
        while cursor.slot <= goal.slot && self.fill(&mut cursor, &mut |_| ()).is_ok() {}
        cursor.progress() > goal
    }

    /// Short lists of free helpers that change `state`, and may make `target` fit.
    fn chains(
        &mut self,
        state: &P::State,
        target: usize,
        deadline: u64,
        depth: usize,
    ) -> Vec<Vec<usize>> {
        let mut chains = Vec::new();
        for pool in self.plan.pools_for(state, target) {
            let bound = |call, at| Helper { pool, call, at };
            let mut called = self.free.range(bound(0, 0)..=bound(deadline, usize::MAX));
            let oldest_and_newest = [called.next().copied(), called.next_back().copied()];
            for Helper { at: helper, .. } in oldest_and_newest.into_iter().flatten() {
                if self.step(state, helper).is_some_and(|next| next != *state) {
                    chains.push(vec![helper]);
                } else if depth > 0 && helper != target && !self.fuel.has_run_out() {
                    let before = self.chains(state, helper, deadline, depth - 1);
                    let before = before.into_iter().filter(|chain| !chain.contains(&helper));
                    chains.extend(before.map(|chain| [chain, vec![helper]].concat()));
                }
            }
        }
        chains
    }

    /// Places the helpers and the operation of the cursor's slot. Fails with the operation that
    /// does not fit.
    fn fill(
        &mut self,
        cursor: &mut Cursor<P::State>,
        placed: &mut impl FnMut(usize),
    ) -> Result<(), usize> {
        let helpers = self.helpers.get(&cursor.slot).cloned().unwrap_or_default();
        let own = self.sequence.get(cursor.slot).copied();
        for at in helpers.into_iter().chain(own) {
            let call = self.operations[at].call;
            if call > self.deadlines[cursor.slot] {
                return Err(at);
            }
            self.place_floating(cursor, Some(call), placed)?;
            cursor.state = self.step(&cursor.state, at).ok_or(at)?;
            placed(at);
        }
        if own.is_none() {
            self.place_floating(cursor, None, placed)?;
        }
        cursor.slot += 1;
        Ok(())
    }

    /// Places the floating operations that fit without changing the state. Those that return
    /// before the `next_call` cannot wait, and are placed even if they change it.
    fn place_floating(
        &mut self,
        cursor: &mut Cursor<P::State>,
        next_call: Option<u64>,
        placed: &mut impl FnMut(usize),
    ) -> Result<(), usize> {
        loop {
            let mut stays = |this: &mut Self, at| {
                let fits = this.step(&cursor.state, at).as_ref() == Some(&cursor.state);
                if fits {
                    placed(at);
                }
                !fits
            };
            cursor.waiting.retain(|&at| stays(self, at));
            // An operation can come next if it was called before any unplaced one returned.
            let returns = cursor.waiting.iter().map(|&at| self.ret(at));
            let mut latest_call = returns.fold(self.deadlines[cursor.slot], u64::min);
            while let Some(&at) = self.floating.get(cursor.admitted)
                && self.operations[at].call <= latest_call
            {
                cursor.admitted += 1;
                if stays(self, at) {
                    latest_call = latest_call.min(self.ret(at));
                    cursor.waiting.push(at);
                }
            }
            let due = cursor.waiting.iter().min_by_key(|&&at| self.ret(at));
            let is_overdue = |at: &usize| next_call.is_none_or(|call| self.ret(*at) < call);
            let Some(due) = due.copied().filter(is_overdue) else {
                return Ok(());
            };
            cursor.state = self.step(&cursor.state, due).ok_or(due)?;
            cursor.waiting.retain(|&at| at != due);
            placed(due);
        }
    }

    fn step(&mut self, state: &P::State, at: usize) -> Option<P::State> {
        self.fuel.spend(1).then(|| self.plan.step(state, at))?
    }

    fn set_free(&mut self, helpers: &[usize], is_free: bool) {
        for &at in helpers
            .iter()
            .filter(|&&at| self.operations[at].ret.is_none())
        {
            for pool in self.plan.pools_of(at) {
                let entry = Helper {
                    pool,
                    call: self.operations[at].call,
                    at,
                };
                if is_free {
                    self.free.insert(entry);
                } else {
                    self.free.remove(&entry);
                }
            }
        }
    }

    fn ret(&self, at: usize) -> u64 {
        self.operations[at].ret.unwrap_or(u64::MAX)
    }
}
