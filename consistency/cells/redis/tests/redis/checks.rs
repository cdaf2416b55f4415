//! Servers whose settings would lose cells.

use quorate_cells::{CellError, CellStore, Swap, Swapped, WriteId};
use quorate_cells_redis::{RedisCells, SetupError};
use quorate_test_kit::eventually;
use quorate_test_servers::Redis;
use redis::{RedisResult, ServerErrorKind};

use crate::support::{command, connect, done, query, setup};

fn new_cell() -> Swap {
    Swap::new(format!("{:?}", WriteId::random()), None, "value")
}

/// Waits until `cells` refuses a write, and returns the reason. Reads must be refused, too.
async fn refusal(cells: &impl CellStore) -> String {
    let reason = eventually("a refusal", async || match cells.swap(&new_cell()).await {
        Err(CellError::NotDone(reason)) => Some(reason.to_string()),
        _ => None,
    });
    let reason = reason.await;
    let read = cells.load(b"key").await;
    assert!(matches!(read, Err(CellError::NotDone(_))), "{read:?}");
    reason
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_fail_while_the_server_may_evict_cells() -> RedisResult<()> {
    let Some((_server, connection, cells)) = setup().await else {
        return Ok(());
    };
    done(cells.swap(&new_cell()).await);
    command(&connection, "CONFIG SET maxmemory-policy allkeys-lru").await?;
    let reason = refusal(&cells).await;
    assert!(reason.contains("is allkeys-lru"), "{reason}");

    let keys: u64 = query(&connection, "DBSIZE").await?;
    refusal(&cells).await;
    assert_eq!(query(&connection, "DBSIZE").await, Ok(keys));

    command(&connection, "CONFIG SET maxmemory-policy noeviction").await?;
    done(cells.swap(&new_cell()).await);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_fail_on_a_replica_that_takes_writes() -> RedisResult<()> {
    let Some((_server, connection, running)) = setup().await else {
        return Ok(());
    };
    let primary = Redis::start().expect("it is installed");
    command(&connection, "CONFIG SET replica-read-only no").await?;
    let follow = format!("REPLICAOF 127.0.0.1 {}", primary.port());
    command(&connection, &follow).await?;

    let started = RedisCells::new(connection.clone(), "cells:").await;
    let started = started.expect("a program can start during a failover");
    let first = started.swap(&new_cell()).await;
    assert!(matches!(first, Err(CellError::NotDone(_))), "{first:?}");
    let reason = refusal(&running).await;
    assert!(reason.contains("is a replica"), "{reason}");

    command(&connection, "REPLICAOF NO ONE").await?;
    done(started.swap(&new_cell()).await);
    done(running.swap(&new_cell()).await);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_server_is_checked_at_most_once_a_second() -> RedisResult<()> {
    let started = tokio::time::Instant::now();
    let Some((_server, connection, cells)) = setup().await else {
        return Ok(());
    };
    for _ in 0..300 {
        done(cells.swap(&new_cell()).await);
    }
    let counts: String = query(&connection, "INFO commandstats").await?;
    let (_, rest) = counts.split_once("cmdstat_info:calls=").expect("a count");
    let (checks, _) = rest.split_once(',').expect("more fields");
    let checks: u64 = checks.parse().expect("a number");
    // Each check asks for two sections.
    assert!(checks <= 2 * (1 + started.elapsed().as_secs()), "{checks}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_memory_section_of_info_is_enough_to_notice_eviction() -> RedisResult<()> {
    let Some((server, admin, _)) = setup().await else {
        return Ok(());
    };
    let user = "ACL SETUSER app on nopass ~cells:* +@all -info +info|memory";
    command(&admin, user).await?;
    let connection = connect(server.port()).await;
    command(&connection, "AUTH app any").await?;
    let cells = RedisCells::new(connection, "cells:").await;
    let cells = cells.expect("it may ask for the policy");
    done(cells.swap(&new_cell()).await);
    command(&admin, "CONFIG SET maxmemory-policy allkeys-lru").await?;
    let reason = refusal(&cells).await;
    assert!(reason.contains("is allkeys-lru"), "{reason}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commands_in_the_readme_are_enough() -> RedisResult<()> {
    let Some((server, admin, _)) = setup().await else {
        return Ok(());
    };
    let rights = "+evalsha +script|load +get +getex +set +time +info";
    assert!(include_str!("../../README.md").contains(rights));
    command(
        &admin,
        &format!("ACL SETUSER app on nopass ~cells:* {rights}"),
    )
    .await?;
    let connection = connect(server.port()).await;
    command(&connection, "AUTH app any").await?;
    let cells = RedisCells::new(connection.clone(), "cells:").await;
    let cells = cells.expect("it may ask");
    let version = done(cells.swap(&Swap::new("key", None, "one")).await);
    done(cells.swap(&Swap::new("key", Some(version), "two")).await);
    let late = Swap::new("key", Some(version), "three");
    let swapped = cells.swap(&late).await.expect("a conflict");
    assert!(matches!(swapped, Swapped::Conflict(_)));
    cells.load(b"key").await.expect("it may read");

    command(&admin, "ACL SETUSER app -@dangerous").await?;
    let Err(SetupError::Redis(denied)) = RedisCells::new(connection.clone(), "cells:").await else {
        panic!("INFO is denied");
    };
    assert_eq!(denied.kind(), ServerErrorKind::NoPerm.into());
    assert!(denied.to_string().contains("`without_check`"), "{denied}");
    let unchecked = RedisCells::without_check(connection, "cells:");
    done(unchecked.swap(&new_cell()).await);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_login_or_a_missing_right_is_permanent() -> RedisResult<()> {
    let Some((server, admin, cells)) = setup().await else {
        return Ok(());
    };
    command(&admin, "ACL SETUSER reader on >secret ~* +@all -set").await?;
    command(&admin, "ACL SETUSER other on >secret ~other:* +@all").await?;
    command(&admin, "CONFIG SET requirepass secret").await?;
    for (login, database) in [
        ("reader:secret@", 0),
        ("other:secret@", 0),
        ("reader:wrong@", 0),
        ("", 0),
        (":secret@", 99),
    ] {
        let url = format!("redis://{login}127.0.0.1:{}/{database}", server.port());
        let client = redis::Client::open(url)?;
        let connect = move || {
            let client = client.clone();
            async move { client.get_multiplexed_async_connection().await }
        };
        let cells = RedisCells::connect_without_check(connect, "cells:");
        // On a busy machine, the error can be a timeout.
        let refused = async || {
            cells
                .swap(&new_cell())
                .await
                .err()
                .filter(CellError::is_permanent)
        };
        quorate_test_kit::eventually(&format!("a refusal of {login:?}"), refused).await;
    }
    command(&admin, "CONFIG SET min-replicas-to-write 1").await?;
    assert!(!cells.swap(&new_cell()).await.unwrap_err().is_permanent());
    Ok(())
}
