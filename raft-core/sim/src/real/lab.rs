//! Runs a program on several computers.

use std::collections::BTreeMap;
use std::mem;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_clocks::{Incarnation, Instant, NodeId, SplitMix64};
use quorate_raft_log::files::{Operation, Simulated};
use quorate_sim::{Codec, Failure, Fault, Faults, Ladder, Life, Span, World};
use quorate_transport::Machine;

use super::computer::drawn_limits;
use super::shared::{LabState, Request, Shared};
use super::wiring::Wiring;
use super::{Computer, Program, Report, lock};
use crate::simulation::{catch_panic, moments};
use crate::{Outcome, Plan};

/// The faults of a world that would erase disks or replace nodes behind the back of the program.
pub(super) const LEFT_OUT: [Fault; 4] = [
    Fault::Amnesia,
    Fault::Churn,
    Fault::LyingSyncs,
    Fault::MisdirectedWrites,
];

const ROOMY_BYTES: u64 = 1 << 40;
const MAX_MESSAGE_BYTES: usize = 1 << 30;

/// How often [`Lab::wait_for`] checks its condition.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// The computers of one run. The initial members have the ids from 1 to [`Plan::nodes`].
pub struct Lab<P: Program> {
    world: World<Wiring<P>>,
    outside: Computer,
    pub(super) shared: Shared,
    plan: Plan,
    pub(super) random: SplitMix64,
    /// By time and number.
    chores: BTreeMap<(Instant, u64), Chore>,
    chores_planned: u64,
    /// The disk that has little room.
    full: Option<NodeId>,
}

enum Chore {
    Restart(NodeId),
    FillDisk,
    FreeDisk,
}

impl<P: Program> Lab<P> {
    /// Starts the initial members. The faults begin at once.
    pub fn new(seed: u64, plan: &Plan, program: P) -> Self {
        let mut random = SplitMix64::new(seed);
        let shared = Arc::new(Mutex::new(LabState::new(*plan)));
        let mut limits = drawn_limits(&mut random);
        program.fit(&mut limits);
        let wiring = Wiring {
            program,
            shared: Arc::clone(&shared),
            limits,
            disks: BTreeMap::new(),
            codec: Codec::new(MAX_MESSAGE_BYTES),
        };
        let faults = LEFT_OUT.into_iter().fold(plan.faults, Faults::without);
        let life = Life {
            id: NodeId(0),
            incarnation: Incarnation(1),
            seed: !seed,
            now: Instant::ORIGIN,
            variant: 0,
        };
        let mut lab = Self {
            outside: Computer::new(life, Simulated::new(0), wiring.limits, Arc::clone(&shared)),
            world: World::new(wiring, seed, faults, (1..=plan.nodes).map(NodeId)),
            shared,
            plan: *plan,
            random,
            chores: BTreeMap::new(),
            chores_planned: 0,
            full: None,
        };
        if let Some(schedule) = faults.full_disk {
            lab.plan_chore(schedule.every, Chore::FillDisk);
        }
        lab
    }

    /// Runs a script, and turns a panic into a failure.
    pub fn run(
        &mut self,
        script: impl FnOnce(&mut Self) -> Result<(), Failure>,
    ) -> Result<Report, Failure> {
        // After a panic, the world is only used for its trace.
        let ran = catch_panic(|| script(self)).unwrap_or_else(|what| Err(self.failure(what)));
        ran.map_err(|failure| Failure {
            faults: Box::new(self.plan.faults),
            ..failure
        })?;
        let shared = lock(&self.shared);
        let outcome = Outcome {
            stats: *self.world.stats(),
            trace_hash: self.world.trace_hash() ^ shared.hash,
            ..Outcome::default()
        };
        let paths = shared.paths.clone();
        Ok(Report { outcome, paths })
    }

    /// Lets time pass. Fails at the first violation.
    pub fn pass(&mut self, span: Duration) -> Result<(), Failure> {
        self.pass_while(span, &|| true)
    }

