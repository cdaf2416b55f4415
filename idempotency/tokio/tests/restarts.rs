//! Jobs in processes that crash, live for a moment, or change the schedule.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

use quorate_cells::{CellStore as _, MemoryCells};
use quorate_idempotency_tokio::{Once, Run, Schedule, Work};
use tokio::time::{Instant, sleep, sleep_until};

use crate::events::Log;
use crate::world::{Database, SECOND};

const HOUR: u64 = 3_600;
const DAY: u64 = 24 * HOUR;
/// 2100-02-01, 00:00 UTC. The tests count their seconds from here.
const ORIGIN: u64 = 4_105_123_200;

#[derive(Clone)]
struct Site {
    cells: MemoryCells,
    origin: Instant,
    schedule: Schedule,
    /// The slot of each attempt, and whether it was in doubt.
    attempts: Arc<Mutex<Vec<(u64, bool)>>>,
}

#[derive(Clone, Copy)]
struct Process {
    life: u64,
    work: Duration,
    drains: bool,
}

const BRIEF: Process = Process {
    life: 1,
    work: Duration::from_millis(100),
    drains: false,
};
const KILLED: Process = Process {
    work: Duration::from_secs(DAY),
    ..BRIEF
};

fn period(seconds: u64) -> Schedule {
    Duration::from_secs(seconds).into()
}

impl Site {
    async fn new(schedule: Schedule) -> Self {
        let cells = MemoryCells::new();
        let now = cells.load(b"").await.unwrap().time.unwrap().as_millis();
        tokio::time::advance(Duration::from_millis(ORIGIN * 1_000 + 10 - now)).await;
        Self {
            cells,
            origin: Instant::now(),
            schedule,
            attempts: Arc::default(),
        }
    }

    fn with(&self, schedule: Schedule) -> Self {
        Self {
            schedule,
            ..self.clone()
        }
    }

    async fn until(&self, second: u64) {
        sleep_until(self.origin + Duration::from_secs(second)).await;
    }

    /// A connection that is down from the first to the second number of each pair.
    fn connect(&self, outages: &[(u64, u64)]) -> Database {
        let mut database = Database::default();
        database.cells = self.cells.clone();
        for &(from, to) in outages {
            let site = self.clone();
            let database = database.clone();
            tokio::spawn(async move {
                site.until(from).await;
                database.set_down(true);
                site.until(to).await;
                database.set_down(false);
            });
        }
        database
    }

    async fn run(&self, start: u64, process: Process) {
        self.run_on(self.connect(&[]), start, process).await;
    }

    async fn run_on(&self, database: Database, start: u64, process: Process) {
        self.until(start).await;
        let once = Once::new(database);
        let job = once.every(
            "job",
            self.schedule.clone(),
            Work::Repeatable,
            async |run: Run| {
                let slot = run.slot().unwrap().duration_since(UNIX_EPOCH).unwrap();
                let attempt = (slot.as_secs() - ORIGIN, run.in_doubt());
                self.attempts.lock().unwrap().push(attempt);
                sleep(process.work).await;
            },
        );
        let life = async {
            self.until(start + process.life).await;
            if process.drains {
                once.drain().await;
            }
        };
        tokio::select! {
            Err(error) = job => panic!("{error}"),
            () = life => {}
        }
    }

    fn slots(&self) -> Vec<u64> {
        let attempts = self.attempts.lock().unwrap();
        attempts.iter().map(|(slot, _)| *slot).collect()
    }
}

/// Two processes start with each slot. The first attempt is killed after `killed_at` seconds.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn loses_no_slot(schedule: &Schedule, retries: bool, killed_at: u64, process: Process) {
    let limit = if retries { 5 } else { 1 };
    let site = Site::new(schedule.clone().catch_up(true).max_attempts(limit)).await;
    let life = killed_at;
    site.run(0, Process { life, ..KILLED }).await;
    let mut expected = vec![(0, false)];
    expected.extend(retries.then_some((0, true)));
    let origin = UNIX_EPOCH + Duration::from_secs(ORIGIN);
    let mut slot = origin;
    for round in 0..3 {
        slot = schedule.next_slot(slot).unwrap();
        let start = slot.duration_since(origin).unwrap().as_secs();
        tokio::join!(site.run(start, process), site.run(start, process));
        expected.push((start, false));
        if round > 0 {
            assert_eq!(*site.attempts.lock().unwrap(), expected, "{schedule:?}");
        }
    }
}

