//! Which server answers a read, and at what cost.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use quorate_session::session::{Op, Position, Session};
use quorate_session_sqlx::Guarantees;
use quorate_test_kit::{Proxy, free_address, soon, until};
use quorate_test_servers::PgBouncer;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};

use crate::*;

/// The cases share their servers, because a start takes longer than a case.
#[tokio::test(flavor = "multi_thread")]
async fn a_standby_serves_the_sessions_whose_writes_it_has() {
    let Some(primary) = start().await else { return };
    let standby = primary.standby().unwrap();
    round_trips(&primary, &standby).await;
    dead_and_hanging_standbys(&primary, &standby).await;
    panic_while_a_standby_is_down(&primary, &standby).await;
    one_pool_in_both_roles(&primary).await;
    write_just_after_an_outage(&primary).await;
    forged_tokens(&primary, &standby).await;
    ends_of_pages(&primary, &standby).await;
    restart(&primary, &standby).await;
    // From here on, the standby replays no commit.
    guarantees(&primary, &standby).await;
    layer::carries_the_token(&primary, &standby).await;
}

async fn panic_while_a_standby_is_down(primary: &Postgres, standby: &Postgres) {
    let calls = AtomicUsize::new(0);
    let options = PgPoolOptions::new().after_connect(move |_, _| {
        assert!(calls.fetch_add(1, SeqCst) > 0, "a bug in the callback");
        Box::pin(async { Ok(()) })
    });
    // The role is missing at first, so only the check in the background reaches the callback.
    let late = url(standby.port()).replace("app@", "late@");
    let standbys = [options.connect_lazy(&late).unwrap()];
    let replicas = PgReplicas::new(pool(&url(primary.port())), standbys).with_timeout(PATIENCE);
    let mut ann = User::named(&replicas, "Ann").await;
    assert_eq!(ann.read(&replicas).await, "Ann@primary");
    sql(primary, "create role late login in role app").await;
    ann.read_until(&replicas, "Ann@standby").await;
}

async fn one_pool_in_both_roles(primary: &Postgres) {
    let options = PgPoolOptions::new().max_connections(1);
    let options = options.acquire_timeout(PATIENCE * 10);
    let only = options.connect_lazy(&primary.url()).unwrap();
    let replicas = PgReplicas::new(only.clone(), [only]).with_timeout(PATIENCE * 10);
    let mut ann = User::named(&replicas, "Ann").await;
    let found = soon("a read with one connection", ann.read(&replicas)).await;
    assert_eq!(found, "Ann@primary");
}

async fn write_just_after_an_outage(primary: &Postgres) {
    let replicas = replicas(primary.port(), &[]);
    let session = replicas.session("");
    sql(primary, "alter role app nologin").await;
    replicas.session("").wrote().await;
    sql(primary, "alter role app login").await;
    session.wrote().await;
    session.reader().await.unwrap();
}

/// Forwards connections, and counts the server's messages `ReadyForQuery`.
async fn counting(server: &Postgres, count: &Arc<AtomicUsize>) -> PgPool {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = url(listener.local_addr().unwrap().port()) + "?sslmode=disable";
    let port = server.port();
    let count = count.clone();
    let forward = async move |client: TcpStream| {
        client.set_nodelay(true).unwrap();
        let (mut requests, mut to_client) = client.into_split();
        let (mut answers, mut to_server) = TcpStream::connect(("127.0.0.1", port))
            .await
            .unwrap()
            .into_split();
        tokio::spawn(async move { copy(&mut requests, &mut to_server).await });
        while let (Ok(kind), Ok(length)) = (answers.read_u8().await, answers.read_u32().await) {
            let mut body = vec![0; length as usize - 4];
            answers.read_exact(&mut body).await.unwrap();
            count.fetch_add(usize::from(kind == b'Z'), SeqCst);
            let _ = to_client
                .write_all(&[&[kind][..], &length.to_be_bytes(), &body].concat())
                .await;
        }
    };
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let forward = forward.clone();
            tokio::spawn(async move { forward(client).await });
        }
    });
    pool(&url)
}

