//! One incarnation of a process, as its program and its driver see it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fmt, io, mem};

use quorate_clocks::{Instant, NodeId, SplitMix64, SystemClock, WallTime};
use quorate_raft_log::files::{Fate, FileSystem, Operation, Simulated};
use quorate_raft_node::env::{Env, Limits, Schedule, Stop, Task, Timer};
use quorate_sim::{Fault, Faults, Life};

use super::file_faults::FileFaults;
use super::lock;
use super::processor::{Owner, Processor};
use super::shared::{Request, Shared};
use super::threads::Threads;

/// The wall clock time at the origin of a node's clock.
const EPOCH: WallTime = WallTime::from_millis(1_800_000_000_000);

/// After this many polls without a wait, a process counts as stuck in a loop.
const MAX_POLLS: u32 = 300_000;

/// One incarnation of a process on a simulated computer. Clones are the same.
#[derive(Clone)]
pub struct Computer(Arc<Inner>);

struct Inner {
    life: Life,
    shared: Shared,
    processor: Arc<Processor>,
    disk: Simulated,
    files: Arc<dyn FileSystem>,
    limits: Limits,
    /// Unlike the monotonic clock, it can go back.
    wall: Mutex<WallTime>,
    /// The time that the running worker has asked to wait. It delays the worker's next step.
    wait: Mutex<Duration>,
    has_failed_io: Arc<AtomicBool>,
    was_full: AtomicBool,
}

impl Computer {
    pub(super) fn new(life: Life, disk: Simulated, limits: Limits, shared: Shared) -> Self {
        let mut seeds = SplitMix64::new(life.seed);
        let has_failed_io = Arc::<AtomicBool>::default();
        let failed = Arc::clone(&has_failed_io);
        let mut file_faults =
            FileFaults::new(life.id, seeds.next_u64(), Arc::clone(&shared), failed);
        Self(Arc::new(Inner {
            life,
            shared,
            processor: Arc::new(Processor::new(seeds.next_u64())),
            files: disk.start(move |operation, path| file_faults.judge(operation, path)),
            disk,
            limits,
            wall: Mutex::new(EPOCH),
            wait: Mutex::default(),
            has_failed_io,
            was_full: AtomicBool::new(false),
        }))
    }

    /// The id of this computer.
    pub fn id(&self) -> NodeId {
        self.0.life.id
    }

    /// This start of the process.
    pub fn life(&self) -> Life {
        self.0.life
    }

    /// The world of a driver.
    pub fn env(&self) -> Arc<dyn Env> {
        Arc::new(self.clone())
    }

    /// The disk, to look at it or to damage it without a file operation.
    pub fn disk(&self) -> &Simulated {
        &self.0.disk
    }

