//! Searches for a valid order of one object's operations. The [parent module](super) describes the
//! algorithm and its sources.

use alloc::boxed::Box;
use alloc::vec::Vec;

use quorate_clocks::internal::mix;

use super::beam::{Beam, End};
use super::deepest::Deepest;
use super::fuel::Fuel;
use super::interner::Interner;
use super::joint::Joint;
use super::part::Judge;
use super::partition::{Partition, Remaining, has_bit, set_bit};
use super::transitions::{Cached, Transitions};
use super::visited::Visited;
use crate::{History, Model, Outcome};

/// After this many steps for each operation, a [`Beam`] gets every other step.
const STEPS_BEFORE_BEAM: u64 = 100;
/// The beam is given up if it needs more steps for one configuration.
const MAX_BEAM_STEPS: u64 = 1_000_000;

/// The result of a search. Operations are positions in the history.
pub(super) enum Found {
    Order(Vec<usize>),
    /// There is no valid order. `deepest` is one that placed the most operations.
    None {
        deepest: Vec<usize>,
    },
}

/// Why a search stopped without a result.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Stopped {
    /// Call [`Search::run`] with more fuel to continue.
    OutOfFuel,
    OutOfMemory,
    /// It has reached the steps of [`Search::pausing_at`]. It continues in the next run.
    Paused,
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum Operation {
    Answered(u32),
    Unknown(u32),
}

#[derive(Clone, Copy)]
enum Next {
    /// Place the observations that match the state, starting with this event.
    Settle { event: u32 },
    /// Check whether this configuration was visited before.
    Enter,
    /// Try the answered operation of this event.
    Try { event: u32 },
    /// Try this operation of unknown outcome, if it was called by the time of the first remaining
    /// return.
    TryUnknown { number: u32, first_return: u64 },
    /// Undo the last choice.
    Back,
}

/// A placed operation, with the state to restore when it is taken back.
struct Frame {
    operation: Operation,
    state_before: u32,
    frontier_before: u32,
    end_before: u32,
    /// The operation is an observation, so no other choice can be better.
    is_settled: bool,
    /// For an unknown operation, the first return that remained.
    first_return: u64,
}

enum Step {
    To(u32),
    Refused,
    OutOfFuel,
}

pub(super) struct Search<'a, M: Model> {
    judge: Judge<'a, M>,
    partition: Partition,
    /// For each unknown operation, the previous one with an equal input plus 1, or 0.
    twins: Vec<u32>,
    remaining: Remaining,
    /// A bit for each placed answered operation, and the hash of their set.
    placed: Vec<u64>,
    placed_hash: u64,
    /// All answered operations below this number are placed.
    frontier: u32,
    /// No answered operation from this number on is placed.
    end: u32,
    /// A bit for each placed unknown operation.
    unknown: Vec<u64>,
    stack: Vec<Frame>,
    answered_on_stack: usize,
    states: Interner<M::State>,
    /// The heap memory of all states, in bytes.
    states_own: u64,
    transitions: Transitions,
    /// Set if the operations are on several objects.
    joint: Option<Joint>,
    /// The number of the state in `joint`, or else in `states`.
    state: u32,
    visited: Visited,
    deepest: Deepest<Operation>,
    next: Next,
    /// A buffer for the key of the current configuration, which spares allocations.
    key: Vec<u64>,
    beam: Option<Box<Beam<'a, M>>>,
    /// The steps of earlier runs, and the number of steps after which it is the turn of the beam.
    spent: u64,
    beam_at: u64,
    pause_at: u64,
}

