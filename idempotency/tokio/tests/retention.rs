//! How long answers, marks and keys in doubt are kept.

use std::time::Duration;

use quorate_cells::ListCells as _;
use quorate_idempotency::Class;
use quorate_idempotency_tokio::shell::{self, Ending};
use quorate_idempotency_tokio::{Fingerprint, Key, Mark, Once, Policy, Remember, Resolution, Work};
use tokio::time::{sleep, timeout};

use crate::world::{Database, LEASE, Outcome, Transaction, fail, hang, key, listed, succeed};

const HOUR: Duration = Duration::from_secs(3_600);
const DAY: Duration = Duration::from_secs(86_400);
/// The last of the days on which [`days_kept`] looks.
const ALWAYS: u32 = 40;

/// For each prefix, the number of whole days for which the store keeps a cell with it.
async fn days_kept<const N: usize>(database: &Database, prefixes: [&str; N]) -> [u32; N] {
    let mut kept = [0; N];
    // Each look is an hour before the end of a day.
    sleep(DAY - HOUR).await;
    for day in 1..=ALWAYS {
        database.cells.remove_expired();
        for (prefix, kept) in prefixes.iter().zip(&mut kept) {
            let page = database.list(prefix.as_bytes(), None).await.unwrap();
            if !page.cells.is_empty() {
                *kept = day;
            }
        }
        sleep(DAY).await;
    }
    kept
}

async fn resolve(once: &Once, database: &Database, key: &Key) {
    let token = listed(once, database).await[0].1;
    once.resolve(key, token, Resolution::Done).await.unwrap();
}

/// The days of the answers, and those of the doubts.
async fn days_of_calls(settings: impl FnOnce(Once) -> Once) -> (u32, u32) {
    let database = Database::default();
    let once = settings(Once::new(database.clone()));
    fail(&once, "resolved").await;
    resolve(&once, &database, &key("resolved")).await;
    succeed(&once, "done").await;
    let committed = key("committed");
    let committed = once.call(&committed, &(), |run| database.work(run, ""));
    committed.await.unwrap();
    let mut transaction = Transaction::default();
    let mark = once.admit_in(&database, &mut transaction, &key("a")).await;
    assert_eq!(mark.unwrap(), Mark::New);
    database.commit(transaction).await.unwrap();
    fail(&once, "failed").await;
    hang(&once, "crashed").await.abort();
    let cells = [
        "idempotency/5/#jobs/done",
        "idempotency/5/#jobs/committed",
        "idempotency/5/#jobs/resolved",
        "done/",
        "idempotency/5/#jobs/failed",
        "idempotency/5/#jobs/crashed",
    ];
    let [done, others @ .., failed, crashed] = days_kept(&database, cells).await;
    assert_eq!((others, crashed), ([done; 3], failed));
    (done, failed)
}

fn short_lease() -> Policy {
    Policy {
        lease: LEASE / 2,
        ..Policy::default()
    }
}

fn answers_for(days: u32) -> Policy {
    Policy {
        success: Remember::Replay { retain: days * DAY },
        ..Policy::default()
    }
}

fn doubts_for(days: u32) -> Policy {
    Policy {
        abandoned: days * DAY,
        ..Policy::default()
    }
}

#[tokio::test(start_paused = true)]
async fn by_default_an_answer_lasts_eight_days_and_a_doubt_until_it_is_resolved() {
    assert_eq!(days_of_calls(|once| once).await, (8, ALWAYS));
    assert_eq!(days_of_calls(Once::repeatable).await, (8, 8));
}

#[tokio::test(start_paused = true)]
async fn a_doubt_is_still_listed_and_resolved_after_years() {
    for database in Database::with_and_without_clock() {
        let once = Once::new(database.clone());
        hang(&once, "a").await.abort();
        sleep(1_000 * DAY).await;
        database.cells.remove_expired();
        assert_eq!(succeed(&once, "a").await, Outcome::InDoubt);
        resolve(&Once::new(database.clone()), &database, &key("a")).await;
        assert_eq!(succeed(&once, "a").await, Outcome::Replayed(None));
    }
}

