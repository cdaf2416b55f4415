//! Jobs through outages of the store, and slots that fail, are late, or are repaired.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use quorate_cells::{CellStore as _, Faults, FaultyCells, ListCells as _, Swap};
use quorate_idempotency_tokio::{Key, Once, Resolution, Run, Schedule, Work};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::jobs::start_of_a_slot;
use crate::world::{Database, LEASE, SECOND, listed};

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);

#[derive(Clone, Copy)]
enum End {
    Success,
    Failure,
    NoEffect,
}

/// A database in which an hourly slot has just begun, and the attempts of all replicas.
#[derive(Clone)]
struct Site {
    database: Database,
    slot: u64,
    began: Instant,
    /// The second at which each attempt began.
    attempts: Arc<Mutex<Vec<u64>>>,
}

impl Site {
    async fn on(database: Database) -> Self {
        let slot = start_of_a_slot(&Database::default(), HOUR).await;
        // The clocks of two stores, and that of a process, differ by a moment.
        sleep(SECOND).await;
        Self {
            database,
            slot,
            began: Instant::now(),
            attempts: Arc::default(),
        }
    }

    async fn new() -> Self {
        Self::on(Database::default()).await
    }

    fn attempts(&self) -> Vec<u64> {
        self.attempts.lock().unwrap().clone()
    }

    /// The attempts end with `ends` in turn, and then all like the last one.
    fn replica(&self, schedule: Schedule, takes: Duration, ends: &'static [End]) -> JoinHandle<()> {
        let site = self.clone();
        let once = Once::new(self.database.clone());
        let work = async move |run: Run| {
            let end = ends[site.attempts().len().min(ends.len() - 1)];
            let second = site.began.elapsed().as_secs();
            site.attempts.lock().unwrap().push(second);
            sleep(takes).await;
            match end {
                End::Success => return Ok(()),
                End::Failure => {}
                End::NoEffect => run.had_no_effect(),
            }
            Err("no luck")
        };
        tokio::spawn(async move {
            let Err(error) = once.every("job", schedule, Work::Repeatable, work).await;
            panic!("{error}");
        })
    }

    async fn has_success(&self) -> bool {
        let history = self.database.load(b"schedule-history/job").await.unwrap();
        history.entry.unwrap().value[9..17] != [0; 8]
    }

    async fn outage(&self, lasts: Duration) {
        self.database.set_down(true);
        sleep(lasts).await;
        self.database.set_down(false);
    }

    async fn resolve_as_not_done(&self) {
        let operator = Once::new(self.database.clone());
        let (name, token) = listed(&operator, &self.database).await.remove(0);
        let key = Key::new("#slot", &name).unwrap();
        let resolved = operator.resolve(&key, token, Resolution::NotDone);
        resolved.await.unwrap();
    }
}

fn single() -> Schedule {
    Schedule::from(HOUR).max_attempts(1)
}

