//! Several commands in one call.

use super::*;

fn refused() -> Result<Command, Error> {
    Err(Error::Refused("it is bad".to_owned()))
}

#[tokio::test(start_paused = true)]
async fn a_call_without_a_valid_command_sends_nothing() {
    for script in [Script::new(&[]), Script::sharing(&[])] {
        assert!(script.write_many(0).await.is_empty());
        let results = script.write_each(vec![refused()], PATIENCE).await;
        assert_eq!(show(&results), "Refused");
        run_tasks().await;
        assert!(script.sizes().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_call_runs_in_order_in_several_bundles() {
    let mut steps = [Run; MAX_BUNDLE_WRITES];
    steps[MAX_BUNDLE_WRITES - 1] = NoLeader;
    let script = Script::new(&steps);
    let results = script.write_many(MAX_OPEN_WRITES).await;
    assert!(results.into_iter().map(Result::unwrap).eq(1..=4_096));
    assert_eq!(script.sizes(), [1_024, 1, 1_024, 1_024, 1_024]);
}

#[tokio::test(start_paused = true)]
async fn large_commands_are_split_by_their_bytes() {
    let script = Script::new(&[]);
    let half = MAX_BUNDLE_BYTES / 2;
    let commands = [half, half, 1, 3 * half, 1].map(|bytes| Ok(with_size(bytes)));
    let results = script.write_each(commands.into(), PATIENCE).await;
    assert_eq!(show(&results), "1 2 3 4 5");
    assert_eq!(script.sizes(), [2, 1, 1, 1]);
}

#[tokio::test(start_paused = true)]
async fn refused_commands_keep_their_places() {
    for script in [Script::new, Script::sharing] {
        let commands = vec![refused(), Ok(plain()), Ok(plain()), refused(), Ok(plain())];
        let results = script(&[Run, Refuse]).write_each(commands, PATIENCE).await;
        assert_eq!(show(&results), "Refused 1 Refused Refused 2");
    }
}

#[tokio::test(start_paused = true)]
async fn each_result_of_a_large_call_keeps_its_place() {
    for script in [Script::new, Script::sharing] {
        let mut commands = vec![Ok(plain()); 200];
        commands[1] = refused();
        let script = script(&[NoLeader, Refuse, LoseAnswer]);
        let results = script.write_each(commands, PATIENCE).await;
        assert_eq!(show(&results[..5]), "198 Refused Refused 1 2");
        assert_eq!(show(&results[199..]), "197");
        assert_eq!(script.sizes(), [199, 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_call_that_is_dropped_releases_its_numbers() {
    let script = Script::new(&[Hang]);
    let call = begin(script.write_many(MAX_OPEN_WRITES));
    run_tasks().await;
    drop(call);
    let results = script.write_many(MAX_OPEN_WRITES).await;
    assert!(results.iter().all(Result::is_ok));
    assert_eq!(
        script.sizes().len(),
        1 + MAX_OPEN_WRITES / MAX_BUNDLE_WRITES
    );
}

#[tokio::test(start_paused = true)]
async fn no_command_runs_unless_all_fit_into_the_limit() {
    let script = Script::new(&[Hang]);
    let _open = begin(script.write_many(2));
    for (count, kind) in [(4_095, "NotDone"), (4_097, "Refused")] {
        let results = script.write_many(count).await;
        assert_eq!(show(&results), vec![kind; count].join(" "));
    }
    assert_eq!(show(&script.write_many(2).await), "1 2");
}

#[tokio::test(start_paused = true)]
async fn the_timeout_is_that_of_the_whole_call() {
    let script = Script::new(&[Hang, Hang]);
    let mut commands = vec![Ok(with_size(MAX_BUNDLE_BYTES)); 3];
    commands.push(refused());
    let call = begin(script.write_each(commands, 4 * SECOND));
    sleep(3 * SECOND).await;
    script.resume();
    let results = timeout(2 * SECOND, call).await.unwrap();
    assert_eq!(show(&results), "1 Unknown NotDone Refused");
    assert_eq!(script.sizes(), [1, 1]);
}