#[tokio::test(start_paused = true)]
async fn a_policy_changes_only_the_times_that_it_sets() {
    for (policy, of_calls, if_repeatable) in [
        (short_lease(), (8, ALWAYS), (8, 8)),
        (answers_for(2), (2, ALWAYS), (2, 8)),
        (answers_for(30), (30, ALWAYS), (30, 30)),
        (doubts_for(2), (8, 2), (8, 2)),
    ] {
        let set = |once: Once| once.policy(policy).unwrap();
        assert_eq!(days_of_calls(set).await, of_calls, "{policy:?}");
        let days = days_of_calls(|once| set(once.repeatable())).await;
        assert_eq!(days, if_repeatable, "{policy:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn keep_for_sets_the_time_of_answers_and_of_doubts() {
    for (time, days) in [(DAY, 1), (30 * DAY, 30), (Duration::MAX, ALWAYS)] {
        assert_eq!(
            days_of_calls(|once| once.keep_for(time)).await,
            (days, days)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn keep_for_and_policy_do_not_undo_each_other() {
    for (policy, expected) in [
        (short_lease(), (3, 3)),
        (answers_for(2), (3, 3)),
        (answers_for(30), (30, 30)),
        (doubts_for(30), (3, 30)),
    ] {
        let before = |once: Once| once.keep_for(3 * DAY).policy(policy).unwrap();
        let after = |once: Once| once.policy(policy).unwrap().keep_for(3 * DAY);
        assert_eq!(days_of_calls(before).await, expected, "{policy:?}");
        assert_eq!(days_of_calls(after).await, expected, "{policy:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn calls_in_a_shared_scope_have_the_times_of_all_calls() {
    let database = Database::default();
    let once = Once::new(database.clone()).share_scopes_with_http();
    for (name, result) in [("done", Ok(())), ("failed", Err("no luck"))] {
        let key = Key::new("shop", name).unwrap();
        let _ = once.call(&key, &(), async |_| result).await;
    }
    let cells = ["idempotency/4/shop/done", "idempotency/4/shop/failed"];
    assert_eq!(days_kept(&database, cells).await, [8, ALWAYS]);
}

#[tokio::test(start_paused = true)]
async fn a_call_in_a_shared_scope_keeps_its_time_if_a_tool_without_settings_resolves_it() {
    let database = Database::default();
    let once = Once::new(database.clone()).share_scopes_with_http();
    let key = Key::new("shop", "a").unwrap();
    let failed = once.call(&key, &(), async |_| Err::<(), _>("no luck"));
    failed.await.unwrap_err();
    resolve(&Once::new(database.clone()), &database, &key).await;
    assert_eq!(days_kept(&database, ["idempotency/"]).await, [8]);
}

#[tokio::test(start_paused = true)]
async fn the_keys_of_the_http_layer_last_a_day_also_in_doubt() {
    let database = Database::default();
    let once = Once::new(database.clone());
    for (name, class) in [
        ("resolved", Class::Indeterminate),
        ("done", Class::Success),
        ("failed", Class::Indeterminate),
    ] {
        let key = Key::new("ann", name).unwrap();
        let run = shell::claim(&once, &key, Fingerprint(0)).await.unwrap();
        let ending = Ending {
            class,
            record: None,
            frees_key: false,
            shorten: |_| None,
        };
        shell::report(&run.unwrap(), ending).await.unwrap();
        if name == "resolved" {
            resolve(&once, &database, &key).await;
        }
    }
    let cells = [
        "idempotency/3/ann/resolved",
        "idempotency/3/ann/done",
        "idempotency/3/ann/failed",
    ];
    assert_eq!(days_kept(&database, cells).await, [1; 3]);
}

#[tokio::test(start_paused = true)]
async fn the_key_of_a_slot_lasts_a_day_also_in_doubt() {
    for result in [Ok(()), Err("no luck")] {
        let database = Database::default();
        let once = Once::new(database.clone());
        let job = once.every("job", HOUR, Work::Repeatable, async |_| result);
        timeout(LEASE, job).await.unwrap_err();
        assert_eq!(days_kept(&database, ["idempotency/"]).await, [1]);
    }
}
