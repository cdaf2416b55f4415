//! Cron schedules through deploys and on the nights when the clocks change, with paused time.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::{Duration, UNIX_EPOCH};

use quorate_cells::{CellStore as _, MemoryCells, Swap};
use quorate_idempotency_tokio::{Once, Schedule, Work};
use tokio::time::{advance, timeout};

/// 2060-03-28 and 2060-10-31, 00:00 UTC. An hour later, the clocks of Europe change.
const SPRING: u64 = 2_847_657_600;
const AUTUMN: u64 = 2_866_406_400;
const DAY: Duration = Duration::from_secs(86_400);

/// The minutes after `from` at which slots ran within `hours`. `from` is in seconds since 1970.
/// The process is replaced every seven minutes, so it also starts within each odd hour.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn runs(expression: &str, zone: &str, from: u64, hours: u64) -> Vec<u64> {
    let cells = MemoryCells::new();
    let runs = Mutex::new(Vec::new());
    let now = async || cells.load(b"").await.unwrap().time.unwrap().as_millis() / 1_000;
    advance(Duration::from_secs(from - now().await)).await;
    let schedule = Schedule::cron(expression, zone).unwrap();
    for _ in 0..hours * 60 / 7 {
        let once = Once::new(cells.clone());
        let job = once.every("job", schedule.clone(), Work::Repeatable, async |run| {
            let slot = run.slot().unwrap().duration_since(UNIX_EPOCH)?.as_secs();
            if slot >= from {
                let late = now().await - slot;
                runs.lock().unwrap().push(((slot - from) / 60, late));
            }
            anyhow::Ok(())
        });
        timeout(Duration::from_secs(7 * 60), job).await.unwrap_err();
    }
    let (minutes, late): (_, Vec<_>) = runs.into_inner().unwrap().into_iter().unzip();
    assert!(late.iter().all(|late| *late <= 1), "{late:?}");
    minutes
}

#[test]
fn berlin_skips_an_hour() {
    // 02:00 becomes 03:00.
    let runs = |expression, hours| runs(expression, "Europe/Berlin", SPRING, hours);
    assert_eq!(runs("0 3 * * *", 26), [60, 25 * 60]);
    assert_eq!(runs("30 2 * * *", 26), [60, 24 * 60 + 30]);
    assert_eq!(runs("30 2,14 * * SUN", 26), [60, 12 * 60 + 30]);
    assert_eq!(runs("30 * * * *", 3), [30, 90, 150]);
}

#[test]
fn berlin_repeats_an_hour() {
    // 03:00 becomes 02:00.
    let runs = |expression, hours| runs(expression, "Europe/Berlin", AUTUMN, hours);
    assert_eq!(runs("0 3 * * *", 27), [2 * 60, 26 * 60]);
    assert_eq!(runs("30 2 * * *", 27), [30, 25 * 60 + 30]);
    assert_eq!(runs("15,45 2 * * 0", 27), [15, 45]);
    assert_eq!(runs("30 * * * *", 3), [30, 90, 150]);
}

#[test]
fn the_azores_skip_and_repeat_midnight() {
    let runs = |from| runs("@daily", "Atlantic/Azores", from - 3_600, 27);
    assert_eq!(runs(SPRING), [2 * 60, 25 * 60]);
    assert_eq!(runs(AUTUMN), [60, 26 * 60]);
}

#[test]
fn a_schedule_is_read_as_people_write_it_or_refused_with_its_text() {
    for expression in [
        " 0\t3  * * mon-fri\r\n",
        "0/15 * * * *",
        "0 0 3 * * ?",
        "0 0 29 2 *",
        "0 9 */2 * *",
        "0 9 1-7 * +*/7",
        "0 9 7 * fri",
        "0 0 9 ? * MON-FRI",
        "0 0 9 ? * FRI#2",
        "0 0 9 */2 * ?",
    ] {
        Schedule::cron(expression, "europe/berlin\n").unwrap();
    }
    for (expression, zone) in [
        ("03:00", "UTC"),
        ("0 24 * * *", "UTC"),
        ("0 0 30 2 *", "UTC"),
        ("*/0 * * * *", "UTC"),
        ("@reboot", "UTC"),
        // In a crontab, the first Sunday, and Mondays with an odd date.
        ("0 9 1-7 * */7", "UTC"),
        ("0 9 */2 * 1", "UTC"),
        // In Quartz, Monday to Friday.
        ("0 0 9 ? * 2-6", "UTC"),
        ("0 3 * * *", "Berlin"),
    ] {
        let error = Schedule::cron(expression, zone).unwrap_err().to_string();
        assert!(
            error.contains(&format!("{expression:?} in {zone:?}")),
            "{error}"
        );
    }
}

