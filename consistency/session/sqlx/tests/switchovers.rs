//! Restarts and switchovers that lose nothing.

use quorate_test_kit::{Proxy, until};
use quorate_test_servers::PgBouncer;

use crate::*;

/// Neon starts without recovery. Until its first checkpoint, it shows 0 as `checkpoint_lsn`, and
/// the end of its log as `redo_lsn`.
const NEON: &str = "create schema neon; grant usage on schema neon to app; \
    alter role app set search_path = neon, public, pg_catalog; \
    create function neon.pg_control_checkpoint(out checkpoint_lsn pg_lsn, out redo_lsn pg_lsn, \
    out timeline_id int) language sql as $$ select '0/0'::pg_lsn, redo_lsn, timeline_id \
    from pg_catalog.pg_control_checkpoint() $$";

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_without_a_checkpoint_is_no_loss() {
    let Some(primary) = start().await else { return };
    sql(&primary, NEON).await;
    let mut user = User::named(&replicas(primary.port(), &[]), "Ann").await;
    let primary = primary.shut_down().start();
    let read = user.read(&replicas(primary.port(), &[])).await;
    assert_eq!(read, "Ann@primary");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_read_closes_a_connection_to_a_promoted_standby() {
    const CONNECTIONS: u32 = 8;
    let Some(old) = start().await else { return };
    let new = old.standby().unwrap();
    let primary = Proxy::start(old.port());
    let options = PgPoolOptions::new().max_connections(CONNECTIONS);
    let standby = options.connect_lazy(&url(new.port())).unwrap();
    let mut connections = Vec::new();
    for _ in 0..CONNECTIONS {
        connections.push(standby.acquire().await.unwrap());
    }
    drop(connections);
    until("a full pool", || standby.num_idle() == CONNECTIONS as usize).await;
    let replicas = PgReplicas::new(pool(&url(primary.port())), [standby.clone()]);
    let replicas = replicas.with_timeout(PATIENCE);

    let _stopped = old.shut_down();
    sql(&new, "select pg_promote()").await;
    primary.move_to(new.port());
    let mut user = User::named(&replicas, "Ann").await;
    for _ in 0..CONNECTIONS {
        assert_eq!(user.read(&replicas).await, "Ann@primary");
    }
    until("an empty pool", || standby.size() == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_return_to_a_standby_whose_name_moves_late() {
    let Some(old) = start().await else { return };
    sql(&old, "grant pg_read_all_stats to app").await;
    let new = old.standby().unwrap();
    let [primary, standby] = [old.port(), new.port()].map(Proxy::start);
    let replicas = replicas(primary.port(), &[standby.port()]);
    let mut user = User::named(&replicas, "Ann").await;
    catch_up(&new, &old).await;
    assert_eq!(user.read(&replicas).await, "Ann@standby");

    let stopped = old.shut_down();
    sql(&new, "select pg_promote()").await;
    primary.move_to(new.port());
    let mut user = User::named(&replicas, "Ann").await;
    for _ in 0..5 {
        assert_eq!(user.read(&replicas).await, "Ann@primary");
    }
    let old = stopped.follow(&new);
    standby.move_to(old.port());
    catch_up(&old, &new).await;
    user.read_until(&replicas, "Ann@standby").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_switchover_causes_no_error_if_only_proven_losses_are_reported() {
    let Some(old) = start().await else { return };
    let new = old.standby().unwrap();
    let lagging = old.standby().unwrap();
    disconnect(&lagging).await;
    let address = Proxy::start(old.port());
    let pooler = PgBouncer::start_with(&old, &format!("port={}", address.port())).unwrap();
    let console = pooler.url() + "?dbname=pgbouncer";
    let mut console = PgConnection::connect(&console).await.unwrap();
    let process = || {
        let standby = pool(&url(lagging.port()));
        PgReplicas::new(pool(&pooler.url()), [standby]).with_timeout(PATIENCE)
    };
    let [default, proven] = [process(), process().with_proven_losses_only()];
    let sessions = [default.session(""), proven.session("")];
    let mut writers = Vec::new();
    for session in &sessions {
        let mut writer = session.writer().await.unwrap();
        let update = writer.execute("update person set name = 'Ann'");
        update.await.unwrap();
        writers.push(writer);
    }

    console.execute("pause").await.unwrap();
    drop(writers);
    let _stopped = old.shut_down();
    sql(&new, "select pg_promote()").await;
    address.move_to(new.port());
    console.execute("resume").await.unwrap();

    let of_default = User(sessions[0].token().await);
    assert_eq!(of_default.clone().read(&default).await, "PossiblyLost");
    let of_proven = User(sessions[1].token().await);
    assert_eq!(of_proven.clone().read(&default).await, "Ann@primary");
    for mut user in [of_default, of_proven, User("no token".into())] {
        for _ in 0..2 {
            assert_eq!(user.read(&proven).await, "Ann@primary");
        }
    }
}
