//! Tries every order of the steps of two replicas, with crashes, a store that is away for longer
//! than a lease, a lost key and an operator.
//!
//! The decisions are the real ones, and the store is a model. Time passes between the steps of a
//! replica, and during its work. While the store is there, a replica takes a step each second,
//! renews its lease, and reports its success.
//!
//! A short-lived replica is a new process in each second in which it has no work. A search with
//! such replicas also checks liveness: the job goes on if all processes crash at any point.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_test_kit::bound;
use quorate_test_kit::search::{Fingerprint, Model, explore, fingerprint};

use super::Schedule;
use super::decision::{KeyState, Memory, Rules, Sight, Step};
use super::progress::Progress;
use super::takeover::Takeover;
use crate::AttemptToken;
use crate::keys::Overdue;

const LEASE: u8 = 2;
const OUTAGE: u8 = LEASE + 1;
const PERIOD: u8 = 6;
const MAX_FAILURES: u8 = 2;
/// The first slot begins at `PERIOD`.
const END: u8 = 2 * PERIOD;

fn at(second: u8) -> Instant {
    Instant::from_millis(1_000 * u64::from(second))
}

fn number_of(slot: Instant) -> usize {
    slot.since(at(PERIOD)).as_secs() as usize / usize::from(PERIOD)
}

#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
struct World {
    now: u8,
    progress: Progress,
    last_success: Option<Instant>,
    takeover: Takeover,
    /// Only the check of liveness reaches the last two.
    slots: [Slot; 4],
    replicas: [Replica; 2],
    /// When the store is there again after its outage.
    back_at: u8,
    faults: u8,
    failures: u8,
    has_lost_key: bool,
}

#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
struct Slot {
    key: Key,
    /// How often the work was called.
    runs: u32,
    /// The recorded statements that the work had no effect.
    proofs: u32,
}

#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
enum Key {
    #[default]
    Missing,
    /// Without a holder after a crash.
    Held {
        by: Option<usize>,
        claimed_at: u8,
        until: u8,
        in_doubt: bool,
    },
    Failed,
    WithoutEffect,
    Done,
}

#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
struct Replica {
    memory: Memory,
    phase: Phase,
    succeeded: Option<usize>,
    must_report: bool,
    /// Whether it has decided to wait in this second.
    waits: bool,
    /// Whether this process ran at the end of the outage.
    has_met_outage: bool,
}

#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
enum Phase {
    #[default]
    Idle,
    Looked(Progress),
    Decided(Progress, Step),
    Claimed {
        seen: Progress,
        tried: Progress,
        before: Key,
    },
    Working(usize),
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Tick,
    Outage,
    LoseKey,
    Resolve,
    Crash(usize),
    Advance(usize),
    End(usize, Outcome),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Outcome {
    Success,
    Failure,
    NoEffect,
}

struct Search {
    rules: Rules,
    max_faults: u8,
    is_short_lived: [bool; 2],
    reached: BTreeSet<&'static str>,
}

fn ensure(holds: bool, violation: &str) -> Result<(), String> {
    holds.then_some(()).ok_or_else(|| violation.to_owned())
}

impl World {
    const fn is_up(&self) -> bool {
        self.now >= self.back_at
    }

    fn key_state(&self, slot: usize) -> KeyState {
        match self.slots[slot].key {
            Key::Missing => KeyState::Missing,
            Key::Held {
                claimed_at, until, ..
            } => {
                let token = AttemptToken(claimed_at.into());
                let renewed_until = at(until);
                if self.now < until {
                    KeyState::Running(token)
                } else {
                    KeyState::Overdue(Overdue {
                        token,
                        renewed_until,
                    })
                }
            }
            Key::Failed => KeyState::Failed,
            Key::WithoutEffect => KeyState::WithoutEffect,
            Key::Done => KeyState::Done,
        }
    }

    fn replace(&mut self, seen: Progress, new: Progress) -> bool {
        let is_unchanged = self.progress == seen;
        if is_unchanged {
            self.progress = new;
        }
        is_unchanged
    }