impl<'a, M: Model> Search<'a, M> {
    pub(super) fn new(judge: Judge<'a, M>, partition: Partition) -> Self {
        let Judge { model, history, .. } = judge;
        let has_beam = !judge.is_general && !judge.is_joint;
        let alone = (partition.answered.len() as u64 + 100) * STEPS_BEFORE_BEAM;
        let mut states = Interner::new();
        let initial = model.initial();
        let states_own = model.owned_bytes(&initial) as u64;
        let state = states.number(initial);
        let unknown_words = partition.unknown.len().div_ceil(64);
        let remaining = Remaining::new(&partition);
        let positions = partition.answered.iter().chain(&partition.unknown);
        let keys = positions.map(|&at| model.key(&history.operations[at].input));
        Self {
            joint: judge.is_joint.then(|| Joint::new(keys, state)),
            judge,
            twins: twins(history, &partition),
            next: Next::Settle {
                event: remaining.first(),
            },
            remaining,
            placed: alloc::vec![0; partition.answered.len().div_ceil(64)],
            placed_hash: 0,
            frontier: 0,
            end: 0,
            unknown: alloc::vec![0; unknown_words],
            stack: Vec::new(),
            answered_on_stack: 0,
            states,
            states_own,
            transitions: Transitions::new(),
            state,
            visited: Visited::new(unknown_words),
            deepest: Deepest::new(),
            key: Vec::new(),
            beam: None,
            spent: 0,
            beam_at: if has_beam { alone } else { u64::MAX },
            pause_at: u64::MAX,
            partition,
        }
    }

    /// Stops once, after this many steps.
    pub(super) const fn pausing_at(mut self, steps: u64) -> Self {
        self.pause_at = steps;
        self
    }

    /// Returns the most answered operations that any order has placed.
    pub(super) fn placed(&self) -> usize {
        self.answered_on_stack.max(self.deepest.answered())
    }

    pub(super) const fn spent(&self) -> u64 {
        self.spent
    }

    pub(super) fn bytes(&self) -> u64 {
        let states = self.states.bytes() + self.joint.as_ref().map_or(0, Joint::bytes);
        self.visited.bytes() + states + self.states_own + self.transitions.bytes()
    }

    /// Searches until there is a result, or fuel or memory run out. The whole position is in
    /// `self.next` and `self.stack`, so a later call continues where this one stopped.
    pub(super) fn run(&mut self, fuel: &mut Fuel, memory_bytes: u64) -> Result<Found, Stopped> {
        let given = fuel.left();
        let found = self.descend(fuel, memory_bytes);
        self.spent += given - fuel.left();
        found
    }

    /// Gives the beam one turn. It may use the memory that this search leaves.
    #[inline(never)]
    fn advance_beam(&mut self, fuel: &mut Fuel, free_bytes: u64) -> Option<Vec<usize>> {
        let beam = self.beam.get_or_insert_with(|| {
            let Partition {
                answered,
                unknown,
                previous,
                ..
            } = &self.partition;
            let operations = self.judge.asked(answered, unknown);
            Box::new(Beam::new(
                self.judge.model,
                operations,
                &self.twins,
                previous,
            ))
        });
        // A turn cannot be interrupted, so it is paid afterwards.
        let mut turn = Fuel::new(MAX_BEAM_STEPS);
        let advanced = beam.advance(&mut turn);
        let steps = MAX_BEAM_STEPS - turn.left() + 1;
        self.beam_at += steps + steps.min(fuel.left());
        fuel.spend(steps);
        match advanced {
            Err(End::Order(order)) => return Some(order),
            Ok(()) if !turn.has_run_out() && beam.bytes() <= free_bytes => {}
            _ => (self.beam, self.beam_at) = (None, u64::MAX),
        }
        None
    }

