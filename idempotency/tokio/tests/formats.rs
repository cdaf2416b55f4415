//! The release 0.1.0 (commit 616a96d9) wrote the cells in `format-0.1.0/cells.txt`, which never
//! changes. Each line has a name, `=` and a value in hex. All calls began at [`EPOCH`]. The
//! table names the calls of that release, whose answers are bytes of any form.
//!
//! | key | calls |
//! |---|---|
//! | `answered` | `run` with the fingerprint 7 |
//! | `committed` | `run` with `record_in` |
//! | `large` | `run` with an answer that was too large for the store |
//! | [`SLOT`] | `run` with a key from `next_slot` |
//! | `failed` | `run` with work that failed |
//! | `repeated` | the same, and then a `repeatable` run |
//! | `done`, `not-done` | the same failure, and then `resolve` |
//! | `running`, `slow` | `run`, dropped before and after the first heartbeat |
//! | `marked` | `mark_in` |
//!
//! The release 0.1.1 (commit b2e991ff) wrote `format-0.1.1/cells.txt` in the two seconds after
//! [`EPOCH`], with two hourly jobs of `every`. `done` has run, and `failing` has failed twice.
//!
//! The release 0.1.2 (commit cb5bbe81) wrote `format-0.1.2/cells.txt` in the same way. Its hourly
//! jobs also have a history.
//!
//! | job | schedule | first slot |
//! |---|---|---|
//! | `done` | a period | has run |
//! | `abandoned` | a period with `max_attempts(1)` | has failed |
//! | `waiting` | a period with `catch_up(false)` | was skipped |
//! | `cron` | `0 * * * *` in `Europe/Berlin` | was skipped |
//!
//! The release 0.1.3 (commit 13be6e4a) wrote `format-0.1.3/cells.txt` at [`EPOCH`]. `cron` has run
//! its slot of `0 23 * * *` in `Europe/Berlin`, and noted the offset. `refused` is hourly with
//! `max_attempts(1)`, and its key records an attempt without effect.
//!
//! Version 0.1.4 wrote `format-0.1.4/cells.txt`, with two hourly jobs. `crashed` was killed 15 s
//! after [`EPOCH`], and a process found it overdue an hour after `EPOCH`. `canary` has
//! `catch_up(false)`, and outlived a process with another period.

use std::sync::Mutex;
use std::time::UNIX_EPOCH;

use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use quorate_cells::{CellStore as _, Faults, FaultyCells, Swap, Swapped};
use quorate_clocks::WallTime;
use quorate_idempotency::Claim;
use quorate_idempotency_tokio::{
    AttemptToken, Fingerprint, Key, Mark, Once, Resolution, Run, Schedule, Work,
};
use tokio::time::{sleep, timeout};

use crate::world::{
    Database, Outcome, SECOND, Transaction, listed, outcome, ran, stored, succeed_at,
};

const EPOCH: WallTime = WallTime::from_millis(1_700_000_000_000);
const SLOT: &str = "report@1798453320";
/// The first attempt of each key.
const TOKEN: AttemptToken = AttemptToken(1_700_000_000_000_000);

/// The cells, and a `Once` whose store's clock shows [`EPOCH`].
async fn open() -> (Database, Once) {
    open_cells(include_str!("format-0.1.0/cells.txt")).await
}

async fn open_cells(cells: &'static str) -> (Database, Once) {
    let database = Database::default();
    for line in cells.lines() {
        let (name, hex) = line.split_once('=').unwrap();
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let value: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
        let created = database.swap(&Swap::new(name, None, value)).await;
        assert!(matches!(created, Ok(Swapped::Done { .. })));
    }
    let store = FaultyCells::new(database.clone(), Faults::NONE, 0);
    let now = store.load(b"any").await.unwrap().time.unwrap();
    store.move_clock_back(now.since(EPOCH));
    (database, Once::new(store).share_scopes_with_http())
}

fn key(name: &str) -> Key {
    Key::new("jobs", name).unwrap()
}

async fn succeed(once: &Once, name: &str) -> Outcome {
    succeed_at(once, &key(name)).await
}