/// Runs a replica for `days`. Returns the number of its runs.
async fn deploy(cells: &MemoryCells, schedule: Schedule, days: u32) -> u32 {
    let runs = AtomicU32::new(0);
    let once = Once::new(cells.clone());
    let job = once.every("invoices", schedule, Work::Repeatable, async |_| {
        runs.fetch_add(1, Relaxed);
    });
    timeout(DAY * days, job).await.unwrap_err();
    runs.into_inner()
}

fn utc(expression: &str) -> Schedule {
    Schedule::cron(expression, "UTC").unwrap()
}

/// A store whose clock shows 28 March.
async fn in_spring() -> MemoryCells {
    let cells = MemoryCells::new();
    let now = cells.load(b"").await.unwrap().time.unwrap().as_millis() / 1_000;
    advance(Duration::from_secs(SPRING - now)).await;
    cells
}

#[tokio::test(start_paused = true)]
async fn a_new_or_changed_job_waits_for_its_next_slot() {
    let cells = in_spring().await;
    assert_eq!(deploy(&cells, utc("0 9 1 * *"), 1).await, 0);
    // Nobody runs on the first of April, so the next replica makes up for it.
    advance(DAY * 5).await;
    assert_eq!(deploy(&cells, utc(" 0  9 1 * *"), 1).await, 1);
    for changed in ["1 9 1 * *", "0 9 1,2 * *", "0 9 1 * *", "0 9 1,2 * *"] {
        assert_eq!(deploy(&cells, utc(changed), 1).await, 0, "{changed}");
    }
    let elsewhere = Schedule::cron("0 9 1,2 * *", "America/Lima").unwrap();
    assert_eq!(deploy(&cells, elsewhere, 1).await, 0);
    assert_eq!(deploy(&cells, utc("0 9 3 * *").catch_up(true), 1).await, 1);
    assert_eq!(deploy(&cells, utc("0 9 * * *"), 2).await, 2);
}

#[tokio::test(start_paused = true)]
async fn replicas_with_the_old_and_the_new_schedule_lose_no_slot() {
    let cells = in_spring().await;
    let runs = tokio::join!(
        deploy(&cells, utc("0 9 * * *"), 3),
        deploy(&cells, utc("0 21 * * *"), 3)
    );
    assert_eq!(runs, (3, 3));
}

#[tokio::test(start_paused = true)]
async fn progress_of_0_1_1_counts_only_for_a_schedule_that_has_its_slot() {
    for (expression, expected) in [("0 0 * * SUN,MON", 1), ("1 0 * * SUN,MON", 0)] {
        let cells = MemoryCells::new();
        let slot = (SPRING * 1_000_000_000).to_le_bytes();
        let done = [&[1][..], &slot, &slot, &[1, 0, 0, 0, 0]].concat();
        let _ = cells
            .swap(&Swap::new("schedule/invoices", None, done))
            .await;
        let now = cells.load(b"").await.unwrap().time.unwrap().as_millis() / 1_000;
        // The slot was on a Sunday, and this is a later Wednesday.
        let wednesday = (0..).map(|weeks| SPRING + (3 + 7 * weeks) * 86_400);
        let wednesday = wednesday.into_iter().find(|at| *at > now).unwrap();
        advance(Duration::from_secs(wednesday - now)).await;
        assert_eq!(deploy(&cells, utc(expression), 1).await, expected);
    }
}
