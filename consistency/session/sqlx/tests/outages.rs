//! Requests that end while the primary is away, so that their position is unknown.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::routing::any;
use http::StatusCode;
use quorate_session::session::{Op, Session};
use quorate_session_sqlx::{Guarantees, PgSession};
use quorate_test_kit::Proxy;
use tokio::sync::Barrier;
use tokio::task::JoinSet;

use crate::*;

/// Requests that are in flight when the primary stops, and whether their users hear of a loss.
const IN_FLIGHT: [(&str, bool); 11] = [
    ("POST /nothing/200", false),
    ("POST /nothing/503", false),
    ("GET /reader/200", false),
    ("PUT /dropped-writer/200", false),
    ("PUT /writer/503", false),
    ("PUT /writer/422", false),
    ("GET /writer/503", false),
    ("GET /wrote/500", false),
    ("PUT /writer/200", true),
    ("PUT /writer/303", true),
    ("GET /wrote/200", true),
];

/// Waits twice at the barrier. The primary stops in between.
async fn handle(
    State(pause): State<Arc<Barrier>>,
    Path((action, status)): Path<(String, u16)>,
    session: PgSession,
) -> StatusCode {
    let mut reader = None;
    let mut writer = None;
    match &*action {
        "reader" => reader = Some(session.reader().await.unwrap()),
        "writer" => writer = Some(session.writer().await.unwrap()),
        "dropped-writer" => drop(session.writer().await.unwrap()),
        _ => {}
    }
    session.token().await;
    pause.wait().await;
    pause.wait().await;
    drop((reader, writer));
    if action == "wrote" {
        session.wrote().await;
    }
    StatusCode::from_u16(status).unwrap()
}

fn app(replicas: &PgReplicas, parties: usize) -> (Router, Arc<Barrier>) {
    let pause = Arc::new(Barrier::new(parties));
    let routes = Router::new().route("/{action}/{status}", any(handle));
    let app = routes.layer(replicas.layer()).with_state(pause.clone());
    (app, pause)
}

/// Sends a `POST` that does nothing.
async fn beacon(user: &mut User, replicas: &PgReplicas) {
    let answer = user.send(&app(replicas, 1).0, "POST /nothing/200").await;
    assert_eq!(answer.0, 200);
}

/// When the positions of a token last changed, in seconds since 1970.
fn time(user: &User) -> u64 {
    let session = Session::default().with_token(user.0.parse().unwrap());
    let mut entries = session.requirement(Op::Read, 1).positions();
    entries.next().unwrap().epoch
}

#[tokio::test(flavor = "multi_thread")]
async fn only_recorded_positions_and_successful_writes_report_a_loss() {
    let Some(old) = start().await else { return };
    sql(&old, "grant pg_read_all_stats to app").await;
    let new = old.standby().unwrap();
    let address = Proxy::start(old.port());
    let options = PgPoolOptions::new().max_connections(IN_FLIGHT.len() as u32);
    let primary = options.connect_lazy(&url(address.port())).unwrap();
    let process = PgReplicas::new(primary, []).with_timeout(PATIENCE);
    let process = process.with_guarantees(Guarantees::CAUSAL);
    let ann = User::named(&process, "Ann").await;
    catch_up(&new, &old).await;

    let (app, pause) = app(&process, IN_FLIGHT.len() + 1);
    let mut requests = JoinSet::new();
    for (line, is_told) in IN_FLIGHT {
        let mut user = ann.clone();
        let app = app.clone();
        requests.spawn(async move {
            user.send(&app, line).await;
            (line, is_told, user)
        });
    }
    pause.wait().await;
    let without_layer = [(); 2].map(|()| process.session(&ann.0));
    let stopped = old.shut_down();
    pause.wait().await;
    let mut users = requests.join_all().await;
    for (session, has_failed) in without_layer.iter().zip([false, true]) {
        session.wrote().await;
        if has_failed {
            session.failed();
        }
        users.push(("no layer", !has_failed, User(session.token().await)));
    }
    let mut stranger = User::default();
    beacon(&mut stranger, &replicas(address.port(), &[])).await;
    users.push(("a process without a primary", false, stranger));

    sql(&new, "select pg_promote()").await;
    address.move_to(new.port());
    let old = stopped.follow(&new);
    // After a restartpoint, the standby names the new timeline also while it is disconnected.
    sql(&new, "checkpoint").await;
    catch_up(&old, &new).await;
    sql(&old, "checkpoint").await;
    disconnect(&old).await;
    let with_standby = replicas(address.port(), &[old.port()]);
    User::named(&with_standby, "Bob").await;
    assert_eq!(User::default().read(&with_standby).await, "Ann@standby");
    let mut wrong = Vec::new();
    for (line, is_told, mut user) in users {
        let has_written = user.clone().run(&process, "select").await.is_ok();
        // The unknown position can be anywhere, so the second read needs the primary too.
        let first = user.read(&with_standby).await;
        let second = user.read(&with_standby).await;
        let expected = if is_told {
            "PossiblyLost"
        } else {
            "Bob@primary"
        };
        if (has_written, &*first, &*second) != (!is_told, expected, "Bob@primary") {
            wrong.push(format!("{line}: {has_written}, {first}, {second}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");

    // An unknown position does not make an old token young, which could then cause a report.
    let mut idle = ann.clone();
    let closed = pool(&url(address.port()));
    let cut_off = PgReplicas::new(closed.clone(), []).with_timeout(PATIENCE);
    cut_off.check().await.unwrap();
    closed.close().await;
    let later = format!("select extract(epoch from now()) >= {} + 2", time(&ann));
    until_true(&new, &later).await;
    beacon(&mut idle, &cut_off).await;
    assert_ne!(idle.0, ann.0);
    assert_eq!(time(&idle), time(&ann));

    // An unknown position hides no recorded one: of a `Writer`, of the layer, or of a read.
    let monotonic = with_standby.with_guarantees(Guarantees::MONOTONIC_READS);
    let mut users = [(&process, User::named(&process, "Cy").await)].to_vec();
    let mut on_own_pool = User::default();
    beacon(&mut on_own_pool, &process).await;
    users.push((&process, on_own_pool));
    let mut reader = User::default();
    let alone = process.clone().with_guarantees(Guarantees::MONOTONIC_READS);
    assert_eq!(reader.read(&alone).await, "Cy@primary");
    users.push((&monotonic, reader));
    drop(new);
    for (replicas, user) in &mut users {
        beacon(user, replicas).await;
    }
    sql(&old, "select pg_promote()").await;
    address.move_to(old.port());
    for (replicas, mut user) in users {
        assert_eq!(user.read(replicas).await, "Lost");
        assert_eq!(user.read(replicas).await, "Ann@primary");
    }
}
