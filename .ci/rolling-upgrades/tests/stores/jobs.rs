//! Processes of both versions take turns with one scheduled job.

use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use new_cells::MemoryCells;
use tokio::time::timeout;

use crate::Old;

const PERIOD: Duration = Duration::from_secs(600);

/// Runs the job for some time, and notes the slot of each run.
macro_rules! process {
    ($version:ident, $store:expr, $slots:expr, $time:expr) => {
        process!($version, $store, $slots, $time, PERIOD)
    };
    ($version:ident, $store:expr, $slots:expr, $time:expr, $schedule:expr) => {
        async {
            let once = $version::Once::new($store);
            let job = once.every("report", $schedule, async |run: $version::Run| {
                $slots.lock().unwrap().push(run.slot().unwrap());
                Ok::<_, String>(())
            });
            timeout($time, job).await.unwrap_err();
        }
    };
}

#[tokio::test(start_paused = true)]
async fn each_slot_runs_once_through_a_deploy_and_its_rollback() {
    let cells = MemoryCells::new();
    let old = Old(Arc::new(cells.clone()));
    let slots = Mutex::new(Vec::<SystemTime>::new());
    let time = 5 * PERIOD / 2;
    process!(old_once, old.clone(), slots, time).await;
    tokio::join!(
        process!(old_once, old.clone(), slots, time),
        process!(new_once, cells.clone(), slots, time)
    );
    process!(new_once, cells.clone(), slots, time).await;
    process!(old_once, old.clone(), slots, time).await;

    let slots = slots.into_inner().unwrap();
    assert!(slots.len() >= 10, "{slots:?}");
    for pair in slots.windows(2) {
        assert_eq!(pair[0] + PERIOD, pair[1], "{slots:?}");
    }
}

/// Without `catch_up`, a missed slot runs only if the stored history has the same schedule.
#[cfg(feature = "since-0-1-2")]
#[tokio::test(start_paused = true)]
async fn each_version_recognises_the_schedule_of_the_other() {
    use tokio::time::sleep;

    let cells = MemoryCells::new();
    let old = Old(Arc::new(cells.clone()));
    let slots = Mutex::new(Vec::<SystemTime>::new());
    let runs = || slots.lock().unwrap().len();
    let old_schedule = || old_once::Schedule::from(PERIOD).catch_up(false);
    let new_schedule = || new_once::Schedule::from(PERIOD).catch_up(false);
    let time = PERIOD / 100;
    // No slot begins while a process runs.
    new_once::next_slot("report", PERIOD).await.unwrap();
    sleep(PERIOD / 2).await;

    process!(old_once, old.clone(), slots, time, old_schedule()).await;
    assert_eq!(runs(), 0);
    sleep(PERIOD).await;
    process!(new_once, cells.clone(), slots, time, new_schedule()).await;
    assert_eq!(runs(), 1);
    sleep(PERIOD).await;
    process!(old_once, old.clone(), slots, time, old_schedule()).await;
    assert_eq!(runs(), 2);
}

/// A new process begins the wait for a crashed attempt of the release. Either version ends it.
/// Each case needs its own runtime, because a new store starts at the real wall clock.
async fn take_over_after_a_short_lived_process(rolls_back: bool) {
    use tokio::time::sleep;

    let cells = MemoryCells::new();
    let old = Old(Arc::new(cells.clone()));
    let slots = Mutex::new(Vec::<SystemTime>::new());
    let moment = Duration::from_secs(1);
    new_once::next_slot("report", PERIOD).await.unwrap();
    sleep(PERIOD / 4).await;
    let once = old_once::Once::new(old.clone());
    let killed = once.every("report", PERIOD, async |run: old_once::Run| {
        slots.lock().unwrap().push(run.slot().unwrap());
        std::future::pending::<Result<(), String>>().await
    });
    timeout(moment, killed).await.unwrap_err();

    sleep(PERIOD).await;
    process!(new_once, cells.clone(), slots, moment).await;
    sleep(PERIOD).await;
    if rolls_back {
        process!(old_once, old.clone(), slots, PERIOD / 4).await;
    }
    process!(new_once, cells.clone(), slots, moment).await;
    sleep(PERIOD).await;
    process!(old_once, old.clone(), slots, moment).await;

    // The release knows no postponed slots.
    let expected: &[u32] = if rolls_back {
        &[0, 0, 2, 3]
    } else {
        &[0, 0, 1, 2, 3]
    };
    let slots = slots.into_inner().unwrap();
    let expected = expected.iter().map(|number| slots[0] + *number * PERIOD);
    assert_eq!(slots, Vec::from_iter(expected));
}

#[tokio::test(start_paused = true)]
async fn this_version_takes_over_after_a_short_lived_process() {
    take_over_after_a_short_lived_process(false).await;
}

#[tokio::test(start_paused = true)]
async fn the_release_takes_over_after_a_short_lived_process() {
    take_over_after_a_short_lived_process(true).await;
}
