//! Runs a state machine alone, in several ways.

use quorate_raft_core::{Entry, Index, Payload, Position, Term};
use quorate_raft_node::{Batch, Replicated};
use quorate_sim::{Draws, Knob};

use super::instance::{Machine, apply};
use super::state::{State, cannot_write};
use super::{Specification, Step, Trial};
use crate::simulation::catch_panic;

const SCRIPT: Knob = Knob::named("script");

/// Inputs for one instance.
pub(super) struct Script<'a, S: Replicated, M: Specification> {
    pub(super) trial: &'a Trial<S, M>,
    pub(super) steps: Vec<Step<M::Input>>,
    /// The steps that end a batch, unless each step is a batch.
    ends: Vec<bool>,
    /// Snapshots are taken before this step.
    cut: usize,
}

/// The answers of an instance.
pub(super) struct Played<O> {
    pub(super) outputs: Vec<O>,
    /// The last state, or why the instance did not reach it.
    pub(super) end: Result<State, String>,
}

/// How an instance comes to its answers.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Way {
    /// One command after the other.
    Plain,
    Batches,
    /// Another instance goes on from a snapshot.
    Restored,
    /// Another instance goes on from a frozen view that was written after further commands.
    Frozen,
    /// The instance goes back to a snapshot after further commands.
    Back,
    /// The instance goes on after a crash, if it is on disk.
    Crashed,
}

impl<'a, S: Replicated, M: Specification> Script<'a, S, M> {
    /// The first `len` inputs of a seed.
    pub(super) fn new(trial: &'a Trial<S, M>, seed: u64, len: u64) -> Self {
        let draws = Draws::new(seed);
        let steps: Vec<_> = (0..len).map(|step| trial.step(draws, step)).collect();
        let ends = |(step, number): (&Step<M::Input>, u64)| {
            step.command.is_none() || draws.below(SCRIPT, 0, 0, number, 3) == 0
        };
        Self {
            trial,
            ends: steps.iter().zip(0..).map(ends).collect(),
            steps,
            cut: draws.below(SCRIPT, 1, 0, 0, len) as usize,
        }
    }

    pub(super) fn all(&self) -> Vec<usize> {
        (0..self.steps.len()).collect()
    }

    /// The place of the cut in a list of steps.
    pub(super) fn cut_of(&self, steps: &[usize]) -> usize {
        steps.partition_point(|step| *step < self.cut)
    }

    /// The answers of a new instance to all steps, one after the other.
    pub(super) fn play_all(&self) -> Played<M::Output> {
        self.play(Way::Plain, &self.all())
    }

    /// The answers of a new instance to these steps.
    pub(super) fn play(&self, way: Way, steps: &[usize]) -> Played<M::Output> {
        let mut outputs = Vec::new();
        let end = catch_panic(|| self.play_to_end(way, steps, &mut outputs)).unwrap_or_else(Err);
        Played { outputs, end }
    }

    fn play_to_end(
        &self,
        way: Way,
        steps: &[usize],
        outputs: &mut Vec<M::Output>,
    ) -> Result<State, String> {
        let (before, mut after) = steps.split_at(self.cut_of(steps));
        let mut machine = (self.trial.create)()?;
        self.apply(&mut machine, way, before, outputs)?;
        match way {
            Way::Plain | Way::Batches => {}
            Way::Restored | Way::Frozen | Way::Back => {
                let mut view = machine.freeze()?;
                if way != Way::Frozen {
                    view = view.into_bytes().map_err(cannot_write)?.into();
                }
                if way != Way::Restored {
                    self.apply(&mut machine, way, after, &mut Vec::new())?;
                }
                let snapshot = view.into_bytes().map_err(cannot_write)?;
                if way != Way::Back {
                    machine = (self.trial.create)()?;
                }
                machine.restore(last(before), &snapshot)?;
            }
            Way::Crashed => {
                machine.sync()?;
                self.apply(&mut machine, way, after, outputs)?;
                let is_power_cut = self.cut.is_multiple_of(2);
                let mut left = steps.len();
                if let Some((reopened, applied)) = machine.crash(is_power_cut)? {
                    machine = reopened;
                    left = steps.partition_point(|step| position(*step) <= applied);
                }
                outputs.truncate(left);
                after = &steps[left..];
            }
        }
        self.apply(&mut machine, way, after, outputs)?;
        State::of(&mut machine, last(steps))
    }

    /// Divides steps into batches. A read ends a batch.
    pub(super) fn batches<'b>(&self, steps: &'b [usize]) -> impl Iterator<Item = &'b [usize]> {
        steps.chunk_by(|step, _| !self.ends[*step])
    }

    /// Adds the answers to `outputs`.
    pub(super) fn apply(
        &self,
        machine: &mut Machine,
        way: Way,
        steps: &[usize],
        outputs: &mut Vec<M::Output>,
    ) -> Result<(), String> {
        // A read ends a batch. Its entry is empty, as the log has such entries, too.
        for batch in steps.chunk_by(|step, _| way == Way::Batches && !self.ends[*step]) {
            let entry = |step: &usize| Entry {
                position: position(*step),
                payload: match &self.steps[*step].command {
                    Some(command) => Payload::Command(command.clone()),
                    None => Payload::Empty,
                },
            };
            let entries: Vec<Entry> = batch.iter().map(entry).collect();
            let mut responses = apply(machine, Batch::new(&entries))?.into_iter();
            for step in batch {
                let Step { input, command } = &self.steps[*step];
                let answer = match command {
                    Some(_) => responses.next().map(|it| self.trial.output_of(it, input)),
                    None => Some(self.trial.read_in(machine, input)),
                };
                outputs.extend(answer);
            }
        }
        Ok(())
    }
}

const fn position(step: usize) -> Position {
    Position {
        term: Term(1),
        index: Index(step as u64 + 1),
    }
}

/// The position of the last step.
fn last(steps: &[usize]) -> Position {
    steps.last().map_or(Position::ZERO, |step| position(*step))
}
