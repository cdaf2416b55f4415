//! Jobs on a schedule, with several replicas and paused time.

use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use quorate_cells::{
    BoxFuture, CellError, CellStore, Faults, FaultyCells, MemoryCells, Seen, Swap, Swapped,
};
use quorate_clocks::SplitMix64;
use quorate_clocks::internal::catch_panic;
use quorate_idempotency_tokio::{BoxError, Key, Once, OnceError, Run, Schedule, Work};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::world::{Database, SECOND};

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);

/// What the runs of all replicas did. Slots are in seconds since 1970.
#[derive(Clone, Default)]
struct Runs(Arc<Mutex<Log>>);

#[derive(Clone, Debug, Default)]
struct Log {
    begun: Vec<u64>,
    done: Vec<u64>,
    running: usize,
    most_at_once: usize,
}

struct Running(Runs);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.0.lock().unwrap().running -= 1;
    }
}

impl Runs {
    fn log(&self) -> Log {
        self.0.lock().unwrap().clone()
    }

    async fn work(&self, run: &Run, takes: Duration) {
        let slot = run.slot().unwrap().duration_since(UNIX_EPOCH).unwrap();
        let _running = {
            let mut log = self.0.lock().unwrap();
            log.begun.push(slot.as_secs());
            log.running += 1;
            log.most_at_once = log.most_at_once.max(log.running);
            Running(self.clone())
        };
        sleep(takes).await;
        self.0.lock().unwrap().done.push(slot.as_secs());
    }

    fn replica(
        &self,
        store: impl CellStore + 'static,
        period: Duration,
        takes: Duration,
    ) -> JoinHandle<()> {
        self.ending_with(store, period, takes, || Ok(()))
    }

    fn ending_with(
        &self,
        store: impl CellStore + 'static,
        period: Duration,
        takes: Duration,
        end: fn() -> Result<(), BoxError>,
    ) -> JoinHandle<()> {
        let runs = self.clone();
        tokio::spawn(async move {
            let work = async move |run| {
                runs.work(&run, takes).await;
                end()
            };
            let Err(error) = Once::new(store)
                .every("job", period, Work::Repeatable, work)
                .await;
            panic!("{error}");
        })
    }
}

/// Sleeps until a slot has just begun. Returns its start.
pub(crate) async fn start_of_a_slot(store: &impl CellStore, period: Duration) -> u64 {
    let now = store.load(b"").await.unwrap().time.unwrap().as_millis() / 1_000;
    let start = (now + 1).next_multiple_of(period.as_secs());
    sleep(Duration::from_secs(start - now)).await;
    start
}

