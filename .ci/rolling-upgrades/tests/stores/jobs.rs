//! Processes of both versions take turns with one scheduled job.

use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use new_cells::MemoryCells;
use tokio::time::{sleep, timeout};

use crate::Old;

const PERIOD: Duration = Duration::from_secs(600);

/// Calls `every`. All jobs of the release are repeatable.
macro_rules! every {
    (old_once, $once:expr, $schedule:expr, $work:expr) => {
        $once.every("report", $schedule, $work)
    };
    (new_once, $once:expr, $schedule:expr, $work:expr) => {
        $once.every("report", $schedule, new_once::Work::Repeatable, $work)
    };
}

/// Runs the job for some time, and notes the slot of each run.
macro_rules! process {
    ($version:ident, $store:expr, $slots:expr, $time:expr) => {
        process!($version, $store, $slots, $time, PERIOD)
    };
    ($version:ident, $store:expr, $slots:expr, $time:expr, $schedule:expr) => {
        async {
            let once = $version::Once::new($store);
            let job = every!($version, once, $schedule, async |run: $version::Run| {
                $slots.lock().unwrap().push(run.slot().unwrap());
                Ok::<_, String>(())
            });
            timeout($time, job).await.unwrap_err();
        }
    };
}

/// Waits until a slot begins. The test must not have skipped any time yet.
async fn next_slot() {
    let now = SystemTime::now();
    let next = new_once::Schedule::from(PERIOD).next_slot(now).unwrap();
    sleep(next.duration_since(now).unwrap()).await;
}

#[tokio::test(start_paused = true)]
async fn both_versions_give_a_slot_the_same_key() {
    let old = old_once::Once::new(Old(Arc::new(MemoryCells::new())));
    let new = new_once::Once::new(MemoryCells::new());
    let keys = Mutex::new(Vec::new());
    let note = |scope: &str, name: &str| keys.lock().unwrap().push(format!("{scope} {name}"));
    // In the middle of a slot, the two jobs cannot fall into different slots.
    next_slot().await;
    sleep(PERIOD / 2).await;
    let old = every!(old_once, old, PERIOD, async |run: old_once::Run| {
        note(run.key().scope(), run.key().name());
    });
    let new = every!(new_once, new, PERIOD, async |run: new_once::Run| {
        note(run.key().scope(), run.key().name());
    });
    let both = async { tokio::join!(old, new) };
    timeout(PERIOD / 4, both).await.unwrap_err();
    let keys = keys.into_inner().unwrap();
    assert_eq!(keys, [keys[0].clone(), keys[0].clone()]);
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
#[tokio::test(start_paused = true)]
async fn each_version_recognises_the_schedule_of_the_other() {
    let cells = MemoryCells::new();
    let old = Old(Arc::new(cells.clone()));
    let slots = Mutex::new(Vec::<SystemTime>::new());
    let runs = || slots.lock().unwrap().len();
    let old_schedule = || old_once::Schedule::from(PERIOD).catch_up(false);
    let new_schedule = || new_once::Schedule::from(PERIOD).catch_up(false);
    let time = PERIOD / 100;
    // No slot begins while a process runs.
    next_slot().await;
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

/// One short-lived process begins the wait for a crashed attempt of the release, and another one
/// ends it. Each case needs its own runtime, because a new store starts at the real wall clock.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn take_over_with_short_lived_processes(old_begins: bool, old_ends: bool) {
    let cells = MemoryCells::new();
    let old = Old(Arc::new(cells.clone()));
    let slots = Mutex::new(Vec::<SystemTime>::new());
    let moment = Duration::from_secs(1);
    next_slot().await;
    sleep(PERIOD / 4).await;
    let once = old_once::Once::new(old.clone());
    let killed = every!(old_once, once, PERIOD, async |run: old_once::Run| {
        slots.lock().unwrap().push(run.slot().unwrap());
        std::future::pending::<Result<(), String>>().await
    });
    timeout(moment, killed).await.unwrap_err();

    for is_old in [old_begins, old_ends, !old_ends] {
        sleep(PERIOD).await;
        if is_old {
            process!(old_once, old.clone(), slots, moment).await;
        } else {
            process!(new_once, cells.clone(), slots, moment).await;
        }
    }

    // Slot 1 is postponed during the wait.
    let slots = slots.into_inner().unwrap();
    let expected = [0, 0, 1, 2, 3].map(|number| slots[0] + number * PERIOD);
    assert_eq!(slots, expected);
}

#[test]
fn each_version_takes_over_after_a_short_lived_process() {
    for (old_begins, old_ends) in [(false, false), (false, true), (true, false)] {
        take_over_with_short_lived_processes(old_begins, old_ends);
    }
}
