//! A user's requests reach processes of both versions, with one token.

use quorate_test_servers::Postgres;
use sqlx::{Executor, PgPool, Row};

/// Writes with one version, and returns what the other reads with the token.
macro_rules! write_then_read {
    ($writing:expr, $reading:expr, $token:expr) => {{
        let session = $writing.session(&$token);
        let mut writer = session.writer().await.unwrap();
        writer
            .execute("update total set sum = sum + 1")
            .await
            .unwrap();
        drop(writer);
        let session = $reading.session(&session.token().await);
        let mut reader = session.reader().await.unwrap();
        let row = reader.fetch_one("select sum from total").await.unwrap();
        drop(reader);
        $token = session.token().await;
        row.get::<i32, _>(0)
    }};
}

#[tokio::test]
async fn each_version_reads_the_writes_of_the_other_beside_a_lagging_standby() {
    let server = Postgres::start().expect("PostgreSQL is installed");
    let primary = PgPool::connect(&server.url()).await.unwrap();
    let table = "create table total as select 0 as sum";
    primary.execute(table).await.unwrap();
    let follower = server.standby().unwrap();
    let standby = PgPool::connect(&follower.url()).await.unwrap();
    let pause = "select pg_wal_replay_pause()";
    standby.execute(pause).await.unwrap();
    let old = old_session::PgReplicas::new(primary.clone(), [standby.clone()]);
    let new = new_session::PgReplicas::new(primary, [standby.clone()]);

    let mut token = String::new();
    assert_eq!(write_then_read!(old, new, token), 1);
    assert_eq!(write_then_read!(new, old, token), 2);
    assert_eq!(write_then_read!(old, new, token), 3);
    assert!(!token.is_empty());

    // A failed request has written, and its process cannot ask for the position.
    let closed = PgPool::connect(&server.url()).await.unwrap();
    let cut_off = new_session::PgReplicas::new(closed.clone(), []);
    cut_off.check().await.unwrap();
    let update = "update total set sum = sum + 1";
    closed.execute(update).await.unwrap();
    closed.close().await;
    for earlier in ["", &token] {
        let session = cut_off.session(earlier);
        session.wrote().await;
        session.failed();
        let mut token = session.token().await;
        for _ in 0..2 {
            let session = old.session(&token);
            let mut reader = session.reader().await.unwrap();
            let row = reader.fetch_one("select sum from total").await.unwrap();
            assert_eq!(row.get::<i32, _>(0), 4);
            token = session.token().await;
        }
    }
    let stale = standby.fetch_one("select sum from total").await.unwrap();
    assert!(stale.get::<i32, _>(0) < 2);
}