#[tokio::test(start_paused = true)]
async fn answers_of_0_1_0_are_replayed_for_a_day() {
    let (_, once) = open().await;
    sleep(86_399 * SECOND).await;
    let answered = stored(&once, &key("answered"), Fingerprint(7)).await;
    assert_eq!(answered, Claim::Replay("paid".into()));
    assert_eq!(succeed(&once, "answered").await, Outcome::Mismatch);
    let again = async |_| Err("ran again");
    let answered = key("answered");
    let retry = once.call_with_fingerprint(&answered, Fingerprint(7), again);
    assert!(matches!(retry.await, Ok(())));
    for (key, claim) in [
        (key("committed"), Claim::Replay("shipped".into())),
        (key("repeated"), Claim::Replay("again".into())),
        (key("large"), Claim::AlreadyApplied),
        (key("done"), Claim::AlreadyApplied),
        (
            Key::new("#slot", SLOT).unwrap(),
            Claim::Replay("sent".into()),
        ),
    ] {
        assert_eq!(stored(&once, &key, Fingerprint(0)).await, claim, "{key:?}");
        // These answers are not JSON, so a call only learns that the work is done.
        let retry = outcome(&once, &key, &(), async |_| panic!("ran again"));
        assert_eq!(retry.await.unwrap(), Outcome::Replayed(None), "{key:?}");
    }
    sleep(SECOND).await;
    assert_eq!(succeed(&once, "answered").await, ran("first"));
}

#[tokio::test(start_paused = true)]
async fn an_attempt_of_0_1_0_is_busy_until_its_lease_and_its_heartbeat_have_ended() {
    for (name, seconds) in [("running", 30), ("slow", 40)] {
        let (_, once) = open().await;
        sleep((seconds - 1) * SECOND).await;
        assert_eq!(succeed(&once, name).await, Outcome::Busy);
        sleep(SECOND).await;
        assert_eq!(succeed(&once, name).await, Outcome::InDoubt);
        assert_eq!(succeed(&once.repeatable(), name).await, ran("again"));
    }
}