#[test]
fn short_lived_processes_lose_no_slot_after_a_crash() {
    for schedule in [
        period(300),
        period(DAY),
        // The key of February expires before April.
        #[cfg(feature = "cron")]
        Schedule::cron("@monthly", "UTC").unwrap(),
    ] {
        for (life, drains) in [(1, false), (1, true), (20, false), (20, true)] {
            let process = Process {
                life,
                drains,
                ..BRIEF
            };
            // Before the first renewal, and after it.
            for (retries, killed_at) in [(true, 1), (true, 15), (false, 1)] {
                loses_no_slot(&schedule, retries, killed_at, process);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn processes_with_time_for_two_slots_catch_up() {
    let site = Site::new(period(10)).await;
    site.run(0, KILLED).await;
    let process = Process {
        life: 3,
        work: 2 * SECOND,
        drains: true,
    };
    for start in (41..130).step_by(10) {
        site.run(start, process).await;
    }
    assert_eq!(site.slots(), [0, 0, 40, 50, 60, 70, 80, 90, 100, 110, 120]);
}

#[tokio::test(start_paused = true)]
async fn processes_with_time_for_one_slot_do_not_stay_behind() {
    let site = Site::new(period(100)).await;
    site.run(0, KILLED).await;
    let process = Process {
        life: 1,
        work: 2 * SECOND,
        drains: true,
    };
    for start in [100, 200, 300, 400, 500] {
        site.run(start, process).await;
    }
    assert_eq!(site.slots(), [0, 0, 100, 400, 500]);
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn killed_in_each_second_run(max_attempts: u32) -> Vec<u64> {
    let site = Site::new(period(100).max_attempts(max_attempts)).await;
    site.run(0, KILLED).await;
    let work = Duration::from_millis(600);
    for start in (100..=900).step_by(100) {
        site.run(start, Process { work, ..BRIEF }).await;
    }
    site.slots()
}

#[test]
fn processes_that_are_killed_in_their_second_run_return_to_one() {
    let with_retries = [0, 0, 100, 100, 200, 200, 700, 800, 900];
    assert_eq!(killed_in_each_second_run(5), with_retries);
    let without = [0, 100, 200, 400, 500, 600, 700, 800, 900];
    assert_eq!(killed_in_each_second_run(1), without);
}

#[tokio::test(start_paused = true)]
async fn a_crash_of_the_retry_keeps_the_postponed_slots() {
    let site = Site::new(period(100)).await;
    for (start, process) in (0..)
        .step_by(100)
        .zip([KILLED, BRIEF, KILLED, BRIEF, BRIEF])
    {
        site.run(start, process).await;
    }
    assert_eq!(site.slots(), [0, 0, 0, 100, 300, 400]);
}

#[tokio::test(start_paused = true)]
async fn processes_that_all_wait_for_their_connection_go_on_too() {
    let site = Site::new(period(100)).await;
    site.run(0, KILLED).await;
    for start in [100, 200, 300, 400, 500] {
        let database = site.connect(&[(start - 1, start + 8)]);
        let process = Process { life: 12, ..BRIEF };
        site.run_on(database, start, process).await;
    }
    assert_eq!(site.slots(), [0, 0, 100, 200, 300, 400, 500]);
}

/// The observers reach the store 20 s before the holder does. None of them sees a renewal, and the
/// last outage is longer than other heartbeats are kept.
#[tokio::test(start_paused = true)]
async fn a_holder_gets_its_time_after_each_outage_from_processes_that_missed_it() {
    let site = Site::new(period(DAY)).await;
    let database = site.connect(&[(1, 120), (150, 320), (350, 1_020)]);
    let life = 1_100;
    let observers = async {
        for start in [100, 110, 119, 300, 319, 1_000, 1_019] {
            site.run(start, BRIEF).await;
        }
    };
    let holder = site.run_on(database, 0, Process { life, ..KILLED });
    tokio::join!(holder, observers);
    assert_eq!(site.slots(), [0]);
}

/// The store is back for a moment at second 100, and for good at second 200.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn waits_again(start: u64, still_reads: bool) {
    let site = Site::new(period(DAY)).await;
    site.run(0, KILLED).await;
    site.run(100, BRIEF).await;
    let database = site.connect(if still_reads { &[] } else { &[(110, 200)] });
    let refuse_writes = async {
        for (second, refuses) in [(110, true), (200, false)] {
            site.until(second).await;
            database.is_read_only.store(refuses, Ordering::SeqCst);
        }
    };
    let life = 205 - start;
    let witness = site.run_on(database.clone(), start, Process { life, ..BRIEF });
    tokio::join!(witness, refuse_writes);
    site.run(228, BRIEF).await;
    assert_eq!(site.slots(), [0], "{start}, {still_reads}");
    site.run(235, BRIEF).await;
    assert_eq!(site.slots(), [0, 0], "{start}, {still_reads}");
}

#[test]
fn a_process_that_sees_an_outage_restarts_the_wait_of_all() {
    // Before the outage, in it, and so late that retries hide it.
    for start in [105, 150, 197] {
        for still_reads in [false, true] {
            waits_again(start, still_reads);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_holder_that_returns_and_runs_long_is_followed_only_by_the_latest_slot() {
    let site = Site::new(period(100)).await;
    let holder = Process {
        life: 1,
        work: 350 * SECOND,
        drains: true,
    };
    tokio::join!(
        site.run_on(site.connect(&[(1, 120)]), 0, holder),
        site.run(100, Process { life: 290, ..BRIEF })
    );
    assert_eq!(site.slots(), [0, 300]);
}

#[tokio::test(start_paused = true)]
async fn a_crashed_slot_is_given_up_once_a_late_success_could_have_expired() {
    let site = Site::new(period(DAY)).await;
    site.run(0, KILLED).await;
    site.run(DAY, BRIEF).await;
    site.run(4 * DAY, BRIEF).await;
    assert_eq!(site.slots(), [0, DAY, 4 * DAY]);
}

#[tokio::test(start_paused = true)]
async fn the_wait_and_the_takeover_each_warn_once() {
    let log = Log::start();
    let site = Site::new(period(HOUR)).await;
    site.run(0, KILLED).await;
    site.run(100, Process { life: 20, ..BRIEF }).await;
    site.run(200, BRIEF).await;
    site.run(HOUR, BRIEF).await;
    let warnings = log.warnings();
    assert_eq!(warnings.len(), 2, "{warnings:?}");
    assert!(warnings[0].contains("waits") && warnings[1].contains("takes over"));
}

#[tokio::test(start_paused = true)]
async fn a_success_during_a_drain_closes_its_slot() {
    let log = Log::start();
    let site = Site::new(period(DAY)).await;
    let process = Process {
        life: 1,
        work: 5 * SECOND,
        drains: true,
    };
    site.run(0, process).await;
    // The key has expired, and this schedule has no later slot.
    site.with(period(ORIGIN)).run(3 * DAY, BRIEF).await;
    assert_eq!(site.slots(), [0]);
    assert_eq!(log.warnings(), [""; 0]);
}

/// A process with another schedule starts at second 100, beside one that has run since 0. Returns
/// the slots that run when one of the two schedules starts again at the second `restart`.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn after_deploy(old_life: u64, new_life: u64, restarts_old: bool, restart: u64) -> Vec<u64> {
    let old = Site::new(period(HOUR).catch_up(false)).await;
    let new = old.with(period(2_400).catch_up(false));
    let lives = |life| Process { life, ..BRIEF };
    tokio::join!(old.run(0, lives(old_life)), new.run(100, lives(new_life)));
    old.attempts.lock().unwrap().clear();
    let site = if restarts_old { old } else { new };
    site.run(restart, BRIEF).await;
    site.slots()
}

#[test]
fn a_restart_after_a_rolled_back_canary_runs_the_missed_slot() {
    assert_eq!(after_deploy(300, 100, true, HOUR + 5), [HOUR]);
    assert_eq!(after_deploy(3_000, 2_500, true, HOUR + 5), [HOUR]);
    assert_eq!(after_deploy(HOUR + 1, 100, true, 2 * HOUR + 5), [2 * HOUR]);
}

#[test]
fn a_completed_deploy_replaces_the_schedule() {
    assert_eq!(after_deploy(300, 201, false, 2_405), [2_400]);
    assert!(after_deploy(300, 2_500, true, HOUR + 5).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_new_job_gives_up_only_slots_that_began_after_its_first_start() {
    let log = Log::start();
    let site = Site::new(period(HOUR).max_delay(60 * SECOND)).await;
    site.run(100, BRIEF).await;
    site.run(200, BRIEF).await;
    assert_eq!(log.warnings(), [""; 0]);
    site.run(HOUR + 100, BRIEF).await;
    assert!(matches!(&log.warnings()[..], [line] if line.contains("gives up")));
    assert!(site.slots().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_new_job_runs_its_first_slot_within_the_limit() {
    let site = Site::new(period(HOUR).max_delay(60 * SECOND)).await;
    site.run(50, BRIEF).await;
    assert_eq!(site.slots(), [0]);
}

#[tokio::test(start_paused = true)]
async fn a_process_that_outlasts_the_wait_runs_only_the_latest_slot() {
    let site = Site::new(period(10)).await;
    site.run(0, KILLED).await;
    site.run(41, Process { life: 45, ..BRIEF }).await;
    assert_eq!(site.slots(), [0, 0, 70, 80]);
}

#[tokio::test(start_paused = true)]
async fn a_process_that_outlasts_the_wait_and_gives_up_runs_only_the_latest_slot() {
    let site = Site::new(period(10).max_attempts(1)).await;
    site.run(0, KILLED).await;
    site.run(41, Process { life: 45, ..BRIEF }).await;
    assert_eq!(site.slots(), [0, 70, 80]);
}

/// The first replica begins the wait at second 41. The second one lives until second 105.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn with_two_replicas(first_life: u64, second_start: u64) -> Vec<u64> {
    let site = Site::new(period(10)).await;
    site.run(0, KILLED).await;
    let lives = |life| Process { life, ..BRIEF };
    tokio::join!(
        site.run(41, lives(first_life)),
        site.run(second_start, lives(105 - second_start))
    );
    site.slots()
}

#[test]
fn a_replica_that_joins_the_wait_runs_only_the_latest_slot() {
    for start in [44, 55, 69] {
        assert_eq!(with_two_replicas(64, start), [0, 0, 70, 80, 90, 100]);
    }
    assert_eq!(with_two_replicas(5, 44), [0, 0, 70, 80, 90, 100]);
}

#[test]
fn a_replica_that_starts_right_after_the_wait_finds_no_postponed_slots() {
    assert_eq!(with_two_replicas(64, 72), [0, 0, 70, 80, 90, 100]);
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn without_optional_cells(still_reads: bool, has_canary: bool) -> Vec<u64> {
    let site = Site::new(period(100)).await;
    let mut database = site.connect(&[]);
    database.unwritable = &["schedule-takeover/job", "schedule-displaced/job"];
    if !still_reads {
        database.unreadable = database.unwritable;
    }
    site.run(0, KILLED).await;
    let canary = async {
        if has_canary {
            site.with(period(DAY)).run(10, BRIEF).await;
        }
    };
    let start = if has_canary { 5 } else { 50 };
    let process = Process { life: 110, ..BRIEF };
    tokio::join!(site.run_on(database, start, process), canary);
    site.slots()
}

#[test]
fn a_job_goes_on_if_the_store_refuses_its_optional_cells() {
    for (still_reads, has_canary) in [(true, false), (true, true), (false, false)] {
        assert_eq!(without_optional_cells(still_reads, has_canary), [0, 0, 100]);
    }
}