async fn round_trips(primary: &Postgres, standby: &Postgres) {
    let count = Arc::default();
    let pools = [
        counting(primary, &count).await,
        counting(standby, &count).await,
    ];
    let replicas = PgReplicas::new(pools[0].clone(), [pools[1].clone()]).with_timeout(PATIENCE);
    let taken = async || {
        until("idle pools", || {
            pools.iter().all(|pool| pool.num_idle() == 1)
        })
        .await;
        count.swap(0, SeqCst)
    };
    replicas.check().await.unwrap();
    User::default().read(&replicas).await;
    taken().await;
    pools[1].fetch_one(READ).await.unwrap();
    let plain = taken().await;

    let mut ann = User::named(&replicas, "Ann").await;
    assert_eq!(taken().await, plain + 1);
    catch_up(standby, primary).await;
    for expected in [plain + 2, plain, plain] {
        assert_eq!(ann.read(&replicas).await, "Ann@standby");
        assert_eq!(taken().await, expected);
    }
}

async fn dead_and_hanging_standbys(primary: &Postgres, standby: &Postgres) {
    let proxy = Proxy::start(standby.port());
    let options = PgPoolOptions::new().max_connections(1);
    let standbys = [
        (free_address().port(), PATIENCE * 10),
        (proxy.port(), Duration::from_millis(500)),
    ];
    let standbys = standbys.map(|(port, limit)| {
        options
            .clone()
            .acquire_timeout(limit)
            .connect_lazy(&url(port))
            .unwrap()
    });
    let replicas = PgReplicas::new(pool(&primary.url()), standbys);
    let hasty = replicas.clone().with_timeout(Duration::from_millis(200));
    let mut user = User::default();
    user.read_until(&hasty, "Ann@standby").await;

    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    // The pool must also replace a connection that falls silent while it is lent.
    let reader = hasty.session("").reader().await.unwrap();
    proxy.move_to(silent.local_addr().unwrap().port());
    proxy.silence();
    drop(reader);
    assert_eq!(user.read(&hasty).await, "Ann@primary");
    let patient = replicas.with_timeout(PATIENCE * 10);
    assert_eq!(
        soon("a read that waits for no standby", user.read(&patient)).await,
        "Ann@primary"
    );
    proxy.move_to(standby.port());
    user.read_until(&patient, "Ann@standby").await;
}

fn position(user: &User) -> Position {
    let session = Session::default().with_token(user.0.parse().unwrap());
    session.requirement(Op::Read, 0).positions().next().unwrap()
}

fn token(positions: impl IntoIterator<Item = (u64, u64)>) -> String {
    let mut session = Session::default();
    for (epoch, index) in positions {
        session.observe_write(0, Position::new(epoch, index));
    }
    session.token().to_string()
}

async fn forged_tokens(primary: &Postgres, standby: &Postgres) {
    let replicas = replicas(primary.port(), &[standby.port()]);
    let mut ann = User::named(&replicas, "Ann").await;
    catch_up(standby, primary).await;
    let Position { epoch, index } = position(&ann);
    for (token, expected) in [
        (token([(epoch, u64::MAX)]), "Lost"),
        (token([(u64::MAX, 1)]), "PossiblyLost"),
        (token((1..50).map(|epoch| (epoch, 1))), "PossiblyLost"),
        (token((1..2_000).map(|epoch| (epoch, 1))), "PossiblyLost"),
        ("2.".repeat(500_000), "PossiblyLost"),
        ("'; --".into(), "PossiblyLost"),
        // A bare timeline is valid.
        (token([(1, index)]), "Ann@primary"),
    ] {
        let mut forger = User(token);
        assert_eq!(forger.read(&replicas).await, expected);
        assert!(forger.0.len() < 60, "{}", forger.0);
        assert!(forger.read(&replicas).await.starts_with("Ann@"));
        assert_eq!(ann.read(&replicas).await, "Ann@standby");
    }
}

/// On an idle primary, a token that points behind the header of an empty page is never reached.
async fn ends_of_pages(primary: &Postgres, standby: &Postgres) {
    let replicas = PgReplicas::new(pool(&primary.url()), [pool(&standby.url())]);
    let fill = "do $$ begin
        while (pg_current_wal_insert_lsn() - '0/0') % 8192 <> 24 loop
            perform pg_logical_emit_message(false, '', repeat('x', (random() * 40)::int));
        end loop; end $$";
    for statement in [fill, "select pg_switch_wal()"] {
        let mut user = User::default();
        // The server's own records can come between.
        eventually("a token at the end of a page", async || {
            user.run(&replicas, statement).await.unwrap();
            position(&user).index.is_multiple_of(8192).then_some(())
        })
        .await;
        user.read_until(&replicas, "Ann@standby").await;
    }
}

