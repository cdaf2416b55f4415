//! The clean stop.

use std::sync::Mutex;
use std::time::Duration;

use quorate_idempotency_tokio::{Once, Work};
use tokio::time::{Instant, sleep, timeout};

use crate::world::{Database, SECOND, key};

#[tokio::test(start_paused = true)]
async fn a_drain_waits_for_spawned_work_of_all_clones() {
    let once = Once::new(Database::default());
    let began = Instant::now();
    drop(
        once.clone()
            .repeatable()
            .spawn(key("a"), (), async |_, ()| {
                sleep(100 * SECOND).await;
                anyhow::Ok(7)
            }),
    );
    once.drain().await;
    assert_eq!(began.elapsed().as_secs(), 100);
    let retry = once.call(&key("a"), &(), async |_| anyhow::Ok(8)).await;
    assert_eq!(retry.unwrap(), 7);
}

#[tokio::test(start_paused = true)]
async fn a_drain_lets_a_slot_finish_and_starts_no_other() {
    let database = Database::default();
    let log = Mutex::new(Vec::new());
    let replica = async |once: &Once, name| {
        let job = once.every("job", SECOND, Work::Repeatable, async |run| {
            log.lock().unwrap().push((name, "begins", run.in_doubt()));
            sleep(4 * SECOND).await;
            log.lock().unwrap().push((name, "ends", run.in_doubt()));
        });
        job.await.unwrap();
    };
    let old = Once::new(database.clone());
    let stop = async {
        sleep(SECOND).await;
        old.drain().await;
        assert_eq!(log.lock().unwrap().len(), 2);
        sleep(Duration::from_secs(600)).await;
    };
    tokio::select! {
        () = replica(&old, "old") => unreachable!(),
        () = stop => {}
    }
    let new = Once::new(database);
    timeout(SECOND, replica(&new, "new")).await.unwrap_err();
    let expected = [("old", "begins"), ("old", "ends"), ("new", "begins")];
    assert_eq!(
        *log.lock().unwrap(),
        expected.map(|(who, what)| (who, what, false))
    );
}
