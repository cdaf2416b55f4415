//! Databases that go back, and then pass the position of a lost write.

use quorate_session_sqlx::Guarantees;
use quorate_test_kit::Proxy;

use crate::*;

const ADVANCE: &str = "select pg_logical_emit_message(true, '', repeat('x', 1000000))";

async fn is_told_once(mut user: User, replicas: &PgReplicas, error: &str, name: &str) {
    assert_eq!(user.read(replicas).await, error);
    for _ in 0..2 {
        let found = user.read(replicas).await;
        assert!(found.starts_with(name), "{found}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_loss_is_reported_once() {
    let Some(old) = start().await else { return };
    let new = old.standby().unwrap();
    let follower = old.standby().unwrap();
    let address = Proxy::start(old.port());
    // Each of these processes first hears of the failover through a read.
    let [one, other] = [&follower, &new].map(|it| replicas(address.port(), &[it.port()]));
    let mut kept = User::named(&one, "Ann").await;
    for (replicas, standby) in [(&one, &follower), (&other, &new)] {
        catch_up(standby, &old).await;
        assert_eq!(kept.read(replicas).await, "Ann@standby");
        disconnect(standby).await;
    }
    let lost = User::named(&one, "Bob").await;
    assert_eq!(
        lost.clone().read(&replicas(new.port(), &[])).await,
        "NoPrimary"
    );

    sql(&new, "select pg_promote()").await;
    sql(&new, ADVANCE).await;
    // The promoted standby is further than the token, in another history.
    assert_eq!(lost.clone().read(&other).await, "Bob@primary");
    // The old primary and its standby have the write, or a position, that no longer counts.
    let stale = replicas(new.port(), &[old.port(), follower.port()]);
    is_told_once(lost.clone(), &stale, "Lost", "Ann@primary").await;

    drop(old);
    address.move_to(new.port());
    set(&follower, &format!("primary_conninfo = '{}'", new.url())).await;
    catch_up(&follower, &new).await;
    for replicas in [&one, &other] {
        is_told_once(lost.clone(), replicas, "Lost", "Ann@").await;
        assert_eq!(kept.clone().read(replicas).await, "Ann@primary");
    }

    let mut writing = lost.clone();
    writing.run(&one, "select").await.unwrap();
    is_told_once(writing, &one, "PossiblyLost", "Ann@").await;
    let proven = one.clone().with_proven_losses_only();
    is_told_once(lost.clone(), &proven, "Lost", "Ann@").await;
    let mut writing = lost.clone();
    writing.run(&proven, "select").await.unwrap();
    is_told_once(writing, &proven, "PossiblyLost", "Ann@").await;
    let causal = one.clone().with_guarantees(Guarantees::CAUSAL);
    let mut writing = lost;
    assert!(matches!(
        writing.run(&causal, "select").await,
        Err(SessionError::Lost)
    ));
    writing.run(&causal, "select").await.unwrap();

    sql(&new, "grant pg_read_all_stats to app").await;
    kept.read_until(&one, "Ann@standby").await;

    // A second failover, which loses nothing.
    drop(new);
    sql(&follower, "select pg_promote()").await;
    address.move_to(follower.port());
    User::named(&one, "Cy").await;
    // Until its next checkpoint, the primary itself shows where its timeline comes from.
    sql(&follower, "checkpoint").await;
    is_told_once(
        kept.clone(),
        &replicas(follower.port(), &[]),
        "PossiblyLost",
        "Cy@",
    )
    .await;
    assert_eq!(kept.read(&one).await, "Cy@primary");

    crash_before_the_log_is_written(&follower).await;
    restore_into_a_new_database(&follower).await;
}

async fn crash_before_the_log_is_written(primary: &Postgres) {
    let replicas = replicas(primary.port(), &[]);
    sql(primary, "checkpoint").await;
    set(primary, "wal_writer_delay = '10s'").await;
    let hasty = "set local synchronous_commit = off; update person set name = 'Ed'";
    // The server can write its log just before the crash.
    let (mut kept, lost) = eventually("a lost commit", async || {
        let kept = User::named(&replicas, "Di").await;
        let mut lost = User::default();
        sql(primary, ADVANCE).await;
        lost.run(&replicas, hasty).await.unwrap();
        crash(primary).await;
        (sql(primary, READ).await == "Di@primary").then_some((kept, lost))
    })
    .await;
    sql(primary, ADVANCE).await;
    is_told_once(lost, &replicas, "Lost", "Di@").await;
    assert_eq!(kept.read(&replicas).await, "Di@primary");
}

async fn restore_into_a_new_database(primary: &Postgres) {
    let user = User::named(&replicas(primary.port(), &[]), "Flo").await;
    sql(primary, "create database postgres2").await;
    let restored = pool(&(primary.url() + "2"));
    restored.execute(TABLE).await.unwrap();
    is_told_once(
        user,
        &PgReplicas::new(restored, []),
        "PossiblyLost",
        "nobody@",
    )
    .await;
}