    fn descend(&mut self, fuel: &mut Fuel, memory_bytes: u64) -> Result<Found, Stopped> {
        let given = fuel.left();
        loop {
            // Invariant: `stack` is a valid order of the placed operations, and leads to `state`.
            // `remaining` has the calls and returns of the other answered operations, by time. An
            // operation may come next if its call is before the first remaining return: then no
            // remaining operation precedes it in real time (Wing and Gong, 1993). It must also
            // wait for the operation that a tie orders before it.
            //
            // Each configuration passes `Settle`, `Enter`, `Try`, `TryUnknown` and `Back`, in this
            // order. Placing a choice starts the sequence for the next configuration.
            self.next = match self.next {
                Next::Settle { event } => match self.partition.call_at(event) {
                    Some(number) => self.settle(number, event, fuel)?,
                    None => Next::Enter,
                },
                Next::Enter => {
                    // The unknown operations that are left may never have taken effect.
                    if self.answered_on_stack == self.partition.answered.len() {
                        let order = self.stack.iter().map(|frame| frame.operation);
                        return Ok(Found::Order(self.positions(order)));
                    }
                    if self.bytes() > memory_bytes {
                        return Err(Stopped::OutOfMemory);
                    }
                    if self.spent + (given - fuel.left()) > self.pause_at {
                        self.pause_at = u64::MAX;
                        return Err(Stopped::Paused);
                    }
                    while self.spent + (given - fuel.left()) > self.beam_at && fuel.left() > 0 {
                        if let Some(order) = self.advance_beam(fuel, memory_bytes - self.bytes()) {
                            return Ok(Found::Order(order));
                        }
                    }
                    self.enter(fuel)?
                }
                Next::Try { event } => match self.partition.call_at(event) {
                    Some(number) => self.choose(Operation::Answered(number), 0, fuel)?,
                    // This is the first remaining return, so all answered candidates were tried.
                    // Unknown operations come last. That way configurations with few of them tend
                    // to be visited first, and prune those with more.
                    None => Next::TryUnknown {
                        number: 0,
                        first_return: self.partition.time_of(event),
                    },
                },
                Next::TryUnknown {
                    number,
                    first_return,
                } => match self.partition.unknown_calls.get(number as usize) {
                    Some(&called) if called <= first_return => {
                        self.choose(Operation::Unknown(number), first_return, fuel)?
                    }
                    _ => Next::Back,
                },
                // An empty stack means that every choice has failed.
                Next::Back => match self.take_back() {
                    Some(next) => next,
                    None => {
                        let deepest = core::mem::take(&mut self.deepest.operations);
                        let deepest = self.positions(deepest.into_iter());
                        return Ok(Found::None { deepest });
                    }
                },
            };
        }
    }

    /// Places an answered observation if it matches the state. Then there is no choice to make: an
    /// order that places it later can place it now.
    fn settle(&mut self, number: u32, event: u32, fuel: &mut Fuel) -> Result<Next, Stopped> {
        let before = self.remaining.previous_of(event);
        if has_bit(&self.partition.observations, number) {
            // The operations of a tie are numbered in their order, so one pass can place them all.
            let operation = Operation::Answered(number);
            match self.step(operation, fuel) {
                Step::OutOfFuel => return Err(Stopped::OutOfFuel),
                Step::To(state) if state == self.state => {
                    self.place(operation, state, true, 0);
                    // Start from the event before it, because the next event may have been its own
                    // return.
                    return Ok(Next::Settle {
                        event: self.remaining.next_of(before),
                    });
                }
                _ => {}
            }
        }
        Ok(Next::Settle {
            event: self.remaining.next_of(event),
        })
    }

    /// Continues from the current configuration, unless it was visited with the same unknown
    /// operations or a subset of them. The future depends only on the placed set and the state, not
    /// on the order that led there (Lowe, 2017). So a second visit would fail like the first.
    fn enter(&mut self, fuel: &mut Fuel) -> Result<Next, Stopped> {
        self.write_key();
        let hash = mix(self.placed_hash ^ mix(u64::from(self.state)));
        let mut compared = 0;
        // If the fuel runs out here, the configuration is still recorded correctly.
        let is_new = self
            .visited
            .visit(hash, &self.key, &self.unknown, &mut compared);
        let next = if is_new {
            Next::Try {
                event: self.remaining.first(),
            }
        } else {
            Next::Back
        };
        if fuel.spend(compared) {
            return Ok(next);
        }
        self.next = next;
        Err(Stopped::OutOfFuel)
    }

