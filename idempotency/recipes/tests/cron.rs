//! Cron schedules on the nights when the clocks change, with paused time.

use std::sync::Mutex;
use std::time::{Duration, UNIX_EPOCH};

use quorate_cells::{CellStore as _, MemoryCells};
use quorate_idempotency_tokio::{Once, Schedule};
use tokio::time::{advance, timeout};

/// 2060-03-28 and 2060-10-31, 00:00 UTC. An hour later, the clocks of Europe change.
const SPRING: u64 = 2_847_657_600;
const AUTUMN: u64 = 2_866_406_400;

/// The minutes after `from` at which slots ran within `hours`. `from` is in seconds since 1970.
/// The process is replaced every seven minutes, so it also starts within each odd hour.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn runs(expression: &str, zone: &str, from: u64, hours: u64) -> Vec<u64> {
    let (cells, runs) = (MemoryCells::new(), Mutex::new(Vec::new()));
    let now = async || cells.load(b"").await.unwrap().time.unwrap().as_millis() / 1_000;
    advance(Duration::from_secs(from - now().await)).await;
    let schedule = Schedule::cron(expression, zone).unwrap();
    for _ in 0..hours * 60 / 7 {
        let once = Once::new(cells.clone());
        let job = once.every("job", schedule.clone(), async |run| {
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
    ] {
        Schedule::cron(expression, "europe/berlin\n").unwrap();
    }
    for (expression, zone) in [
        ("03:00", "UTC"),
        ("0 24 * * *", "UTC"),
        ("0 0 30 2 *", "UTC"),
        ("*/0 * * * *", "UTC"),
        ("@reboot", "UTC"),
        ("0 3 * * *", "Berlin"),
    ] {
        let error = Schedule::cron(expression, zone).unwrap_err().to_string();
        assert!(
            error.contains(&format!("{expression:?} in {zone:?}")),
            "{error}"
        );
    }
}
