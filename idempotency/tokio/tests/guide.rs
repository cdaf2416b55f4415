//! The unit test that `docs/locks-and-keys.md` shows.

use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use quorate_cells::MemoryCells;
use quorate_idempotency_tokio::{Once, Schedule, Work};
use tokio::time::timeout;

#[tokio::test(start_paused = true)]
async fn two_replicas_send_each_report_once() {
    let cells = MemoryCells::new();
    let hour = Duration::from_secs(3_600);
    let sent = AtomicU32::new(0);
    let replica = async || {
        let once = Once::new(cells.clone());
        let schedule = Schedule::from(hour).catch_up(false);
        let send = async |_| _ = sent.fetch_add(1, Relaxed);
        let job = once.every("report", schedule, Work::AtMostOnce, send);
        timeout(5 * hour, job).await.unwrap_err();
    };
    tokio::join!(replica(), replica());
    assert_eq!(sent.into_inner(), 5);
}
