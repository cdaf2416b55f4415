//! Callers that share a bundle.

use tokio::runtime::{Builder, Runtime};

use super::*;
use crate::writer::Route;

async fn concurrently(script: &Arc<Script>, count: usize) -> Vec<Result<u64, Error>> {
    join_all((0..count).map(|_| begin(script.write())).collect()).await
}

#[tokio::test(start_paused = true)]
async fn writes_share_one_attempt_once_a_few_are_open() {
    let script = Script::new(&[Hang; 4]);
    let _alone = [(); 4].map(|()| begin(script.write()));
    assert_eq!(show(&concurrently(&script, 3).await), "1 2 3");
    assert_eq!(script.sizes(), [1, 1, 1, 1, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_bundle_is_bounded_in_count_and_in_bytes() {
    let script = Script::sharing(&[]);
    concurrently(&script, 600).await;
    assert_eq!(script.sizes(), [256, 256, 88]);

    let script = Script::sharing(&[]);
    let sizes = [32 << 10; 9].into_iter().chain([MAX_BUNDLE_BYTES]);
    let writes = sizes.map(|bytes| script.write_within(with_size(bytes), PATIENCE));
    join_all(writes.collect()).await;
    assert_eq!(script.sizes(), [1, 4, 4, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_bundle_that_partly_ran_retries_only_the_rest_with_the_same_tickets() {
    let script = Script::sharing(&[Run, NoLeader, Run, LoseAnswer, Run, NoLeader]);
    assert_eq!(show(&concurrently(&script, 4).await), "1 4 2 3");
    assert_eq!(script.sizes(), [4, 2, 1]);
    let sent = script.sent();
    assert_eq!(sent[4..], [sent[1], sent[3], sent[3]]);
    assert_eq!(script.runs(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_result_does_not_wait_for_the_retry_of_another_write() {
    let script = Script::sharing(&[NoLeader, Run, Hang]);
    let _retried = begin(script.write());
    assert_eq!(timeout(SECOND, script.write()).await.unwrap().unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn only_writes_that_cannot_have_run_leave_an_ended_session() {
    let script = Script::sharing(&[NoLeader, LoseAnswer, NoLeader, Expire]);
    assert_eq!(show(&concurrently(&script, 3).await), "2 Unknown 3");
    assert_eq!(script.sizes(), [3, 3, 2]);

    // The doubt arises in the attempt that finds the session ended.
    let script = Script::sharing(&[Run, LoseAnswer, Expire]);
    assert_eq!(show(&concurrently(&script, 3).await), "1 Unknown 3");
    assert_eq!(script.sizes(), [3, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_refused_command_fails_no_other() {
    let script = Script::sharing(&[Run, Refuse, LoseAnswer, Run]);
    assert_eq!(show(&concurrently(&script, 4).await), "1 Refused 2 3");
}

#[tokio::test(start_paused = true)]
async fn cancelled_writes_are_not_sent_again_and_the_others_go_on() {
    let script = Script::sharing(&[NoLeader, NoLeader, Hang]);
    let [first, second, third, fourth] = [(); 4].map(|()| begin(script.write()));
    drop(first);
    run_tasks().await;
    drop(second);
    script.resume();
    assert_eq!(show(&[third.await, fourth.await]), "2 1");
    assert_eq!(script.sizes(), [3, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_bundle_ends_with_its_last_caller() {
    let script = Script::sharing(&[Hang]);
    drop([(); 2].map(|()| begin(script.write())));
    let callers = [(); 3].map(|()| begin(script.write()));
    run_tasks().await;
    drop(callers);
    run_tasks().await;
    assert_eq!(Arc::strong_count(&script), 1, "a task still runs");
    assert_eq!(script.write().await.unwrap(), 1);
    assert_eq!(script.sizes(), [3, 1]);
    let last = script.sent()[3];
    assert_eq!(last.first_open, last.sequence);
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_is_not_polled_blocks_neither_its_bundle_nor_the_next() {
    let script = Script::sharing(&[]);
    let first = begin(script.write());
    assert_eq!(timeout(SECOND, script.write()).await.unwrap().unwrap(), 2);
    assert_eq!(timeout(SECOND, script.write()).await.unwrap().unwrap(), 3);
    assert_eq!(script.sizes(), [2, 1]);
    assert_eq!(script.sent()[2].first_open, 2);
    assert_eq!(first.await.unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn each_write_keeps_its_own_deadline() {
    // More timeouts than bundles can fill at once.
    let script = &Script::sharing(&[Hang; 12]);
    let start = tokio::time::Instant::now();
    let writes = (1..=12).map(|seconds| async move {
        let result = script.write_within(plain(), seconds * SECOND).await;
        assert_eq!(show(&[result]), "Unknown");
        assert_eq!(start.elapsed().as_secs(), u64::from(seconds));
    });
    join_all(writes.collect()).await;
}

fn runtime() -> Runtime {
    let mut builder = Builder::new_current_thread();
    builder.enable_time().start_paused(true).build().unwrap()
}

#[test]
fn a_write_does_not_join_a_bundle_on_the_idle_runtime_of_another_thread() {
    let script = Script::sharing(&[]);
    let idle = runtime();
    let _entered = idle.enter();
    let _first = begin(script.write());
    let write = || runtime().block_on(async { timeout(SECOND, script.write()).await });
    let result = std::thread::scope(|scope| scope.spawn(write).join().unwrap());
    assert_eq!(result.unwrap().unwrap(), 1);
}

/// A script whose timers and standby are on the returned runtime.
fn with_standby(steps: &[Step]) -> (Arc<Script>, Runtime) {
    let standby = runtime();
    let script = standby.block_on(async { Script::sharing(steps) });
    standby.block_on(async { script.standby() });
    (script, standby)
}

#[test]
fn a_cancelled_write_releases_its_number_although_its_runtime_is_idle() {
    let (script, standby) = with_standby(&[Hang]);
    let idle = runtime();
    idle.block_on(async { timeout(SECOND, script.write()).await.unwrap_err() });
    standby.block_on(run_tasks());
    assert_eq!(standby.block_on(script.write()).unwrap(), 1);
    assert_eq!(script.sent()[1].first_open, 1);
}

#[test]
fn a_bundle_goes_on_when_its_runtime_shuts_down() {
    let (script, standby) = with_standby(&[Hang]);
    let mut write = Box::pin(script.write());
    runtime().block_on(async { timeout(SECOND, &mut write).await.unwrap_err() });
    script.resume();
    assert_eq!(standby.block_on(write).unwrap(), 1);
    assert_eq!(script.sizes(), [1]);
}

#[tokio::test(start_paused = true)]
async fn a_lone_write_that_is_not_polled_is_retried_and_releases_its_number() {
    let script = Script::new(&[NoLeader, LoseAnswer]);
    let first = begin(script.write());
    run_tasks().await;
    let others = timeout(SECOND, script.write_many(MAX_OPEN_WRITES)).await;
    assert!(others.unwrap().iter().all(Result::is_ok));
    assert_eq!(first.await.unwrap(), 1);
}