#[tokio::test(start_paused = true)]
async fn each_slot_runs_once_on_three_replicas_however_long_it_takes() {
    let first = start_of_a_slot(&MemoryCells::new(), HOUR).await;
    let runs = Database::with_and_without_clock().map(|database| {
        let runs = Runs::default();
        for _ in 0..3 {
            runs.replica(database.clone(), HOUR, 15 * MINUTE);
        }
        runs
    });
    sleep(4 * HOUR).await;
    for Log { begun, .. } in runs.map(|runs| runs.log()) {
        assert!(begun.len() >= 4 && begun[0] <= first, "{begun:?}");
        assert!(begun.is_sorted_by(|a, b| a + 3_600 == *b), "{begun:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_deploy_loses_no_slot_even_if_the_next_is_due_before_the_takeover() {
    for period in [10 * SECOND, HOUR] {
        let cells = MemoryCells::new();
        let runs = Runs::default();
        let slot = start_of_a_slot(&cells, period).await;
        let start = || runs.replica(cells.clone(), period, 8 * SECOND);
        let mut new = Vec::new();
        for old in [start(), start(), start()] {
            sleep(2 * SECOND).await;
            new.push(start());
            old.abort();
        }
        sleep(MINUTE).await;
        let log = runs.log();
        assert_eq!((&log.begun[..2], log.done[0]), (&[slot; 2][..], slot));
        new.iter().for_each(JoinHandle::abort);
    }
}

#[tokio::test(start_paused = true)]
async fn runs_never_overlap_or_go_back_with_kills_failures_and_a_rude_store() {
    for seed in 0..12 {
        let cells = MemoryCells::new();
        let runs = Runs::default();
        let mut random = SplitMix64::new(seed);
        let mut start = || {
            let number = random.next_u64();
            let store = FaultyCells::new(cells.clone(), Faults::COMMON, number);
            // Replicas disagree on the slot that is due.
            store.move_clock_forward(SECOND * (number % 3) as u32);
            let end = [|| Ok(()), || Err("no luck".into())][seed as usize % 2];
            runs.ending_with(store, 2 * SECOND, 3 * SECOND, end)
        };
        let mut replicas = [start(), start(), start(), start()];
        for round in 0..8 {
            sleep(50 * SECOND).await;
            std::mem::replace(&mut replicas[round % 4], start()).abort();
        }
        replicas.iter().for_each(JoinHandle::abort);
        let mut log = runs.log();
        log.begun.dedup();
        let is_right = log.most_at_once == 1 && log.begun.is_sorted() && log.begun.len() > 3;
        assert!(is_right, "seed {seed}: {log:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slot_that_fails_or_panics_is_retried_ever_later_and_yields_to_the_next() {
    for end in [|| Err("no luck".into()), || panic!("a bug")] {
        let cells = MemoryCells::new();
        let runs = Runs::default();
        let slot = start_of_a_slot(&cells, HOUR).await;
        let replicas = [(); 3].map(|()| runs.ending_with(cells.clone(), HOUR, Duration::ZERO, end));
        sleep(HOUR + 5 * SECOND).await;
        // After 0, 1, 3, 7, ... 2,047 seconds.
        let expected = [&[slot; 12][..], &[slot + 3_600; 3]].concat();
        assert_eq!(runs.log().begun, expected);
        replicas.iter().for_each(JoinHandle::abort);
    }
}

#[tokio::test(start_paused = true)]
async fn a_restart_repeats_no_slot_and_catches_up_with_the_latest_one() {
    let cells = MemoryCells::new();
    let runs = Runs::default();
    let month = 720 * HOUR;
    let slot = start_of_a_slot(&cells, month).await;
    for downtime in [month / 2, 3 * month, SECOND] {
        let replica = runs.replica(cells.clone(), month, SECOND);
        sleep(MINUTE).await;
        replica.abort();
        sleep(downtime).await;
    }
    assert_eq!(runs.log().begun, [slot, slot + 3 * month.as_secs()]);
}

#[tokio::test(start_paused = true)]
async fn a_slot_that_was_committed_right_before_a_crash_is_not_repeated_weeks_later() {
    let month = 720 * HOUR;
    for (downtime, later_slots) in [(month / 2, 0), (2 * month, 1)] {
        let database = Database::default();
        let runs = Runs::default();
        let slot = start_of_a_slot(&database, month).await;
        let once = Once::new(database.clone());
        let job = once.every("job", month, Work::Repeatable, async |run| {
            database.work(run, "").await?;
            std::future::pending::<Result<(), BoxError>>().await
        });
        timeout(SECOND, job).await.unwrap_err();
        assert_eq!(database.effects(), 1);
        sleep(downtime).await;
        let replica = runs.replica(database, month, SECOND);
        sleep(MINUTE).await;
        assert_eq!(
            runs.log().begun,
            vec![slot + downtime.as_secs(); later_slots]
        );
        replica.abort();
    }
}

#[tokio::test(start_paused = true)]
async fn the_job_outlasts_a_store_that_is_down_and_a_clock_that_goes_back() {
    let database = Database::default();
    let runs = Runs::default();
    let slot = start_of_a_slot(&database, HOUR).await;
    let ahead = FaultyCells::new(database.clone(), Faults::NONE, 0);
    ahead.move_clock_forward(2 * HOUR);
    database.set_down(true);
    let replica = runs.replica(ahead, HOUR, SECOND);
    sleep(5 * MINUTE).await;
    database.set_down(false);
    sleep(MINUTE).await;
    replica.abort();
    runs.replica(database, HOUR, SECOND);
    sleep(3 * HOUR).await;
    assert_eq!(runs.log().begun, [slot + 2 * 3_600, slot + 3 * 3_600]);
}

#[tokio::test(start_paused = true)]
async fn a_call_with_the_key_of_a_slot_shares_it_with_the_job() {
    let cells = MemoryCells::without_clock();
    let runs = Runs::default();
    let once = Once::new(cells.clone());
    let now = MemoryCells::new().load(b"any").await.unwrap().time.unwrap();
    let seconds = now.as_millis() / 1_000;
    let start = (seconds / 3_600 + 1) * 3_600;
    sleep(Duration::from_secs(start + 1 - seconds)).await;
    let slot = Key::new("#slot", &format!("job@{start}")).unwrap();
    let call = once.call(&slot, &(), async |run| {
        runs.replica(cells, HOUR, SECOND);
        runs.work(&run, MINUTE).await;
        anyhow::Ok(())
    });
    call.await.unwrap();
    sleep(HOUR + 10 * MINUTE).await;
    let begun = runs.log().begun;
    assert_eq!(begun[1..], [begun[0] + 3_600]);
}

#[tokio::test(start_paused = true)]
async fn the_progress_has_a_fixed_format() {
    let cells = MemoryCells::new();
    let runs = Runs::default();
    // The slot at 4,000,000,000 s is open, and had two tries, the last one at 1 ns.
    let slot = b"\x01\x00\x00\x90\x9D\xCE\xDA\x82\x37";
    let open = [&slot[..], b"\x01\0\0\0\0\0\0\0\x02\0\0\0\x01"].concat();
    let _ = cells.swap(&Swap::new("schedule/job", None, open)).await;
    runs.replica(cells.clone(), HOUR, SECOND);
    sleep(MINUTE).await;
    assert_eq!(runs.log().done, [4_000_000_000]);
    let done = cells
        .load(b"schedule/job")
        .await
        .unwrap()
        .entry
        .unwrap()
        .value;
    assert_eq!((&done[..9], &done[17..]), (&slot[..], &b"\x03\0\0\0\0"[..]));
}

#[tokio::test(start_paused = true)]
async fn what_no_retry_mends_ends_the_call() {
    let cells = MemoryCells::new();
    let _ = cells.swap(&Swap::new("schedule/newer", None, "\x02")).await;
    let once = Once::new(cells);
    let every = |name, period| {
        once.every(name, period, Work::Repeatable, async |_| {
            Err("the work ran")
        })
    };
    let zero = every("job", Duration::ZERO).await;
    assert!(matches!(zero, Err(OnceError::ZeroPeriod)));
    let [too_long, longest] = [250, 230].map(|bytes| "x".repeat(bytes));
    for name in ["a\nb", &too_long] {
        let refused = once.every(name, HOUR, Work::Repeatable, async |_| ()).await;
        assert!(matches!(refused, Err(OnceError::ScheduleName(_))));
    }
    let endless = once.every(&longest, Duration::MAX, Work::Repeatable, async |_| ());
    assert!(timeout(MINUTE, endless).await.is_err());
    let newer = every("newer", HOUR).await;
    assert!(matches!(newer, Err(OnceError::Unreadable { .. })));
}

#[tokio::test(start_paused = true)]
async fn work_that_hangs_is_dropped_at_its_limit_and_tried_again() {
    struct Service(Once, Runs);
    impl Service {
        async fn serve(&self) {
            let job = self.0.every("job", HOUR, Work::Repeatable, async |run| {
                let takes = if run.in_doubt() { SECOND } else { 9 * HOUR };
                self.1.work(&run, takes).await;
                Ok::<_, Box<dyn std::error::Error>>(())
            });
            job.await.unwrap();
        }
    }
    for replicas in [1, 3] {
        let cells = MemoryCells::new();
        let runs = Runs::default();
        let slot = start_of_a_slot(&cells, HOUR).await;
        for _ in 0..replicas {
            let service = Service(Once::new(cells.clone()).longest_run(MINUTE), runs.clone());
            tokio::spawn(async move { service.serve().await });
        }
        sleep(HOUR + 5 * MINUTE).await;
        let log = runs.log();
        assert_eq!((log.done, log.most_at_once), (vec![slot, slot + 3_600], 1));
    }
}

/// Holds the chosen writes back until an instant.
struct Stalled(MemoryCells, fn(&Swap) -> bool, Instant);

impl CellStore for Stalled {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        self.0.load(key)
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(async {
            if self.1(swap) {
                sleep_until(self.2).await;
            }
            self.0.swap(swap).await
        })
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_claim_of_a_slot_that_was_given_up_runs_nothing() {
    let cells = MemoryCells::new();
    let runs = Runs::default();
    let is_claim = |swap: &Swap| swap.key.starts_with(b"idempotency/");
    let slow = Stalled(cells.clone(), is_claim, Instant::now() + 20 * SECOND);
    runs.replica(slow, SECOND, SECOND);
    sleep(SECOND).await;
    runs.ending_with(cells, SECOND, SECOND, || Err("no luck".into()));
    sleep(MINUTE).await;
    let log = runs.log();
    assert!(log.most_at_once == 1 && log.begun.is_sorted(), "{log:?}");
}

#[tokio::test(start_paused = true)]
async fn a_try_that_could_not_be_counted_leaves_no_doubt() {
    let is_count = |swap: &Swap| swap.key == "schedule/job" && swap.expected.is_some();
    let slow = Stalled(MemoryCells::new(), is_count, Instant::now() + MINUTE);
    let once = Once::new(slow);
    let doubts = Mutex::new(Vec::new());
    let job = once.every("job", HOUR, Work::Repeatable, async |run| {
        doubts.lock().unwrap().push(run.in_doubt());
        anyhow::Ok(())
    });
    timeout(2 * MINUTE, job).await.unwrap_err();
    assert!(!doubts.lock().unwrap()[0]);
}

#[tokio::test(start_paused = true)]
async fn no_error_ends_a_call_that_has_worked() {
    let cells = MemoryCells::new();
    start_of_a_slot(&cells, HOUR).await;
    let replica = Runs::default().replica(cells.clone(), HOUR, SECOND);
    sleep(MINUTE).await;
    let entry = cells.load(b"schedule/job").await.unwrap().entry.unwrap();
    let damage = Swap::new("schedule/job", Some(entry.version), "\x02");
    let _ = cells.swap(&damage).await;
    sleep(2 * MINUTE).await;
    assert!(!replica.is_finished());
}

#[tokio::test(start_paused = true)]
async fn no_error_ends_a_call_that_has_waited_for_its_turn() {
    let cells = MemoryCells::new();
    start_of_a_slot(&cells, HOUR).await;
    let replica = || Runs::default().replica(cells.clone(), HOUR, SECOND);
    let _first = replica();
    sleep(MINUTE).await;
    let standby = replica();
    sleep(MINUTE).await;
    let entry = cells.load(b"schedule/job").await.unwrap().entry.unwrap();
    let damage = Swap::new("schedule/job", Some(entry.version), "\x02");
    let _ = cells.swap(&damage).await;
    let late = replica();
    sleep(2 * MINUTE).await;
    assert!(!standby.is_finished() && late.is_finished());
}

#[tokio::test(start_paused = true)]
async fn a_limit_counts_the_failures_and_crashes_of_all_replicas() {
    let hourly = || Schedule::from(HOUR);
    let jobs = [
        (Work::AtMostOnce, hourly(), 1),
        (Work::AtMostOnce, hourly().max_attempts(3), 1),
        (Work::Repeatable, hourly().max_attempts(1), 1),
        (Work::Repeatable, hourly().max_attempts(3), 3),
    ];
    let cases = jobs.iter().flat_map(|job| [(job, false), (job, true)]);
    for ((kind, schedule, limit), crashes) in cases {
        let cells = MemoryCells::new();
        let runs = Runs::default();
        let slot = start_of_a_slot(&cells, HOUR).await;
        let replica = async || {
            let once = Once::new(cells.clone()).repeatable();
            let job = once.every("job", schedule.clone(), *kind, async |run| {
                runs.work(&run, if crashes { HOUR } else { SECOND }).await;
                Err("one bad address")
            });
            timeout(5 * MINUTE, job).await.unwrap_err();
        };
        for _ in 0..20 {
            tokio::join!(replica(), replica());
        }
        let expected = [slot, slot + 3_600].map(|slot| vec![slot; *limit]);
        assert_eq!(runs.log().begun, expected.concat());
    }
}

#[tokio::test(start_paused = true)]
async fn work_that_runs_at_most_once_is_retried_while_it_has_no_effect() {
    let cells = MemoryCells::new();
    let runs = Runs::default();
    let slot = start_of_a_slot(&cells, HOUR).await;
    let once = Once::new(cells);
    let job = once.every("job", HOUR, Work::AtMostOnce, async |run| {
        runs.work(&run, SECOND).await;
        if runs.log().begun.len() < 3 {
            run.had_no_effect();
        }
        Err("no luck")
    });
    timeout(HOUR / 2, job).await.unwrap_err();
    assert_eq!(runs.log().begun, [slot; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_period_can_wait_for_its_next_slot_and_the_history_has_a_fixed_format() {
    let cells = MemoryCells::new();
    let runs = Runs::default();
    let slot = start_of_a_slot(&cells, HOUR).await;
    let once = Once::new(cells.clone());
    let schedule = Schedule::from(HOUR).catch_up(false);
    let job = once.every("job", schedule, Work::Repeatable, async |run| {
        runs.work(&run, SECOND).await
    });
    timeout(HOUR + MINUTE, job).await.unwrap_err();
    assert_eq!(runs.log().begun, [slot + 3_600]);

    let history = cells.load(b"schedule-history/job").await.unwrap();
    let history = history.entry.unwrap().value;
    let seconds = |at: usize| {
        let nanos = u64::from_le_bytes(history[at..at + 8].try_into().unwrap());
        nanos / 1_000_000_000
    };
    assert_eq!(history[0], 1);
    assert!((slot..slot + 2).contains(&seconds(1)));
    assert!((slot + 3_600..slot + 3_602).contains(&seconds(9)));
    assert_eq!(&history[17..], b"every 3600000000000 ns");
}

#[tokio::test(start_paused = true)]
async fn each_replica_reports_the_last_success_and_its_own_failures() {
    let cells = MemoryCells::new();
    let slot = start_of_a_slot(&cells, HOUR).await;
    for expected_failures in [1, 0] {
        let recorder = DebuggingRecorder::new();
        let _default = metrics::set_default_local_recorder(&recorder);
        let once = Once::new(cells.clone());
        let work = async |run: Run| run.in_doubt().then_some(()).ok_or("no luck");
        let job = once.every("report", HOUR, Work::Repeatable, work);
        timeout(MINUTE, job).await.unwrap_err();
        let mut found = Vec::new();
        for (key, _, _, value) in recorder.snapshotter().snapshot().into_vec() {
            if key.key().labels().any(|label| label.value() == "report") {
                found.push(match value {
                    DebugValue::Gauge(at) => {
                        (key.key().name().to_owned(), (at.0 as u64 - slot) / 5)
                    }
                    DebugValue::Counter(count) => (key.key().name().to_owned(), count),
                    DebugValue::Histogram(_) => unreachable!(),
                });
            }
        }
        found.sort();
        let expected = [
            ("quorate_job_abandoned_slots_total".to_owned(), 0),
            ("quorate_job_failures_total".to_owned(), expected_failures),
            ("quorate_job_last_success_timestamp_seconds".to_owned(), 0),
        ];
        assert_eq!(found, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_with_a_long_sleep_leaves_the_store_alone_and_is_punctual() {
    let day = 24 * HOUR;
    let store = Database::default();
    let once = Once::new(store.clone());
    let runs = Runs::default();
    let schedule = Schedule::from(day).catch_up(false).max_sleep(Duration::MAX);
    let job = once.every("job", schedule, Work::Repeatable, async |run| {
        runs.work(&run, SECOND).await
    });
    let watch = async {
        while runs.log().done.is_empty() {
            sleep(SECOND).await;
        }
        sleep(MINUTE).await;
        // Any call would end the job, and with it the test.
        store.panic_once();
        sleep(day - 2 * MINUTE).await;
        catch_panic(store.load(b"")).await.unwrap_err();
        sleep(MINUTE + SECOND).await;
    };
    tokio::select! {
        ended = job => panic!("{ended:?}"),
        () = watch => assert_eq!(runs.log().done.len(), 2),
    }
}