    fn tick(&mut self) {
        let is_up = self.is_up();
        for (number, slot) in self.slots.iter_mut().enumerate() {
            if let Key::Held { by, until, .. } = &mut slot.key
                && by.is_some_and(|by| self.replicas[by].phase == Phase::Working(number))
                && is_up
            {
                *until = self.now + LEASE;
            }
        }
        self.now += 1;
        for replica in &mut self.replicas {
            replica.waits = false;
            let lease = Duration::from_secs(LEASE.into());
            // A process that starts in the outage gets errors. For the others, a gap must suffice.
            if !is_up && replica.memory == Memory::default() {
                replica.memory.note_error(lease);
            }
            replica.has_met_outage |= !is_up;
            replica.memory.note_time(at(self.now), lease);
        }
    }

    fn end(&mut self, id: usize, outcome: Outcome) {
        let is_up = self.is_up();
        let replica = &mut self.replicas[id];
        let Phase::Working(slot) = std::mem::take(&mut replica.phase) else {
            unreachable!("only work ends");
        };
        if outcome == Outcome::Success {
            let start = at(PERIOD * (slot as u8 + 1));
            replica.memory.note_success(start, is_up);
            replica.succeeded = Some(slot);
            replica.must_report = !is_up;
        } else {
            self.failures += 1;
        }
        if is_up {
            self.report(id, slot, outcome);
        }
    }

    fn exit(&mut self, id: usize) {
        self.replicas[id] = Replica::default();
        for slot in &mut self.slots {
            if let Key::Held { by, .. } = &mut slot.key {
                by.take_if(|by| *by == id);
            }
        }
    }

    /// Whether a process may replace the overdue attempt of a slot.
    ///
    /// A process cannot know of an outage before its start. It may ignore one only if the holder is
    /// dead, and was seen overdue before that outage.
    fn has_waited(&self, id: usize, slot: usize) -> bool {
        let is_dead = matches!(self.slots[slot].key, Key::Held { by: None, .. });
        let was_overdue = (self.takeover.grace).is_some_and(|it| it.since < at(self.back_at));
        self.now >= self.back_at + LEASE
            || is_dead && was_overdue && !self.replicas[id].has_met_outage
    }

    /// A success also replaces a key that is lost or was resolved.
    fn report(&mut self, replica: usize, slot: usize, outcome: Outcome) {
        let slot = &mut self.slots[slot];
        slot.key = match (slot.key, outcome) {
            (Key::Held { by, .. }, _) if by != Some(replica) => return,
            (Key::Failed | Key::Done, _) => return,
            (_, Outcome::Success) => Key::Done,
            (Key::Held { in_doubt, .. }, Outcome::NoEffect) if !in_doubt => {
                slot.proofs += 1;
                Key::WithoutEffect
            }
            (Key::Missing | Key::WithoutEffect, Outcome::NoEffect) => return,
            _ => Key::Failed,
        };
    }
}

impl Search {
    /// All processes crash. Each of the next two slots gets one process, which exits as soon as it
    /// would wait. Both slots must run, unless `max_delay` forbids the first.
    fn check_liveness(&mut self, mut world: World) -> Result<(), String> {
        world.exit(1);
        for second in [END + PERIOD, END + 2 * PERIOD] {
            world.exit(0);
            world.now = second;
            for steps in 0.. {
                ensure(steps < 100, "a process never comes to rest")?;
                match world.replicas[0].phase {
                    _ if world.replicas[0].waits => break,
                    Phase::Working(_) => world.end(0, Outcome::Success),
                    _ => world.replicas[0].phase = self.advance(&mut world, 0)?,
                }
            }
        }
        let [.., first, second] = world.slots;
        ensure(second.runs == 1, "short-lived processes do not go on")?;
        let may_skip = self.rules.schedule.max_delay.is_some();
        ensure(first.runs == 1 || may_skip, "the wait has lost a slot")
    }

