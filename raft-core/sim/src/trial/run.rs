//! A run of a cluster with clients and faults.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_consistency::{Budget, History, Linearizability, Verdict, check};
use quorate_raft_core::Index;
use quorate_raft_node::Replicated;
use quorate_sim::{Draws, Failure, Knob, Ladder};

use super::board::{self, Installed, News};
use super::clients::Clients;
use super::cluster::Cluster;
use super::members::own_fault;
use super::state::{State, has_same_bytes};
use super::{Specification, Trial};
use crate::simulation::catch_panic;
use crate::{Outcome, Plan};

const CLIENT: Knob = Knob::named("client");

/// The longest time between two requests, in milliseconds.
const MAX_WAIT: u64 = 40;
/// The number of requests of each client after the faults end.
const LAST_REQUESTS: u64 = 3;

pub(super) struct Run<'a, S: Replicated, M: Specification> {
    trial: &'a Trial<S, M>,
    cluster: Cluster,
    clients: Clients<M::Input, M::Output>,
    /// The state at each compared index, as the first member had it there.
    states: BTreeMap<Index, (NodeId, State)>,
    /// The response at each index, as the first member of an `App` gave it.
    responses: BTreeMap<Index, (NodeId, Bytes)>,
    counts: Outcome,
    draws: Draws,
    plan: Plan,
    is_calm: bool,
    turns: u64,
}

impl<'a, S: Replicated, M: Specification> Run<'a, S, M> {
    /// `snapshot_bytes` is the size of a typical snapshot. A thread can have one run at a time.
    pub(super) fn new(
        trial: &'a Trial<S, M>,
        seed: u64,
        plan: &Plan,
        snapshot_bytes: usize,
    ) -> Self {
        let board = Installed::new(seed, trial);
        Self {
            trial,
            cluster: Cluster::new(seed, plan, board, snapshot_bytes),
            clients: Clients::new(),
            states: BTreeMap::new(),
            responses: BTreeMap::new(),
            counts: Outcome::default(),
            draws: Draws::new(seed),
            plan: *plan,
            is_calm: false,
            turns: 0,
        }
    }

    /// Runs until the end, and judges what clients saw.
    pub(super) fn run(&mut self) -> Result<Outcome, Failure> {
        self.guard(|run| {
            while run.turn(Instant::MAX)? {}
            run.counts.add(&run.cluster.finish()?);
            run.take_news()?;
            run.judge()
        })?;
        Ok(self.counts)
    }

    /// Runs through this time, and returns the last events.
    pub(super) fn draw(&mut self, through: Instant, rows: usize) -> Ladder {
        let until = through + Duration::from_nanos(1);
        self.cluster.lab.record_ladder(rows);
        self.clients.notes = Some(Vec::new());
        // It fails as before.
        let _ = self.guard(|run| {
            while run.turn(until)? {}
            Ok(())
        });
        self.cluster.lab.ladder(rows)
    }

    /// Turns a panic into a failure. Afterwards the cluster is only used for what happened before.
    fn guard(&mut self, act: impl FnOnce(&mut Self) -> Result<(), Failure>) -> Result<(), Failure> {
        catch_panic(|| act(self)).unwrap_or_else(|what| Err(self.cluster.lab.failure(what)))
    }

    /// Lets some time pass, then a client acts. Returns `false` at the end of the run, or at the
    /// time `until`.
    fn turn(&mut self, until: Instant) -> Result<bool, Failure> {
        self.turns += 1;
        // Half of the requests follow another one at once.
        let wait = self.draws.below(CLIENT, 0, 0, self.turns, 2 * MAX_WAIT);
        let wait = Duration::from_millis(wait.saturating_sub(MAX_WAIT));
        let now = until.min(self.cluster.lab.now() + wait);
        self.pass(now)?;
        if now >= until {
            return Ok(false);
        }
        if !self.is_calm {
            let (first, last) = self.plan.operations;
            if (first..=last).contains(&self.turns) {
                self.act()?;
            }
            if now >= Instant::ORIGIN + self.plan.safety {
                self.is_calm = true;
                self.cluster.calm()?;
                self.clients.limit(LAST_REQUESTS);
            }
            return Ok(true);
        }
        self.act()?;
        if board::with(|board| !board.upgrading.is_empty()) {
            // The last requests must meet the new version.
            self.clients.limit(LAST_REQUESTS);
        }
        let safety = self.plan.safety;
        let liveness = self.plan.liveness;
        if now >= Instant::ORIGIN + safety + liveness {
            let what = format!(
                "{liveness:?} after all faults ended, clients still wait for answers, or a member \
                 is behind."
            );
            return Err(self.cluster.lab.failure(own_fault(&what)));
        }
        Ok(!(self.clients.are_done() && self.cluster.has_caught_up()))
    }