    /// Starts a task of the program. It runs until the process dies.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.processor.spawn(Owner::Program, Box::pin(task));
    }

    /// Waits for some time, by this computer's clock.
    pub async fn sleep(&self, span: Duration) {
        <dyn Env>::sleep(self, span).await;
    }

    /// Waits for a future for some time. `None` if it was dropped.
    pub async fn timeout<F: Future>(&self, span: Duration, future: F) -> Option<F::Output> {
        <dyn Env>::timeout(self, span, future).await.ok()
    }

    /// A random number below `end`.
    pub fn below(&self, end: u64) -> u64 {
        self.0.processor.below(end)
    }

    /// True in `ppm` of a million calls.
    pub fn chance(&self, ppm: u32) -> bool {
        ppm > 0 && self.below(1_000_000) < ppm.into()
    }

    /// A random time from zero to `most`.
    pub fn up_to(&self, most: Duration) -> Duration {
        self.0.processor.up_to(most)
    }

    /// The true time, for checks.
    pub fn true_now(&self) -> Instant {
        lock(&self.0.shared).now
    }

    /// The faults of the plan, or none after they have ended.
    pub fn faults(&self) -> Faults {
        lock(&self.0.shared).plan.faults
    }

    pub(super) fn ailment(&self, pool: &str) -> Option<super::Ailment> {
        let ailment = *lock(&self.0.shared).ailments.get(&self.id())?;
        ailment.filter(|ailment| pool.contains(ailment.pools))
    }

    /// Whether the faults have ended.
    pub fn is_calm(&self) -> bool {
        lock(&self.0.shared).is_calm
    }

    /// Whether clients and operators may begin something: before the faults end, and within
    /// [`Plan::operations`](crate::Plan). Here a turn is a millisecond.
    pub fn may_act(&self) -> bool {
        let shared = lock(&self.0.shared);
        let (first, last) = shared.plan.operations;
        !shared.is_calm && (first..=last).contains(&(shared.now.as_nanos() / 1_000_000))
    }

    /// Whether a file operation of this incarnation was made to fail.
    pub fn has_failed_io(&self) -> bool {
        self.0.has_failed_io.load(Ordering::Relaxed)
    }

    /// Whether the disk had little room at some time in this incarnation.
    pub fn was_full(&self) -> bool {
        self.0.was_full.load(Ordering::Relaxed)
    }

    /// Whether the process has died. Then it only finishes its current step, and nothing that it
    /// sees counts.
    pub fn is_dead(&self) -> bool {
        self.0.disk.is_dead()
    }

    /// Fails the run, unless the process is dead. `what` begins with the kind of the violation and
    /// a colon.
    pub fn fail(&self, what: impl Into<String>) {
        if !self.is_dead() {
            lock(&self.0.shared).fail(what.into());
        }
    }

    /// Counts a rare path for the [`Report`](super::Report).
    pub fn count(&self, path: &'static str) {
        lock(&self.0.shared).count(path);
    }

    /// Adds words to the ladder and the trace, if they are recorded.
    pub fn note(&self, words: impl FnOnce() -> String) {
        lock(&self.0.shared).note(self.id(), words);
    }

    /// Drops the tasks of the drivers, as the end of a runtime does. Their threads and the tasks of
    /// the program go on.
    pub fn drop_runtime(&self) {
        self.0.processor.drop_tasks_of(Owner::Driver);
    }

    /// Ends the process after this poll. It is started again.
    pub fn exit(&self) {
        if !self.is_dead() {
            self.0.disk.kill();
            self.request(Request::Restart(self.id()));
        }
    }

    /// Leaves only this many bytes free on the disk for a while, if the plan has full disks.
    pub fn fill_disk(&self, free_bytes: u64) {
        if self.faults().has(Fault::FullDisks) {
            self.request(Request::Fill(self.id(), free_bytes));
        }
    }

    /// Lets the next file operation of this kind die or fail, if the plan has crashes or failing
    /// syncs then.
    pub fn doom(&self, operation: Operation, fate: Fate) {
        lock(&self.0.shared)
            .doomed
            .insert((self.id(), operation), fate);
    }

    /// Starts a new computer with an empty disk. Does nothing if the id was used before.
    pub fn add(&self, id: NodeId) {
        self.request(Request::Add(id));
    }

    /// Removes a computer for good.
    pub fn retire(&self, id: NodeId) {
        self.request(Request::Retire(id));
    }

    pub(super) fn request(&self, request: Request) {
        lock(&self.0.shared).requests.push(request);
    }

    pub(super) fn processor(&self) -> &Processor {
        &self.0.processor
    }

    pub(super) fn mark_full(&self) {
        self.0.was_full.store(true, Ordering::Relaxed);
    }

    pub(super) fn take_wait(&self) -> Duration {
        mem::take(&mut lock(&self.0.wait))
    }

    /// Sets the time of the node's clock. The monotonic clock of a process begins with its
    /// incarnation.
    pub(super) fn advance(&self, now: Instant) {
        *lock(&self.0.wall) = EPOCH.saturating_add(now.since(Instant::ORIGIN));
        let alive = now.since(self.0.life.now);
        self.0.processor.advance(Instant::ORIGIN + alive);
    }

    /// Runs all tasks that are ready, unless the process dies.
    pub(super) fn run(&self) {
        for _ in 0..MAX_POLLS {
            if self.is_dead() || !self.0.processor.run_one() {
                return;
            }
        }
        self.fail(format!("spins: a task of {} never waits", self.id()));
        self.exit();
    }

    /// When to [run](Self::run) next, by the node's clock.
    pub(super) fn due(&self) -> Option<Instant> {
        let due = self.0.processor.due().filter(|_| !self.is_dead())?;
        Some(self.0.life.now.saturating_add(due.since(Instant::ORIGIN)))
    }

    /// Kills the process first, so that no destructor saves anything.
    pub(super) fn halt(&self) {
        self.0.disk.kill();
        self.0.processor.halt();
    }
}

impl Env for Computer {
    fn now(&self) -> Instant {
        self.0.processor.now()
    }

    fn wall(&self) -> WallTime {
        *lock(&self.0.wall)
    }

    fn clock(&self) -> SystemClock {
        SystemClock::new()
    }

    fn timer(&self) -> Box<dyn Timer> {
        self.0.processor.timer()
    }

    fn spawn(&self, task: Task) {
        self.0.processor.spawn(Owner::Driver, task);
    }

    fn pool(&self, name: String, threads: usize) -> io::Result<Arc<dyn Schedule>> {
        Ok(Arc::new(Threads::start(self, &name, threads)))
    }

    /// Returns at once, and delays the next step of the worker.
    fn wait(&self, until: Instant, _: &Stop) {
        let mut wait = lock(&self.0.wait);
        *wait = until.since(self.now()).max(*wait);
    }

    fn files(&self) -> &Arc<dyn FileSystem> {
        &self.0.files
    }

    fn limits(&self) -> &Limits {
        &self.0.limits
    }
}

impl fmt::Debug for Computer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Computer").field(&self.0.life).finish()
    }
}

/// Small limits that differ between seeds, so that a state of some hundred bytes travels as files.
pub(super) fn drawn_limits(random: &mut SplitMix64) -> Limits {
    let mut pick = |choices: [usize; 3]| choices[random.below(3) as usize];
    let mut limits = Limits::REAL;
    limits.max_here_bytes = pick([100, 1_000, 1 << 20]);
    limits.purge_step_bytes = pick([100, 1_000, 8 << 20]) as u64;
    limits.reserved_bytes = pick([0, 500, 5_000]) as u64;
    limits.sync_step_bytes = pick([512, 4 << 10, 64 << 10]) as u64;
    limits.max_writes = pick([1, 2, 32]);
    limits.writes_in_a_row = limits.max_writes as u8 - 1;
    limits.max_batches = pick([1, 2, 8]);
    limits.max_queued = pick([1, 4, 1_024]);
    limits.turns_at_once = pick([1, 2, 256]);
    limits.many_callers = limits.turns_at_once.min(5) as u32;
    limits.near = Duration::from_micros(limits.sync_step_bytes * 2);
    limits
}