    fn advance(&mut self, world: &mut World, id: usize) -> Result<Phase, String> {
        Ok(match world.replicas[id].phase {
            Phase::Idle => Phase::Looked(world.progress),
            Phase::Looked(progress) => {
                let sight = Sight {
                    now: at(world.now),
                    shares_wait: true,
                    age: Duration::ZERO,
                    progress,
                    own_slot: progress.slot,
                    since: Instant::ORIGIN,
                    last_success: world.last_success,
                };
                let key = (sight.needs_key()).then(|| world.key_state(number_of(progress.slot)));
                let memory = &mut world.replicas[id].memory;
                let mut takeover = &Takeover::default();
                if self.rules.needs_takeover(sight, key) {
                    takeover = &world.takeover;
                }
                let step = self
                    .rules
                    .decide(memory, sight, key, takeover, at(world.now));
                if matches!(key, Some(KeyState::Overdue(_)))
                    && matches!(step, Step::Attempt(_) | Step::GiveUp(_))
                {
                    self.reached.insert("an overdue attempt is replaced");
                    let has_waited = world.has_waited(id, number_of(progress.slot));
                    ensure(has_waited, "the holder had no lease of time to report")?;
                }
                match step {
                    Step::Wait(_) | Step::Skip(_) => {
                        world.replicas[id].waits = true;
                        Phase::Idle
                    }
                    step => Phase::Decided(progress, step),
                }
            }
            Phase::Decided(seen, step) => self.execute(world, id, seen, step)?,
            Phase::Claimed {
                seen,
                tried,
                before,
            } => {
                let slot = number_of(seen.slot);
                if world.replace(seen, tried) {
                    self.begin_work(world, id, seen)?;
                    return Ok(Phase::Working(slot));
                }
                let key = &mut world.slots[slot].key;
                if matches!(*key, Key::Held { by, .. } if by == Some(id)) {
                    let was_held = matches!(before, Key::Held { .. });
                    *key = if was_held { Key::Failed } else { before };
                }
                Phase::Idle
            }
            Phase::Working(_) => unreachable!("work ends with an outcome"),
        })
    }

    fn execute(
        &mut self,
        world: &mut World,
        id: usize,
        seen: Progress,
        step: Step,
    ) -> Result<Phase, String> {
        let slot = number_of(seen.slot);
        let is_open = false;
        match step {
            Step::Open { opened, .. } => _ = world.replace(seen, opened),
            Step::Attempt(tried) => {
                let before = world.slots[slot].key;
                let state = world.key_state(slot);
                if !matches!(state, KeyState::Running(_) | KeyState::Done) {
                    world.slots[slot].key = Key::Held {
                        by: Some(id),
                        claimed_at: world.now,
                        until: world.now + LEASE,
                        in_doubt: matches!(state, KeyState::Overdue(_) | KeyState::Failed),
                    };
                    return Ok(Phase::Claimed {
                        seen,
                        tried,
                        before,
                    });
                }
            }
            Step::Note(note) => world.takeover.apply(note),
            Step::Report => {
                self.reached.insert("a success is reported late");
                let replica = &mut world.replicas[id];
                replica.memory.note_report();
                replica.must_report = false;
                let slot = replica.succeeded.ok_or("there is no success to report")?;
                world.report(id, slot, Outcome::Success);
            }
            Step::Finish => {
                world.last_success = world.last_success.max(Some(seen.tried_at));
                world.replace(seen, Progress { is_open, ..seen });
            }
            Step::GiveUp(_) => {
                let is_working = world
                    .replicas
                    .iter()
                    .any(|it| it.phase == Phase::Working(slot));
                let is_closed = world.replace(seen, Progress { is_open, ..seen });
                let is_right = !(is_closed && is_working) || world.has_lost_key;
                ensure(is_right, "a slot is given up while it runs")?;
            }
            Step::Wait(_) | Step::Skip(_) => unreachable!("they write nothing"),
        }
        Ok(Phase::Idle)
    }

