//! Servers whose settings would lose cells.

use std::cell::Cell;

use quorate_cells::{CellError, CellStore, Swap, Swapped, WriteId};
use quorate_cells_redis::{RedisCells, SetupError};
use quorate_test_kit::eventually;
use quorate_test_servers::Redis;
use redis::{Client, RedisResult, ServerErrorKind, Value};

use crate::support::{client, command, connect, done, multiplexed, query, setup};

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

/// Each setting that lets a server forget, a value that does, and the value that does not.
pub(crate) const RISKS: [(&str, &str, &str); 5] = [
    ("maxmemory-policy", "allkeys-lru", "noeviction"),
    ("appendfsync", "everysec", "always"),
    ("appendfsync", "no", "always"),
    ("no-appendfsync-on-rewrite", "yes", "no"),
    ("appendonly", "no", "yes"),
];

#[track_caller]
pub(crate) fn assert_names(refusal: &impl ToString, setting: &str, value: &str) {
    let text = refusal.to_string();
    assert!(text.contains(&format!("{setting} is {value},")), "{text}");
    assert!(text.contains("`accept_lost_writes`"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_may_forget_is_refused_unless_the_program_accepts_that() -> RedisResult<()> {
    let Some((server, admin, running)) = setup().await else {
        return Ok(());
    };
    let port = server.port();
    let given = || RedisCells::new(admin.clone(), "cells:");
    let connected = || RedisCells::connect(move || multiplexed(client(port)), "cells:");
    for (setting, risky, safe) in RISKS {
        command(&admin, &format!("CONFIG SET {setting} {risky}")).await?;
        assert_names(&given().await.unwrap_err(), setting, risky);
        assert_names(&connected().await.unwrap_err(), setting, risky);
        assert_names(&refusal(&running).await, setting, risky);
        let keys: u64 = query(&admin, "DBSIZE").await?;
        refusal(&running).await;
        assert_eq!(query(&admin, "DBSIZE").await, Ok(keys));

        let accepting = given().accept_lost_writes().await.expect("it is up");
        done(accepting.swap(&new_cell()).await);
        let accepting = connected().accept_lost_writes().await.expect("it is up");
        done(accepting.swap(&new_cell()).await);

        command(&admin, &format!("CONFIG SET {setting} {safe}")).await?;
        done(running.swap(&new_cell()).await);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_without_config_is_judged_by_its_info() {
    let start =
        |flags: &[&str]| Redis::start_with(&[&["--rename-command", "CONFIG", ""], flags].concat());
    for (setting, risky, _) in RISKS {
        let Some(server) = start(&[&format!("--{setting}"), risky]) else {
            return;
        };
        let cells = RedisCells::new(connect(server.port()).await, "cells:").await;
        if setting.contains("appendfsync") {
            done(cells.expect("it is hidden").swap(&new_cell()).await);
        } else {
            assert_names(&cells.unwrap_err(), setting, risky);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_denied_command_is_not_sent_again() -> RedisResult<()> {
    let Some((server, admin, _)) = setup().await else {
        return Ok(());
    };
    command(&admin, "ACL SETUSER app on nopass ~cells:* +@all -config").await?;
    let connection = connect(server.port()).await;
    command(&connection, "AUTH app any").await?;
    let cells = RedisCells::new(connection, "cells:").await;
    let cells = cells.expect("INFO shows no risk");
    command(&admin, "ACL LOG RESET").await?;
    command(&admin, "CONFIG SET appendonly no").await?;
    assert_names(&refusal(&cells).await, "appendonly", "no");
    assert_eq!(query(&admin, "ACL LOG").await, Ok(Value::Array(Vec::new())));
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
    // Each check asks for three sections.
    assert!(checks <= 3 * (1 + started.elapsed().as_secs()), "{checks}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_memory_section_of_info_is_enough_to_notice_eviction() -> RedisResult<()> {
    let Some((server, admin, _)) = setup().await else {
        return Ok(());
    };
    let user = "ACL SETUSER app on nopass ~cells:* +@all -config -info +info|memory";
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
    assert!(
        denied.to_string().contains("`accept_lost_writes`"),
        "{denied}"
    );
    let unchecked = RedisCells::new(connection, "cells:").accept_lost_writes();
    let unchecked = unchecked.await.expect("it needs no check");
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
    command(&admin, "ACL SETUSER first on >secret ~* +@all").await?;
    command(&admin, "CONFIG SET requirepass secret").await?;
    let url = |login, database| format!("redis://{login}127.0.0.1:{}/{database}", server.port());
    for (login, database) in [
        ("reader:secret@", 0),
        ("other:secret@", 0),
        ("reader:wrong@", 0),
        ("", 0),
        (":secret@", 99),
    ] {
        // The login changes after the start.
        let first = Cell::new(Some(Client::open(url("first:secret@", 0))?));
        let later = Client::open(url(login, database))?;
        let connect = move || multiplexed(first.take().unwrap_or_else(|| later.clone()));
        let cells = RedisCells::connect(connect, "cells:").await;
        let cells = cells.expect("the first login is right");
        command(&admin, "CLIENT KILL USER first").await?;
        let refused = async || {
            let swapped = cells.swap(&new_cell()).await;
            swapped.err().filter(CellError::is_permanent)
        };
        eventually(&format!("a refusal of {login:?}"), refused).await;
    }
    command(&admin, "CONFIG SET min-replicas-to-write 1").await?;
    assert!(!cells.swap(&new_cell()).await.unwrap_err().is_permanent());
    Ok(())
}