#[tokio::test(start_paused = true)]
async fn keys_in_doubt_of_0_1_0_are_listed_and_resolved() {
    let (database, once) = open().await;
    assert_eq!(succeed(&once, "failed").await, Outcome::InDoubt);
    sleep(40 * SECOND).await;
    let doubts = ["failed", "running", "slow"].map(|name| (name.to_owned(), TOKEN));
    assert_eq!(listed(&once, &database).await, doubts);
    for (name, token) in doubts {
        once.resolve(&key(&name), token, Resolution::Done)
            .await
            .unwrap();
        assert_eq!(succeed(&once, &name).await, Outcome::Replayed(None));
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_that_0_1_0_has_freed_runs_with_a_larger_token() {
    let (_, once) = open().await;
    let work = async |run: Run| {
        assert!(run.token() > TOKEN && !run.in_doubt());
        Ok("new".into())
    };
    let ended = outcome(&once, &key("not-done"), &(), work).await;
    assert_eq!(ended.unwrap(), ran("new"));
}

#[tokio::test(start_paused = true)]
async fn a_mark_of_0_1_0_stops_a_duplicate() {
    let (database, once) = open().await;
    for (name, expected) in [("marked", Mark::Duplicate), ("answered", Mark::New)] {
        let transaction = &mut Transaction::default();
        let marked = once.admit_in(&database, transaction, &key(name)).await;
        assert_eq!(marked.unwrap(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn jobs_of_0_1_1_go_on_where_they_were() {
    const CURRENT: u64 = 1_699_999_200;
    const NEXT: u64 = CURRENT + 3_600;
    for (name, expected) in [
        ("done", &[(NEXT, false)][..]),
        ("failing", &[(CURRENT, true), (NEXT, false)]),
    ] {
        let (_, once) = open_cells(include_str!("format-0.1.1/cells.txt")).await;
        let runs = Mutex::new(Vec::new());
        let job = once.every(name, 3_600 * SECOND, Work::Repeatable, async |run: Run| {
            let slot = run.slot().unwrap().duration_since(UNIX_EPOCH).unwrap();
            runs.lock().unwrap().push((slot.as_secs(), run.in_doubt()));
            Ok::<_, String>(())
        });
        timeout(3_600 * SECOND, job).await.unwrap_err();
        assert_eq!(*runs.lock().unwrap(), expected, "{name}");
    }
}

/// Starts a job of 0.1.2 some hours after [`EPOCH`], and returns the slots that it runs at once.
async fn resume(name: &str, schedule: Schedule, hours: u32) -> Vec<u64> {
    let (_, once) = open_cells(include_str!("format-0.1.2/cells.txt")).await;
    sleep(hours * 3_600 * SECOND).await;
    slots_within(60, &once, name, schedule).await
}

async fn slots_within(seconds: u32, once: &Once, name: &str, schedule: Schedule) -> Vec<u64> {
    let slots = Mutex::new(Vec::new());
    let job = once.every(name, schedule, Work::Repeatable, async |run: Run| {
        let slot = run.slot().unwrap().duration_since(UNIX_EPOCH).unwrap();
        slots.lock().unwrap().push(slot.as_secs());
        Ok::<_, String>(())
    });
    timeout(seconds * SECOND, job).await.unwrap_err();
    slots.into_inner().unwrap()
}

#[tokio::test(start_paused = true)]
async fn jobs_of_0_1_2_run_a_missed_slot_unless_their_schedule_has_changed() {
    let period = |seconds: u32| Schedule::from(seconds * SECOND).catch_up(false);
    for (name, schedule) in [
        ("done", period(3_600)),
        ("abandoned", period(3_600)),
        ("waiting", period(3_600)),
        #[cfg(feature = "cron")]
        (
            "cron",
            Schedule::cron("0 * * * *", "Europe/Berlin").unwrap(),
        ),
    ] {
        assert!(resume(name, schedule.clone(), 0).await.is_empty(), "{name}");
        assert_eq!(resume(name, schedule, 1).await, [1_700_002_800], "{name}");
        assert!(resume(name, period(1_800), 1).await.is_empty(), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_of_0_1_2_reports_its_last_success() {
    let recorder = DebuggingRecorder::new();
    let _default = metrics::set_default_local_recorder(&recorder);
    assert!(resume("done", (3_600 * SECOND).into(), 0).await.is_empty());
    let mut metrics = recorder.snapshotter().snapshot().into_vec().into_iter();
    let name = "quorate_job_last_success_timestamp_seconds";
    let (.., value) = metrics.find(|(key, ..)| key.key().name() == name).unwrap();
    assert_eq!(value, DebugValue::Gauge(1_700_000_000.0.into()));
}

#[tokio::test(start_paused = true)]
async fn an_attempt_of_0_1_3_without_effect_permits_another() {
    let (_, once) = open_cells(include_str!("format-0.1.3/cells.txt")).await;
    let schedule = Schedule::from(3_600 * SECOND).max_attempts(1);
    let slots = slots_within(60, &once, "refused", schedule).await;
    assert_eq!(slots, [1_699_999_200]);
}

#[cfg(feature = "cron")]
#[tokio::test(start_paused = true)]
async fn a_cron_job_of_0_1_3_goes_on_and_extends_its_offsets() {
    const NEXT: u64 = 1_699_999_200 + 86_400;
    let (database, once) = open_cells(include_str!("format-0.1.3/cells.txt")).await;
    let offsets = async || {
        let seen = database.load(b"schedule-offsets/europe/berlin/cron").await;
        seen.unwrap().entry.unwrap().value
    };
    let mut expected = offsets().await.to_vec();
    expected.extend((NEXT * 1_000_000_000).to_le_bytes());
    expected.extend(3_600_i32.to_le_bytes());
    let schedule = Schedule::cron("0 23 * * *", "Europe/Berlin").unwrap();
    let slots = slots_within(60, &once, "cron", schedule.clone().catch_up(true)).await;
    assert!(slots.is_empty());
    sleep(86_400 * SECOND).await;
    assert_eq!(slots_within(60, &once, "cron", schedule).await, [NEXT]);
    assert_eq!(offsets().await, expected);
}

#[tokio::test(start_paused = true)]
async fn jobs_of_0_1_4_keep_their_wait_and_their_displaced_schedule() {
    let (_, once) = open_cells(include_str!("format-0.1.4/cells.txt")).await;
    let hourly = || Schedule::from(3_600 * SECOND).catch_up(false);
    sleep(3_620 * SECOND).await;
    assert!(slots_within(1, &once, "crashed", hourly()).await.is_empty());
    sleep(3_600 * SECOND).await;
    let slots = [1_699_999_200, 1_700_002_800, 1_700_006_400];
    assert_eq!(slots_within(1, &once, "crashed", hourly()).await, slots);
    assert_eq!(slots_within(1, &once, "canary", hourly()).await, slots[2..]);
}

/// A process whose rules have Berlin two hours ahead of UTC has run its 23:00, an hour before ours.
#[cfg(feature = "cron")]
#[tokio::test(start_paused = true)]
async fn the_offsets_of_a_job_have_a_fixed_format() {
    let progress = "schedule/job=010020bac1fd9897170020bac1fd9897170100000000";
    let offsets = "schedule-offsets/europe/berlin/job=010020bac1fd989717201c0000";
    for (cells, expected) in [(vec![progress], 1), (vec![progress, offsets], 0)] {
        let (_, once) = open_cells(cells.join("\n").leak()).await;
        let runs = Mutex::new(0);
        let schedule = Schedule::cron("0 23 * * *", "Europe/Berlin").unwrap();
        let job = once.every(
            "job",
            schedule.catch_up(true),
            Work::Repeatable,
            async |_| {
                *runs.lock().unwrap() += 1;
            },
        );
        timeout(60 * SECOND, job).await.unwrap_err();
        assert_eq!(*runs.lock().unwrap(), expected);
    }
}
