//! The name of the primary moves to another server.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use quorate_cells::{CellError, CellStore, Swap, WriteId, contract};
use quorate_cells_redis::{RedisCells, Setup};
use quorate_test_kit::{Proxy, eventually};
use redis::aio::{ConnectionManager, MultiplexedConnection};
use redis::{AsyncConnectionConfig, RedisError, RedisResult};
use tokio::time::{Instant, sleep, timeout};

use crate::support::{client, command, connect, done, query, setup};

/// Stands for a name in the DNS.
struct Name {
    port: AtomicU16,
}

impl Name {
    fn of(port: u16) -> Arc<Self> {
        Arc::new(Self { port: port.into() })
    }

    /// A lookup takes longer than the callers in `follows` wait.
    async fn connect(
        self: Arc<Self>,
        limit: Option<Duration>,
    ) -> RedisResult<MultiplexedConnection> {
        sleep(2 * CALL).await;
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(None)
            .set_response_timeout(limit);
        let client = client(self.port.load(SeqCst));
        client
            .get_multiplexed_async_connection_with_config(&config)
            .await
    }

    fn cells(self: &Arc<Self>) -> Setup<MultiplexedConnection> {
        let name = self.clone();
        RedisCells::connect(move || name.clone().connect(None), "cells:")
    }
}

/// How long a caller waits before it drops a call.
const CALL: Duration = Duration::from_millis(100);