async fn restart(primary: &Postgres, standby: &Postgres) {
    let poolers = [primary, standby].map(|server| PgBouncer::start(server).unwrap());
    let pooled =
        PgReplicas::new(pool(&poolers[0].url()), [pool(&poolers[1].url())]).with_timeout(PATIENCE);
    let shared = pool(&url(standby.port()));
    let direct = PgReplicas::new(pool(&primary.url()), [shared.clone()]).with_timeout(PATIENCE);
    let mut bob = User::named(&pooled, "Bob").await;
    catch_up(standby, primary).await;
    for (replicas, transactions) in [(&direct, "0"), (&pooled, "1")] {
        let mut reader = replicas.session(&bob.0).reader().await.unwrap();
        assert_eq!(
            reader.fetch_one(READ).await.unwrap().get::<&str, _>(0),
            "Bob@standby"
        );
        let open = "select count(*) from pg_stat_activity where state = 'idle in transaction'";
        assert_eq!(sql(standby, open).await, transactions);
        drop(reader);
        until_true(standby, &format!("select ({open}) = 0")).await;
    }

    // PgBouncer puts each of these into the startup packet of its own connections.
    let parameters = "datestyle='ISO, MDY' timezone=UTC client_encoding=UTF8 application_name=a";
    let tuned_pooler = PgBouncer::start_with(standby, parameters).unwrap();
    let tuned =
        PgReplicas::new(pool(&primary.url()), [pool(&tuned_pooler.url())]).with_timeout(PATIENCE);
    assert_eq!(bob.read(&tuned).await, "Bob@standby");

    set(standby, "recovery_min_apply_delay = '1h'").await;
    crash(standby).await;
    // The program itself is the first to use the new connection.
    let name: String = sqlx::query_scalar(READ).fetch_one(&shared).await.unwrap();
    assert_eq!(name, "nobody@standby");
    // The program is also the first to use the pooler's new connection.
    eventually("the pooler's new connection", async || {
        pool(&tuned_pooler.url()).execute("select").await.ok()
    })
    .await;
    for replicas in [&direct, &pooled, &tuned] {
        assert_eq!(bob.read(replicas).await, "Bob@primary");
        User::default().read_until(replicas, "nobody@standby").await;
        assert_eq!(bob.read(replicas).await, "Bob@primary");
    }
}

async fn guarantees(primary: &Postgres, standby: &Postgres) {
    for (guarantees, after_read, after_write) in [
        (Guarantees::NONE, "nobody@standby", "nobody@standby"),
        (
            Guarantees::READ_YOUR_WRITES,
            "nobody@standby",
            "Bob@primary",
        ),
        (Guarantees::READS, "Bob@primary", "Bob@primary"),
    ] {
        let alone = replicas(primary.port(), &[]).with_guarantees(guarantees);
        let both = replicas(primary.port(), &[standby.port()]).with_guarantees(guarantees);
        let mut user = User::default();
        assert_eq!(user.read(&both).await, "nobody@standby");
        assert_eq!(user.read(&both).await, "nobody@standby");
        assert_eq!(user.read(&alone).await, "Bob@primary");
        assert_eq!(user.read(&both).await, after_read);
        assert_eq!(
            User::named(&both, "Bob").await.read(&both).await,
            after_write
        );
    }

    // A token that is taken while the writer still exists.
    let replicas = replicas(primary.port(), &[standby.port()]);
    let session = replicas.session("");
    let mut writer = session.writer().await.unwrap();
    let mut early = User(session.token().await);
    // Its position is never recorded either.
    writer
        .execute("select pg_terminate_backend(pg_backend_pid())")
        .await
        .unwrap_err();
    drop(writer);
    assert_eq!(early.read(&replicas).await, "Bob@primary");
    assert_eq!(
        User(session.token().await).read(&replicas).await,
        "Bob@primary"
    );
}