    /// Like [`pass`](Self::pass), but returns after the first step that makes `goes_on` false.
    pub(crate) fn pass_while(
        &mut self,
        span: Duration,
        goes_on: &dyn Fn() -> bool,
    ) -> Result<(), Failure> {
        let end = self.world.now() + span;
        while goes_on() {
            let chore_at = self.chores.first_key_value().map(|((at, _), _)| *at);
            let due = [chore_at, self.outside.due()].into_iter().flatten();
            let until = due.fold(end, Instant::min).max(self.world.now());
            let step_at = self.world.next_at().filter(|at| *at <= until);
            let now = step_at.unwrap_or(until);
            lock(&self.shared).now = now;
            if step_at.is_some() {
                self.world.run_one()?;
            } else {
                self.world.run_until(until, |_| Ok(()))?;
                match self
                    .chores
                    .first_entry()
                    .filter(|first| first.key().0 <= now)
                {
                    Some(first) => {
                        let chore = first.remove();
                        self.do_chore(chore);
                    }
                    None if now < end => {}
                    None => return Ok(()),
                }
            }
            self.attend()?;
            self.run_woken();
            self.attend()?;
        }
        Ok(())
    }

    /// Lets `spawn` start tasks on a computer, and runs them. Returns `false` if the computer is
    /// off or paused.
    pub(crate) fn call(&mut self, id: NodeId, spawn: impl FnOnce()) -> Result<bool, Failure> {
        let called = self.world.call(id, |running, now| {
            spawn();
            running.handle_timeout(now);
        });
        self.attend()?;
        Ok(called.is_some())
    }

    /// The true time.
    pub(crate) fn now(&self) -> Instant {
        self.world.now()
    }

    /// Adds words to the ladder, if it is recorded.
    pub(crate) fn note(&mut self, words: String) {
        self.world.note(|| words);
    }

    /// Lets time pass until `is_done` succeeds. Fails with its last words after [`Plan::liveness`].
    pub fn wait_for(
        &mut self,
        mut is_done: impl FnMut(&mut Self) -> Result<(), String>,
    ) -> Result<(), Failure> {
        let end = self.world.now() + self.plan.liveness;
        loop {
            match is_done(self) {
                Ok(()) => return Ok(()),
                Err(what) if self.world.now() >= end => return Err(self.failure(what)),
                Err(_) => self.pass(LOOK_EVERY)?,
            }
        }
    }

    /// Ends all faults, and starts all computers.
    pub fn calm(&mut self) {
        self.chores.clear();
        self.free_disk();
        let mut shared = lock(&self.shared);
        shared.is_calm = true;
        shared.plan.faults = Faults::NONE;
        drop(shared);
        self.world.calm();
    }

    /// Cuts the power of a computer. After [`calm`](Self::calm), it stays off until
    /// [`switch_on`](Self::switch_on).
    pub fn switch_off(&mut self, id: NodeId) {
        self.stop(id).inspect(|disk| disk.lose_power());
    }

    /// Like [`switch_off`](Self::switch_off), but the unsynced changes reach the disk.
    pub fn kill(&mut self, id: NodeId) {
        self.stop(id).inspect(|disk| disk.write_back());
    }

    fn stop(&mut self, id: NodeId) -> Option<&Simulated> {
        self.world.crash(id);
        let is_its = |chore: &Chore| matches!(chore, Chore::Restart(of) if *of == id);
        self.chores.retain(|_, chore| !is_its(chore));
        self.disk(id)
    }

    /// Lets the process die in its next operation of this kind on a path with this word, also after
    /// [`calm`](Self::calm). Each trap waits until the one before it has sprung.
    pub fn set_trap(&mut self, id: NodeId, operation: Operation, word: &'static str) {
        let mut shared = lock(&self.shared);
        shared
            .traps
            .entry(id)
            .or_default()
            .push_back((operation, word));
    }

    /// Starts a computer that is off.
    pub fn switch_on(&mut self, id: NodeId) {
        self.world.restart(id);
    }

    /// All computers, on or off, except retired ones.
    pub fn ids(&self) -> Vec<NodeId> {
        self.world.ids().collect()
    }

    /// A computer for clients, with the id 0. It has the true time and never dies. Its tasks can
    /// spawn and wake tasks of other computers.
    pub fn outside(&self) -> Computer {
        self.outside.clone()
    }

    /// The disk of a computer.
    pub fn disk(&self, id: NodeId) -> Option<&Simulated> {
        self.world.process().disks.get(&id)
    }

    /// The program of all computers.
    pub fn program(&mut self) -> &mut P {
        &mut self.world.process_mut().program
    }

    /// A failure at the current step. `what` begins with its kind and a colon.
    pub fn failure(&self, what: impl Into<String>) -> Failure {
        self.world.failure(what)
    }

    /// Records enough events from now on for a [`ladder`](Self::ladder) of this many rows.
    pub fn record_ladder(&mut self, rows: usize) {
        lock(&self.shared).notes = Some(Vec::new());
        self.world.record_ladder(moments(rows));
    }