    fn choose(
        &mut self,
        operation: Operation,
        first_return: u64,
        fuel: &mut Fuel,
    ) -> Result<Next, Stopped> {
        // Unknown operations with equal inputs are interchangeable, and the one called first fits
        // wherever a later one does. So they are placed only in the order of their calls.
        if let Operation::Unknown(number) = operation {
            let twin = self.twins.get(number as usize).copied().unwrap_or(0);
            let waits_for_twin = twin
                .checked_sub(1)
                .is_some_and(|twin| !has_bit(&self.unknown, twin));
            if waits_for_twin || has_bit(&self.unknown, number) {
                return if fuel.spend(1) {
                    Ok(self.after(operation, first_return))
                } else {
                    Err(Stopped::OutOfFuel)
                };
            }
        }
        match self.step(operation, fuel) {
            Step::OutOfFuel => Err(Stopped::OutOfFuel),
            Step::Refused => Ok(self.after(operation, first_return)),
            // An unknown operation that changes nothing now is kept for later, when it may have an
            // effect.
            Step::To(state)
                if state == self.state && matches!(operation, Operation::Unknown(_)) =>
            {
                Ok(self.after(operation, first_return))
            }
            Step::To(state) => {
                self.place(operation, state, false, first_return);
                Ok(Next::Settle {
                    event: self.remaining.first(),
                })
            }
        }
    }

    fn place(&mut self, operation: Operation, state: u32, is_settled: bool, first_return: u64) {
        self.stack.push(Frame {
            operation,
            state_before: self.state,
            frontier_before: self.frontier,
            end_before: self.end,
            is_settled,
            first_return,
        });
        self.state = state;
        match operation {
            Operation::Answered(number) => {
                set_bit(&mut self.placed, number, true);
                self.placed_hash ^= mix(u64::from(number) + 1);
                self.end = self.end.max(number + 1);
                while has_bit(&self.placed, self.frontier) {
                    self.frontier += 1;
                }
                self.remaining.lift(self.partition.ends_of(number));
                self.answered_on_stack += 1;
            }
            Operation::Unknown(number) => set_bit(&mut self.unknown, number, true),
        }
    }

    /// Takes back the last choice and everything after it, and returns the next choice to try.
    fn take_back(&mut self) -> Option<Next> {
        let operations = self.stack.iter().map(|frame| frame.operation);
        self.deepest.note(operations, self.answered_on_stack);
        loop {
            let frame = self.stack.pop()?;
            self.deepest.popped(self.stack.len());
            match frame.operation {
                Operation::Answered(number) => {
                    set_bit(&mut self.placed, number, false);
                    self.placed_hash ^= mix(u64::from(number) + 1);
                    self.remaining.unlift(self.partition.ends_of(number));
                    self.answered_on_stack -= 1;
                }
                Operation::Unknown(number) => set_bit(&mut self.unknown, number, false),
            }
            self.state = frame.state_before;
            self.frontier = frame.frontier_before;
            self.end = frame.end_before;
            // A settled observation was no choice, so it has no alternative to try.
            if !frame.is_settled {
                return Some(self.after(frame.operation, frame.first_return));
            }
        }
    }

    /// The candidate to try after `operation`.
    fn after(&self, operation: Operation, first_return: u64) -> Next {
        match operation {
            Operation::Answered(number) => Next::Try {
                event: self.remaining.next_of(self.partition.ends_of(number).call),
            },
            Operation::Unknown(number) => Next::TryUnknown {
                number: number + 1,
                first_return,
            },
        }
    }