fn abandoned(recorder: &DebuggingRecorder) -> u64 {
    let mut all = recorder.snapshotter().snapshot().into_vec().into_iter();
    match all.find(|(key, ..)| key.key().name() == "quorate_job_abandoned_slots_total") {
        Some((.., DebugValue::Counter(count))) => count,
        other => panic!("{other:?}"),
    }
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn succeeds_once(takes: u32, outage: u32, schedule: &Schedule, has_clock: bool) {
    let [with_clock, without] = Database::with_and_without_clock();
    let site = Site::on(if has_clock { with_clock } else { without }).await;
    let replica = || site.replica(schedule.clone(), takes * SECOND, &[End::Success]);
    replica();
    replica();
    sleep(SECOND).await;
    site.outage(outage * SECOND).await;
    // It has not seen the outage.
    replica();
    sleep(6 * MINUTE).await;
    let case = format!("{takes} s of work, an outage of {outage} s, {schedule:?}, {has_clock}");
    assert_eq!(site.attempts(), [0], "{case}");
    assert!(site.has_success().await, "{case}");
    let operator = Once::new(site.database.clone());
    assert_eq!(listed(&operator, &site.database).await, [], "{case}");
}

#[test]
fn an_outage_repeats_no_work_and_loses_no_success() {
    // The work ends early in the outage, at its end, or long after it.
    for takes in [8, 70, 76, 180] {
        for outage in [31, 45, 75, 100] {
            for schedule in [HOUR.into(), single()] {
                for has_clock in [true, false] {
                    succeeds_once(takes, outage, &schedule, has_clock);
                }
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_store_that_only_reads_gives_the_holder_the_same_time() {
    let site = Site::new().await;
    for _ in 0..3 {
        site.replica(HOUR.into(), 20 * MINUTE, &[End::Success]);
    }
    for seconds in [45, 64, 83, 102, 121] {
        sleep(2 * LEASE).await;
        site.database.is_read_only.store(true, Ordering::SeqCst);
        sleep(seconds * SECOND).await;
        site.database.is_read_only.store(false, Ordering::SeqCst);
    }
    sleep(10 * MINUTE).await;
    assert_eq!(site.attempts(), [0]);
    assert!(site.has_success().await);
}

#[tokio::test(start_paused = true)]
async fn a_holder_that_dies_in_an_outage_is_replaced_a_lease_after_it() {
    let site = Site::new().await;
    let holder = site.replica(HOUR.into(), HOUR, &[End::Success]);
    sleep(SECOND).await;
    site.replica(HOUR.into(), SECOND, &[End::Success]);
    holder.abort();
    site.outage(99 * SECOND).await;
    sleep(2 * LEASE).await;
    let attempts = site.attempts();
    assert!(matches!(attempts[..], [0, 130..140]), "{attempts:?}");
}

#[tokio::test(start_paused = true)]
async fn a_process_does_not_repeat_its_success_when_the_store_loses_it() {
    let site = Site::new().await;
    let store =
        Arc::new(FaultyCells::new(site.database.clone(), Faults::NONE, 0).with_history(100));
    let once = Once::new(Arc::clone(&store));
    let runs = Mutex::new(0);
    let job = once.every("job", HOUR, Work::Repeatable, async |_| {
        *runs.lock().unwrap() += 1
    });
    let losses = async {
        for writes in 1..=6 {
            sleep(2 * MINUTE).await;
            assert!(store.lose_last_writes(writes).await > 0);
        }
        sleep(2 * MINUTE).await;
    };
    tokio::select! {
        Err(error) = job => panic!("{error}"),
        () = losses => assert_eq!(*runs.lock().unwrap(), 1),
    }
}

#[tokio::test(start_paused = true)]
async fn work_without_effect_exceeds_its_limit_with_backoff_until_the_next_slot() {
    let recorder = DebuggingRecorder::new();
    let _default = metrics::set_default_local_recorder(&recorder);
    let site = Site::new().await;
    for _ in 0..2 {
        site.replica(single(), Duration::ZERO, &[End::NoEffect]);
    }
    sleep(HOUR + MINUTE).await;
    let expected = [0, 1, 3, 7, 15, 31, 63, 127, 255, 511, 1_023, 2_047];
    assert_eq!(site.attempts()[..12], expected);
    assert!((3_597..3_600).contains(&site.attempts()[12]));
    assert_eq!(abandoned(&recorder), 1);
}

#[tokio::test(start_paused = true)]
async fn a_failure_that_may_have_an_effect_ends_the_further_attempts() {
    let site = Site::new().await;
    site.replica(single(), SECOND, &[End::NoEffect, End::Failure]);
    sleep(30 * MINUTE).await;
    assert_eq!(site.attempts().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_killed_slot_is_counted_and_runs_once_it_is_resolved() {
    let recorder = DebuggingRecorder::new();
    let _default = metrics::set_default_local_recorder(&recorder);
    let site = Site::new().await;
    let killed = site.replica(single(), HOUR, &[End::Success]);
    sleep(SECOND).await;
    killed.abort();
    for _ in 0..2 {
        site.replica(single(), SECOND, &[End::Success]);
    }
    sleep(10 * MINUTE).await;
    assert_eq!((site.attempts().len(), abandoned(&recorder)), (1, 1));
    site.resolve_as_not_done().await;
    sleep(10 * MINUTE).await;
    assert_eq!(site.attempts().len(), 2);
    assert!(site.has_success().await);
}

#[tokio::test(start_paused = true)]
async fn a_missing_key_proves_nothing() {
    let site = Site::new().await;
    let killed = site.replica(single(), HOUR, &[End::Success]);
    sleep(SECOND).await;
    killed.abort();
    // The same progress, in a store without the key.
    let other = Site {
        database: Database::default(),
        ..site.clone()
    };
    let progress = site.database.load(b"schedule/job").await.unwrap();
    let copy = Swap::new("schedule/job", None, progress.entry.unwrap().value);
    let _ = other.database.swap(&copy).await.unwrap();
    other.replica(single(), SECOND, &[End::Success]);
    sleep(30 * MINUTE).await;
    assert_eq!(other.attempts(), [0]);
    let keys = other.database.list(b"idempotency/", None).await.unwrap();
    assert!(keys.cells.is_empty());
}

#[tokio::test(start_paused = true)]
async fn no_attempt_begins_later_than_its_limit() {
    let recorder = DebuggingRecorder::new();
    let _default = metrics::set_default_local_recorder(&recorder);
    let site = Site::new().await;
    let schedule = Schedule::from(HOUR).max_delay(10 * SECOND);
    sleep(MINUTE).await;
    site.replica(schedule, Duration::ZERO, &[End::Failure]);
    sleep(HOUR).await;
    let after_first =
        |attempts: Vec<u64>| Vec::from_iter(attempts.iter().map(|it| it - attempts[0]));
    assert!(site.attempts()[0] >= 3_597);
    assert_eq!(after_first(site.attempts()), [0, 1, 3, 7]);
    assert_eq!(abandoned(&recorder), 1);
}

#[tokio::test(start_paused = true)]
async fn a_schedule_tells_its_next_slot() {
    let at = |seconds| UNIX_EPOCH + Duration::from_secs(seconds);
    let slot = Site::new().await.slot;
    let hourly = Schedule::from(HOUR);
    assert_eq!(hourly.next_slot(at(slot - 1)), Some(at(slot)));
    assert_eq!(hourly.next_slot(at(slot)), Some(at(slot + 3_600)));
    assert_eq!(Schedule::from(Duration::ZERO).next_slot(at(slot)), None);
    assert_eq!(Schedule::from(Duration::MAX).next_slot(at(slot)), None);
    // From 2030-01-20 to the first of February, 09:00 in Berlin.
    #[cfg(feature = "cron")]
    {
        let monthly = Schedule::cron("0 9 1 * *", "Europe/Berlin").unwrap();
        assert_eq!(
            monthly.next_slot(at(1_895_097_600)),
            Some(at(1_896_163_200))
        );
    }
}