/// Writes until a write arrives in `primary`.
async fn follows(cells: &impl CellStore, primary: &impl CellStore, patience: Duration) {
    let arrived = async || {
        let swap = Swap::new(format!("{:?}", WriteId::random()), None, "value");
        let _ = timeout(patience, cells.swap(&swap)).await;
        primary.load(&swap.key).await.expect("it is up").entry
    };
    eventually("a write on the new primary", arrived).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_connection_keeps_the_contract() {
    let Some((server, ..)) = setup().await else {
        return;
    };
    let cells = Name::of(server.port()).cells().await.expect("it is up");
    let checked = contract::check_permanent(Arc::new(cells), 1_000).await;
    checked.unwrap_or_else(|violation| panic!("{violation}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_leave_a_server_that_cannot_write() -> RedisResult<()> {
    let Some((new, _, primary)) = setup().await else {
        return Ok(());
    };
    let follow = format!("REPLICAOF 127.0.0.1 {}", new.port());
    let changes: [(&[&str], bool); 6] = [
        (&[&follow], false),
        (&["CONFIG SET replica-serve-stale-data no", &follow], false),
        (&["CONFIG SET min-replicas-to-write 1"], false),
        (&["CLIENT KILL TYPE normal"], false),
        (&["CLIENT PAUSE 600000 WRITE"], false),
        (&["CONFIG SET replica-read-only no", &follow], true),
    ];
    for (change, needs_check) in changes {
        let (old, admin, _) = setup().await.expect("it is installed");
        let name = Name::of(old.port());
        let cells = if needs_check {
            name.cells().await
        } else {
            command(&admin, "ACL SETUSER default -info").await?;
            name.cells().accept_lost_writes().await
        };
        let cells = cells.expect("it is up");
        done(cells.swap(&Swap::new("before", None, "value")).await);
        name.port.store(new.port(), SeqCst);
        for words in change {
            command(&admin, words).await?;
        }
        println!("after {change:?}");
        follows(&cells, &primary, CALL).await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_primary_that_may_forget_gets_no_write() -> RedisResult<()> {
    let Some((old, admin, _)) = setup().await else {
        return Ok(());
    };
    let (new, to_new, _) = setup().await.expect("it is installed");
    command(&to_new, "CONFIG SET appendfsync everysec").await?;
    let name = Name::of(old.port());
    let cells = name.cells().await.expect("it is up");
    name.port.store(new.port(), SeqCst);
    command(&admin, "CLIENT KILL TYPE normal").await?;
    eventually("a refusal", async || {
        let swapped = cells.swap(&Swap::new("key", None, "value")).await;
        let reason = swapped.expect_err("no server is fit").to_string();
        reason.contains("appendfsync is everysec").then_some(())
    })
    .await;
    assert_eq!(query(&to_new, "DBSIZE").await, Ok(0));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_leave_a_server_after_a_timeout_of_the_connection() -> RedisResult<()> {
    let Some((old, admin, _)) = setup().await else {
        return Ok(());
    };
    let (new, _, primary) = setup().await.expect("it is installed");
    let name = Name::of(old.port());
    let shared = name.clone();
    let connect = move || shared.clone().connect(Some(CALL));
    let connected = async || RedisCells::connect(connect.clone(), "cells:").await.ok();
    let cells = eventually("a connection", connected).await;
    eventually("an answer", async || cells.load(b"key").await.ok()).await;
    command(&admin, "CLIENT PAUSE 600000 WRITE").await?;
    let silent = cells.swap(&Swap::new("key", None, "value")).await;
    assert!(matches!(silent, Err(CellError::Unknown(_))), "{silent:?}");
    name.port.store(new.port(), SeqCst);
    follows(&cells, &primary, Duration::MAX).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_share_one_connection_and_survive_a_failed_attempt() -> RedisResult<()> {
    let Some((server, admin, _)) = setup().await else {
        return Ok(());
    };
    let attempts = Arc::new(AtomicUsize::new(0));
    let name = Name::of(server.port());
    let counted = attempts.clone();
    let connect = move || {
        let name = name.clone();
        let attempt = counted.fetch_add(1, SeqCst);
        async move {
            if attempt == 1 {
                return Err(std::io::Error::other("no primary is known").into());
            }
            name.connect(None).await
        }
    };
    let cells = RedisCells::connect(connect, "cells:").await;
    let cells = cells.expect("the server is up");
    command(&admin, "CLIENT KILL TYPE normal").await?;
    cells
        .load(b"key")
        .await
        .expect_err("the connection is closed");
    let unsent = cells.swap(&Swap::new("key", None, "value")).await;
    assert!(matches!(unsent, Err(CellError::NotDone(_))), "{unsent:?}");

    let clone = cells.clone();
    let both = tokio::try_join!(cells.load(b"key"), clone.load(b"key"));
    both.expect("the server is up");
    // A full server is still the primary.
    command(&admin, "CONFIG SET maxmemory 1").await?;
    for _ in 0..3 {
        let full = cells.swap(&Swap::new("key", None, "value")).await;
        assert!(matches!(full, Err(CellError::NotDone(_))), "{full:?}");
    }
    assert_eq!(attempts.load(SeqCst), 3);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_manager_leaves_a_replica() -> RedisResult<()> {
    let Some((new, _, primary)) = setup().await else {
        return Ok(());
    };
    // Only the check notices a replica that takes writes.
    for (read_only, is_checked) in [("yes", true), ("yes", false), ("no", true)] {
        let (old, admin, _) = setup().await.expect("it is installed");
        // The manager must follow with the rights that the README lists.
        let rights = "-@all +evalsha +script|load +get +getex +set +time +info";
        let name = Proxy::start(old.port());
        let manager = connect(name.port()).await;
        if !is_checked {
            command(&admin, "ACL SETUSER default -info").await?;
        }
        // Accepting lost writes does not accept a replica.
        let cells = RedisCells::new(manager, "cells:").accept_lost_writes();
        let cells = cells.await.expect("it is up");
        done(cells.swap(&Swap::new("before", None, "value")).await);
        name.move_to(new.port());
        command(&admin, &format!("CONFIG SET replica-read-only {read_only}")).await?;
        command(&admin, &format!("REPLICAOF 127.0.0.1 {}", new.port())).await?;
        command(&admin, &format!("ACL SETUSER default {rights}")).await?;
        follows(&cells, &primary, Duration::MAX).await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn another_given_connection_stays_open_and_its_error_names_connect() -> RedisResult<()> {
    let Some((old, admin, _)) = setup().await else {
        return Ok(());
    };
    let (new, ..) = setup().await.expect("it is installed");
    let mut shared = Name::of(old.port()).connect(None).await?;
    // Without the check, each error is the server's own.
    command(&admin, "ACL SETUSER default -info").await?;
    let cells = RedisCells::new(shared.clone(), "cells:").accept_lost_writes();
    let cells = cells.await.expect("it is up");
    command(&admin, &format!("REPLICAOF 127.0.0.1 {}", new.port())).await?;
    let refused = eventually("READONLY", async || match cells.load(b"key").await {
        Err(CellError::NotDone(source)) => {
            let error = source.downcast::<RedisError>().expect("an error of Redis");
            (error.code() != Some("LOADING")).then_some(error)
        }
        other => panic!("expected NotDone, got {other:?}"),
    });
    let refused = refused.await.to_string();
    assert!(refused.contains("`RedisCells::connect`"), "{refused}");
    redis::cmd("ROLE").exec_async(&mut shared).await
}

async fn connections(admin: &ConnectionManager) -> u64 {
    let stats: redis::InfoDict = query(admin, "INFO stats").await.expect("it is up");
    stats.get("total_connections_received").expect("a count")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_cannot_write_is_left_at_most_once_a_second() -> RedisResult<()> {
    let Some((new, ..)) = setup().await else {
        return Ok(());
    };
    let follow = format!("REPLICAOF 127.0.0.1 {}", new.port());
    for change in [&follow, "CONFIG SET min-replicas-to-write 1"] {
        let (old, admin, _) = setup().await.expect("it is installed");
        let managed = RedisCells::new(connect(old.port()).await, "cells:").await;
        let managed = managed.expect("it is up");
        let connected = Name::of(old.port()).cells().await.expect("it is up");
        command(&admin, change).await?;
        for cells in [&connected as &dyn CellStore, &managed] {
            let started = Instant::now();
            let before = connections(&admin).await;
            for _ in 0..20 {
                let swap = Swap::new("key", None, "value");
                cells.swap(&swap).await.expect_err("it cannot write");
            }
            let opened = connections(&admin).await - before;
            let allowed = 1 + started.elapsed().as_secs();
            assert!(opened <= allowed, "{opened} connections after {change}");
        }
    }
    Ok(())
}

/// `Leases::connect` opens the store on its own thread.
#[tokio::test(flavor = "multi_thread")]
async fn cells_can_be_opened_in_another_task() {
    fn keeps_auto_traits<T: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe>() {}
    keeps_auto_traits::<RedisCells<()>>();

    let Some((server, connection, _)) = setup().await else {
        return;
    };
    let name = Name::of(server.port());
    let connected = tokio::spawn(async move { name.cells().await });
    let given = tokio::spawn(async { RedisCells::new(connection, "cells:").await });
    assert!(matches!(
        tokio::join!(connected, given),
        (Ok(Ok(_)), Ok(Ok(_)))
    ));
}