    fn begin_work(&mut self, world: &mut World, id: usize, seen: Progress) -> Result<(), String> {
        let schedule = &self.rules.schedule;
        let number = number_of(seen.slot);
        let late = at(world.now).since(seen.slot);
        let is_in_time = schedule.max_delay.is_none_or(|limit| late <= limit);
        ensure(is_in_time, "a slot runs too late")?;
        let knows = |replica: &Replica| replica.succeeded == Some(number);
        ensure(!knows(&world.replicas[id]), "a process repeats its success")?;
        if !world.has_lost_key {
            let other = &world.replicas[1 - id];
            ensure(!knows(other), "the success of a live process is repeated")?;
            ensure(!matches!(other.phase, Phase::Working(_)), "runs overlap")?;
        }
        let slot = &mut world.slots[number];
        slot.runs += 1;
        let limit = schedule.max_attempts.unwrap_or(u32::MAX);
        if slot.runs > limit {
            ensure(slot.runs <= limit + slot.proofs, "an attempt has no proof")?;
            ensure(late.as_secs() < PERIOD.into(), "the next slot is due")?;
            ensure(at(world.now) > seen.tried_at, "there is no backoff")?;
            self.reached.insert(if seen.is_open {
                "a slot exceeds its limit"
            } else {
                "a slot that was given up runs"
            });
        }
        Ok(())
    }
}

impl Model for Search {
    type State = World;
    type Step = Event;
    type Key = Fingerprint;
    type Sent = ();

    fn key(&self, world: &World) -> (Fingerprint, ()) {
        let mut key = world.clone();
        // No fault follows.
        if key.now == END {
            key.faults = 0;
            key.failures = 0;
        }
        // A wait for an earlier attempt matters only for its postponed slots.
        let is_between_steps = |it: &Replica| matches!(it.phase, Phase::Idle | Phase::Working(_));
        if key.takeover.postponed.is_empty() && key.replicas.iter().all(is_between_steps) {
            key.takeover.grace = key.takeover.grace_of(key.progress);
        }
        // Only `has_waited` reads this flag.
        if key.now >= key.back_at + LEASE
            || key
                .takeover
                .grace
                .is_none_or(|it| it.since >= at(key.back_at))
        {
            key.replicas
                .iter_mut()
                .for_each(|it| it.has_met_outage = false);
        }
        // Once nobody can act on the first slot, its details no longer matter.
        if key
            .replicas
            .iter()
            .all(|it| it.phase == Phase::Idle && !it.must_report)
            && number_of(key.progress.slot) == 1
        {
            key.slots[0] = Slot::default();
            key.takeover = Takeover::default();
            key.last_success.take_if(|it| *it < at(END));
        }
        (fingerprint(&key), ())
    }

    fn check(&mut self, world: &World) -> Result<(), String> {
        // A crash between a look and its write is like one before the look.
        let is_deciding = |it: &Replica| matches!(it.phase, Phase::Looked(_) | Phase::Decided(..));
        if self.is_short_lived == [false; 2] || world.replicas.iter().any(is_deciding) {
            return Ok(());
        }
        // The search must reach its rare paths without this check.
        let reached = std::mem::take(&mut self.reached);
        let checked = self.check_liveness(world.clone());
        self.reached = reached;
        checked
    }

    fn steps(&self, world: &World) -> Vec<Event> {
        let mut events = Vec::new();
        let is_between_steps = |it: &Replica| matches!(it.phase, Phase::Idle | Phase::Working(_));
        let must_report = world.is_up() && world.replicas.iter().any(|it| it.must_report);
        let is_calm = world.replicas.iter().all(is_between_steps) && !must_report;
        let is_done = |it: &Replica| it.waits || it.phase != Phase::Idle || !world.is_up();
        if is_calm && world.replicas.iter().all(is_done) && world.now < END {
            events.push(Event::Tick);
        }
        let may_fail = world.faults < self.max_faults && world.now < END;
        if may_fail && is_calm && world.back_at == 0 {
            events.push(Event::Outage);
        }
        if may_fail && world.is_up() {
            events.extend([Event::LoseKey, Event::Resolve]);
        }
        for (id, replica) in world.replicas.iter().enumerate() {
            match replica.phase {
                Phase::Working(_) => {
                    let outcomes = [Outcome::Success, Outcome::Failure, Outcome::NoEffect];
                    let count = if world.failures < MAX_FAILURES { 3 } else { 1 };
                    events.extend(outcomes[..count].iter().map(|it| Event::End(id, *it)));
                }
                _ if world.is_up() && !replica.waits => events.push(Event::Advance(id)),
                _ => {}
            }
            // A crash between a look and its write is like one before the look.
            if may_fail && !matches!(replica.phase, Phase::Looked(_) | Phase::Decided(..)) {
                events.push(Event::Crash(id));
            }
        }
        events
    }