    /// Applies an operation to the current state, unless it must wait for its client's previous
    /// one.
    fn step(&mut self, operation: Operation, fuel: &mut Fuel) -> Step {
        if !fuel.spend(1) {
            return Step::OutOfFuel;
        }
        let number = match operation {
            Operation::Answered(number) => number,
            Operation::Unknown(number) => self.partition.answered.len() as u32 + number,
        };
        if let Some(&Some(previous)) = self.partition.previous.get(number as usize)
            && !has_bit(&self.placed, previous)
        {
            return Step::Refused;
        }
        let joint = self.joint.as_ref();
        let state = joint.map_or(self.state, |joint| joint.state(self.state, number));
        let next = match self.transitions.get(state, number) {
            Cached::Hit(known) => known,
            Cached::Miss => {
                let stepped = self.ask(state, operation, fuel);
                // The model may have stopped early, so its answer must not be cached.
                if fuel.has_run_out() {
                    return Step::OutOfFuel;
                }
                let next = stepped.map(|state| {
                    let owned = self.judge.model.owned_bytes(&state) as u64;
                    let known = self.states.len();
                    let next = self.states.number(state);
                    if self.states.len() > known {
                        self.states_own += owned;
                    }
                    next
                });
                self.transitions.put(state, number, next, self.states.len());
                next
            }
        };
        match (next, &mut self.joint) {
            (None, _) => Step::Refused,
            (Some(next), None) => Step::To(next),
            (Some(next), Some(joint)) => Step::To(joint.after(self.state, number, next)),
        }
    }

    fn ask(&self, state: u32, operation: Operation, fuel: &mut Fuel) -> Option<M::State> {
        let Judge { model, history, .. } = self.judge;
        let asked = history.operations.get(self.position(operation)?)?;
        let output = match (operation, &asked.output) {
            (Operation::Answered(_), Outcome::Ok(output)) => Some(output),
            _ => None,
        };
        let state = self.states.get(state)?;
        model.step_within(state, &asked.input, output, fuel)
    }

    /// Writes the answered operations and the state as a unique key. All bits below the frontier
    /// are set and none from the end on, so the words in between identify the set.
    fn write_key(&mut self) {
        self.key.clear();
        self.key
            .push(u64::from(self.state) << 32 | u64::from(self.frontier));
        if self.end > self.frontier {
            let first = self.frontier as usize / 64;
            let last = self.end as usize / 64;
            let last = last.min(self.placed.len().saturating_sub(1));
            self.key
                .extend_from_slice(self.placed.get(first..=last).unwrap_or(&[]));
        }
    }

    fn position(&self, operation: Operation) -> Option<usize> {
        match operation {
            Operation::Answered(number) => self.partition.answered.get(number as usize),
            Operation::Unknown(number) => self.partition.unknown.get(number as usize),
        }
        .copied()
    }

    fn positions(&self, operations: impl Iterator<Item = Operation>) -> Vec<usize> {
        operations
            .filter_map(|operation| self.position(operation))
            .collect()
    }
}

/// The maximum number of different inputs of unknown outcome that are compared with each other. A
/// missed twin only costs time, and comparing all pairs would cost more.
const GROUPS: usize = 128;

/// For each unknown operation, returns the previous one with an equal input plus 1, or 0.
fn twins<I: PartialEq, O>(history: &History<I, O>, partition: &Partition) -> Vec<u32> {
    let input = |at: usize| Some(&history.operations.get(at)?.input);
    // The last operation of each group of equal inputs.
    let mut groups: Vec<u32> = Vec::new();
    let mut twins = Vec::with_capacity(partition.unknown.len());
    for (number, &at) in partition.unknown.iter().enumerate() {
        let group = groups.iter_mut().find(|last| {
            let twin = partition.unknown.get(**last as usize);
            twin.is_some_and(|&twin| input(twin) == input(at))
        });
        match group {
            Some(last) => {
                // At equal times, a twin that waits for a tie does not fit wherever this one does.
                let twin = *last as usize;
                let previous = partition.previous.get(partition.answered.len() + twin);
                let may_wait = previous.is_some_and(Option::is_some)
                    && partition.unknown_calls[twin] == partition.unknown_calls[number];
                twins.push(if may_wait { 0 } else { *last + 1 });
                *last = number as u32;
            }
            None => {
                twins.push(0);
                if groups.len() < GROUPS {
                    groups.push(number as u32);
                }
            }
        }
    }
    twins
}