    /// The last events as a diagram.
    pub fn ladder(&self, rows: usize) -> Ladder {
        // To the world, each step of a worker is a timeout.
        self.world.ladder().without_idle_timeouts().last(rows)
    }

    /// Records all messages, file operations and notes from now on, for [`trace`](Self::trace).
    pub fn record_trace(&mut self) {
        lock(&self.shared).lines = Some(Vec::new());
    }

    /// Takes the recorded events, one per line.
    pub fn trace(&mut self) -> Vec<String> {
        lock(&self.shared).lines.take().unwrap_or_default()
    }

    /// Runs the tasks of the `outside` computer, and the tasks that another computer has woken. The
    /// world does not schedule these.
    fn run_woken(&mut self) {
        self.outside.advance(self.world.now());
        self.outside.run();
        let machines = self.world.machines();
        let woken = machines.filter(|(_, running)| running.computer().processor().has_ready());
        for id in woken.map(|(id, _)| id).collect::<Vec<_>>() {
            self.world.call(id, Machine::handle_timeout);
        }
    }

    /// Handles the requests, notes and failure that the last step left in the shared state.
    fn attend(&mut self) -> Result<(), Failure> {
        let mut shared = lock(&self.shared);
        let requests = mem::take(&mut shared.requests);
        let failure = shared.failure.take();
        let notes = shared.notes.as_mut().map(mem::take);
        drop(shared);
        for note in notes.into_iter().flatten() {
            self.world.note(|| note);
        }
        if let Some(what) = failure {
            return Err(self.failure(what));
        }
        for request in requests {
            match request {
                Request::Restart(id) => {
                    self.world.crash(id);
                    let most = if self.random.below(4) == 0 { 2_000 } else { 50 };
                    self.plan_chore(Span::millis(1, most), Chore::Restart(id));
                }
                // If the whole machine has died, nothing refuses a connection.
                Request::Stopped(id) if self.random.below(2) == 0 => {
                    for (_, running) in self.world.machines().filter(|(other, _)| *other != id) {
                        running.network().report_stopped(id);
                    }
                }
                Request::Stopped(_) => {}
                Request::Fill(id, free_bytes) => self.fill_disk(id, free_bytes),
                Request::Add(id) => self.world.join(id),
                Request::Retire(id) => self.world.leave(id),
            }
        }
        if let Some(running) = self.full.and_then(|id| self.world.machine(id)) {
            running.computer().mark_full();
        }
        Ok(())
    }

    fn plan_chore(&mut self, after: Span, chore: Chore) {
        let width = after.max.saturating_sub(after.min).as_micros() as u64;
        let after = after.min + Duration::from_micros(self.random.below(width + 1));
        self.chores_planned += 1;
        let place = (self.world.now() + after, self.chores_planned);
        self.chores.insert(place, chore);
    }

    fn do_chore(&mut self, chore: Chore) {
        match (chore, self.plan.faults.full_disk) {
            (Chore::Restart(id), _) => self.world.restart(id),
            (Chore::FillDisk, Some(schedule)) => {
                let ids = self.ids();
                let most = 1 << self.random.below(15);
                if let Some(id) = ids.get(self.random.below(ids.len() as u64) as usize) {
                    let free_bytes = self.random.below(most);
                    self.fill_disk(*id, free_bytes);
                }
                self.plan_chore(schedule.lasts, Chore::FreeDisk);
            }
            (Chore::FreeDisk, Some(schedule)) => {
                self.free_disk();
                self.plan_chore(schedule.every, Chore::FillDisk);
            }
            (Chore::FillDisk | Chore::FreeDisk, None) => {}
        }
    }

    fn fill_disk(&mut self, id: NodeId, free_bytes: u64) {
        self.free_disk();
        self.full = Some(id);
        if let Some(disk) = self.disk(id) {
            disk.set_capacity(disk.used_bytes() + free_bytes);
            lock(&self.shared).count("a disk is full");
        }
    }

    fn free_disk(&mut self) {
        if let Some(disk) = self.full.take().and_then(|id| self.disk(id)) {
            disk.set_capacity(ROOMY_BYTES);
        }
    }
}

/// Breaks a reference cycle: the tasks of a computer hold the computer.
impl<P: Program> Drop for Lab<P> {
    fn drop(&mut self) {
        self.outside.halt();
    }
}

impl<P: Program> std::fmt::Debug for Lab<P> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lab")
            .field("plan", &self.plan)
            .finish_non_exhaustive()
    }
}