    /// Runs the cluster up to this time.
    fn pass(&mut self, until: Instant) -> Result<(), Failure> {
        loop {
            let passed = self.cluster.pass(until);
            self.take_news()?;
            passed?;
            if self.cluster.lab.now() >= until {
                return Ok(());
            }
        }
    }

    /// Handles what the last step of the cluster has brought.
    fn take_news(&mut self) -> Result<(), Failure> {
        self.take_notes();
        while let Some(news) = board::with(|board| board.news.pop_front()) {
            self.take(news)
                .map_err(|what| self.cluster.lab.failure(what))?;
            self.take_notes();
        }
        Ok(())
    }

    fn take(&mut self, news: News) -> Result<(), String> {
        let trial = self.trial;
        let now = self.cluster.lab.now();
        match news {
            News::Applied(request, response) => {
                let output = trial.output_of(response, &self.history().operations[request].input);
                self.counts.acknowledged += u64::from(self.clients.answer(request, output, now));
            }
            News::Readable(request, id) => {
                let input = &self.history().operations[request].input;
                let output = board::with(|board| trial.read_in(&board.replica(id).machine, input));
                self.counts.reads += u64::from(self.clients.answer(request, output, now));
            }
            News::Read(request) => {
                let output = board::with(|board| board.outputs.remove(&request));
                if let Some(Ok(output)) = output.map(|output| output.downcast()) {
                    self.counts.reads += u64::from(self.clients.answer(request, *output, now));
                }
            }
            News::Responded(id, index, response) => {
                let first = || (id, response.clone());
                let (first, expected) = self.responses.entry(index).or_insert_with(first);
                if !has_same_bytes(&response, expected) {
                    return Err(format!(
                        "members: {first} and {id} gave different responses to command {index}, \
                         although the commands were the same. Look for clocks, random numbers, \
                         and data that a restart loses.\n  {first}: {expected:?}\n  {id}: \
                         {response:?}"
                    ));
                }
            }
            News::Refused(request) => self.clients.refused(request),
            News::TooNew(request) => self.clients.give_up(request),
            News::Reached(id, state) => self.compare(id, &state)?,
            News::Failed(what) => return Err(what),
        }
        Ok(())
    }

    fn take_notes(&mut self) {
        let notes = self.clients.notes.as_mut();
        for note in notes.map(core::mem::take).unwrap_or_default() {
            self.cluster.lab.note(note);
        }
    }

    fn compare(&mut self, id: NodeId, state: &State) -> Result<(), String> {
        let index = state.position.index;
        let first = || (id, state.clone());
        let (first, expected) = self.states.entry(index).or_insert_with(first);
        if !state.differs(expected, self.trial) {
            return Ok(());
        }
        Err(format!(
            "members: {first} and {id} have different states after entry {index}, although the \
             commands were the same. Look for clocks, random numbers, and the order of a \
             `HashMap`.\n  {first}: {}\n  {id}: {}",
            expected.beside(state),
            state.beside(expected),
        ))
    }

    /// A client sends its request, if it has one.
    fn act(&mut self) -> Result<(), Failure> {
        let draw = |number| self.trial.step(self.draws, number);
        let Some((request, command)) = self.clients.next(self.turns, self.cluster.lab.now(), draw)
        else {
            return Ok(());
        };
        let servers = self.cluster.servers(command.is_some());
        let count = servers.len() as u64;
        let at = self.draws.below(CLIENT, 1, 0, self.turns, count);
        if let Some(id) = servers.get(at as usize)
            && self.cluster.send(*id, request, command)?
        {
            self.clients.accepted(request);
        }
        self.take_news()
    }

    /// What clients saw.
    pub(super) const fn history(&self) -> &History<M::Input, M::Output> {
        &self.clients.history
    }

    /// Whether clients saw only what the model allows.
    pub(super) fn verdict(&self) -> Linearizability<M::Key, M::Output> {
        check(&self.trial.model, self.history(), Budget::default())
    }

    fn judge(&self) -> Result<(), Failure> {
        let history = self.history();
        match self.verdict() {
            Verdict::Holds(_) => Ok(()),
            Verdict::Unknown(reason) => {
                let what = format!("undecided: let `Trial::input` draw more keys. {reason}");
                Err(self.cluster.lab.failure(what))
            }
            Verdict::Violated(violation) => {
                let what = format!("linearizability: {}", violation.explain(history));
                // The last events before the answer that violates linearizability.
                let answers = violation.core.kept.iter();
                let at = answers.map(|kept| history.operations[*kept].ret).max();
                let mut failure = self.cluster.lab.failure(what);
                failure.at = at.map_or(failure.at, Instant::from_nanos);
                Err(failure)
            }
        }
    }
}