    fn next(&mut self, world: &World, event: Event) -> Result<Option<World>, String> {
        let mut world = world.clone();
        let current = number_of(world.progress.slot);
        let is_fault = !matches!(event, Event::Tick | Event::Advance(_) | Event::End(..));
        world.faults += u8::from(is_fault);
        match event {
            Event::Tick => {
                world.tick();
                for id in 0..2 {
                    let replica = world.replicas[id];
                    if self.is_short_lived[id]
                        && replica.phase == Phase::Idle
                        && !replica.must_report
                    {
                        world.exit(id);
                    }
                }
            }
            Event::Outage => world.back_at = world.now + OUTAGE,
            Event::LoseKey if world.slots[current].key == Key::Missing => return Ok(None),
            Event::LoseKey => {
                world.slots[current].key = Key::Missing;
                world.has_lost_key = true;
            }
            Event::Resolve => {
                // The operator makes sure that the attempt has ended, and that none has succeeded.
                let is_involved =
                    |it: &Replica| it.phase == Phase::Working(current) || it.succeeded.is_some();
                let state = world.key_state(current);
                if !matches!(state, KeyState::Overdue(_) | KeyState::Failed)
                    || world.replicas.iter().any(is_involved)
                {
                    return Ok(None);
                }
                world.slots[current].key = Key::WithoutEffect;
                world.slots[current].proofs += 1;
            }
            Event::Crash(id) => world.exit(id),
            Event::Advance(id) => world.replicas[id].phase = self.advance(&mut world, id)?,
            Event::End(id, outcome) => world.end(id, outcome),
        }
        // The second slot would repeat what the first has shown.
        Ok(Some(world).filter(|world| world.slots[1].runs == 0))
    }
}

/// Returns the rare paths that the search has taken.
fn search(
    is_short_lived: [bool; 2],
    schedule: impl FnOnce(Schedule) -> Schedule,
) -> BTreeSet<&'static str> {
    let seconds = |count: u8| Duration::from_secs(count.into());
    let mut search = Search {
        rules: Rules {
            schedule: schedule(seconds(PERIOD).into()),
            lease: seconds(LEASE),
            abandoned: Duration::ZERO,
        },
        max_faults: bound(1, 2),
        is_short_lived,
        reached: BTreeSet::new(),
    };
    let first = World {
        now: PERIOD,
        // The searches without short-lived processes cover work that fails.
        failures: if is_short_lived[0] { MAX_FAILURES } else { 0 },
        ..World::default()
    };
    let searched = explore(&mut search, first, 30_000_000).unwrap_or_else(|why| panic!("{why}"));
    println!("{searched:?}");
    assert!(!searched.is_cut);
    search.reached
}

#[test]
fn a_single_attempt_is_repeated_only_with_a_proof() {
    let expected = [
        "a slot exceeds its limit",
        "a slot that was given up runs",
        "a success is reported late",
        "an overdue attempt is replaced",
    ];
    assert_eq!(search([false; 2], |it| it.max_attempts(1)), expected.into());
}

#[test]
fn retries_neither_overlap_nor_repeat_a_success_nor_run_too_late() {
    let reached = search([false; 2], |it| it.max_delay(Duration::from_secs(5)));
    assert!(reached.contains("an overdue attempt is replaced"));
}

#[test]
fn short_lived_processes_take_over_and_give_the_holder_its_time() {
    for is_short_lived in [[true, true], [true, false]] {
        let reached = search(is_short_lived, |it| it);
        assert!(reached.contains("an overdue attempt is replaced"));
        assert!(reached.contains("a success is reported late"));
    }
}
