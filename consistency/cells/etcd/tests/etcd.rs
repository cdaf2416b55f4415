//! Cells on a private etcd server.
#![allow(clippy::disallowed_methods, reason = "writes a key file")]

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use etcd_client::{Client, ConnectOptions, LeaseRevokeResponse, LeaseTimeToLiveOptions};
use quorate_cells::{CellError, CellStore, ListCells, Swap, Swapped, Version, contract, settle};
use quorate_cells_etcd::EtcdCells;
use quorate_test_kit::{Cut, PATIENCE, Proxy, eventually, soon};
use quorate_test_servers::Etcd;
use tokio::task::JoinSet;

const DAY: Duration = Duration::from_secs(86_400);

async fn connect(port: u16) -> Client {
    let client = Client::connect([format!("http://127.0.0.1:{port}")], None).await;
    client.expect("a valid address")
}

#[track_caller]
fn done(answer: Result<Swapped, CellError>) -> Version {
    match answer {
        Ok(Swapped::Done { version, .. }) => version,
        other => panic!("expected Done, got {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cells_keep_the_contract() {
    let Some(server) = Etcd::start() else { return };
    let client = connect(server.port()).await;
    let cells = Arc::new(EtcdCells::new(client.clone(), "cells/"));
    let checked = contract::check(cells.clone(), EtcdCells::MAX_VALUE_BYTES, async || {}).await;
    checked.unwrap_or_else(|violation| panic!("{violation}"));

    // An operator revokes all leases. The next cells get new ones.
    let leases = client.lease_client().leases().await.expect("it is up");
    assert!(!leases.leases().is_empty());
    for lease in leases.leases() {
        let revoked = client.lease_client().revoke(lease.id()).await;
        let _: LeaseRevokeResponse = revoked.expect("it exists");
    }
    for keep in [Duration::from_secs(1), Duration::MAX] {
        let swap = Swap::new(format!("{keep:?}"), None, "value").keep_for(keep);
        done(settle(&*cells, &swap, PATIENCE).await);
    }

    let mut keys = client.kv_client();
    keys.put("cells/other", "text", None)
        .await
        .expect("it is up");
    let other = cells.load(b"other").await;
    assert!(matches!(other, Err(CellError::NotDone(_))), "{other:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listing_keeps_the_contract_and_leaves_out_what_is_too_large() {
    let Some(server) = Etcd::start() else { return };
    let client = connect(server.port()).await;
    let cells = Arc::new(EtcdCells::new(client.clone(), "cells/"));
    let mut keys = client.kv_client();
    for (key, value) in [("cells/text", "short"), ("cells0", "as long as a write id")] {
        keys.put(key, value, None).await.expect("it is up");
    }
    done(cells.swap(&Swap::new("small", None, "value")).await);
    let page = cells.list(b"", None).await.expect("it is up");
    assert_eq!(page.cells, [("small".into(), Some("value".into()))]);

    let large = ["large/1", "large/2", "large/3", "large/4", "large/5"];
    for key in large {
        let value = vec![7; EtcdCells::MAX_VALUE_BYTES];
        done(cells.swap(&Swap::new(key, None, value)).await);
    }
    let page = cells.list(b"large/", None).await.expect("the keys fit");
    assert_eq!(page.cells, large.map(|key| (key.into(), None)));

    let checked = contract::check_listing(cells).await;
    checked.unwrap_or_else(|violation| panic!("{violation}"));
}

/// One writer alone never meets a conflict with itself.
#[tokio::test(flavor = "multi_thread")]
async fn a_write_whose_answer_was_lost_is_done_once() {
    let Some(server) = Etcd::start() else { return };
    let direct = EtcdCells::new(connect(server.port()).await, "cells/");
    let proxy = Proxy::start(server.port());
    let cells = EtcdCells::new(connect(proxy.port()).await, "cells/");
    let cuts = [Cut::BeforeRequest, Cut::BeforeAnswer, Cut::WithinAnswer];
    let mut version = None;
    for (number, cut) in cuts.into_iter().cycle().take(9).enumerate() {
        let swap = Swap::new("cut", version, number.to_string());
        proxy.cut("cells/cut", cut);
        version = Some(done(settle(&cells, &swap, PATIENCE).await));
        assert_eq!(proxy.planned(), 0);
        let seen = direct.load(b"cut").await.expect("the server is up");
        assert_eq!(seen.entry.expect("it was written").value, swap.value);
    }
}

/// The time and the number of keys of each lease of etcd, except for the leases of the markers that
/// slow writes leave.
async fn leases(client: &Client) -> Vec<(Duration, usize)> {
    let mut client = client.lease_client();
    let mut found = Vec::new();
    for lease in client.leases().await.expect("it is up").leases() {
        let with_keys = Some(LeaseTimeToLiveOptions::new().with_keys());
        let lease = client.time_to_live(lease.id(), with_keys).await;
        let lease = lease.expect("it exists");
        let is_marker = |key: &Vec<u8>| String::from_utf8_lossy(key).contains("\0answered/");
        if lease.keys().iter().any(is_marker) {
            continue;
        }
        let time = Duration::from_secs(lease.granted_ttl().unsigned_abs());
        found.push((time, lease.keys().len()));
    }
    found
}

/// Each of `writers` creates `each` cells that are kept for a day.
async fn create(cells: &EtcdCells, writers: usize, each: usize) {
    let mut tasks = JoinSet::new();
    for writer in 0..writers {
        let cells = cells.clone();
        tasks.spawn(async move {
            for number in 0..each {
                let swap = Swap::new(format!("{writer}/{number}"), None, "").keep_for(DAY);
                done(settle(&cells, &swap, PATIENCE).await);
            }
        });
    }
    tasks.join_all().await;
}

/// etcd deletes all keys of a lease in one transaction, and its other users wait for it.
#[tokio::test(flavor = "multi_thread")]
async fn a_lease_of_etcd_carries_few_keys_and_leases_end_at_different_times() {
    let Some(server) = Etcd::start() else { return };
    let client = connect(server.port()).await;
    create(&EtcdCells::new(client.clone(), "cells/"), 100, 11).await;
    let keys: Vec<_> = leases(&client).await.iter().map(|lease| lease.1).collect();
    assert!(
        keys.len() == 2 && keys.iter().all(|keys| *keys <= 1_000),
        "{keys:?}"
    );
    assert_eq!(keys.iter().sum::<usize>(), 1_100);

    for process in 0..18 {
        create(
            &EtcdCells::new(client.clone(), &format!("{process}/")),
            1,
            1,
        )
        .await;
    }
    let times: BTreeSet<_> = leases(&client).await.iter().map(|lease| lease.0).collect();
    assert!(times.len() > 10, "{times:?}");
    assert!(
        times.iter().all(|time| (DAY..4 * DAY).contains(time)),
        "{times:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn first_writes_and_failed_writes_share_one_lease_of_etcd() {
    let Some(server) = Etcd::start() else { return };
    let client = connect(server.port()).await;
    let proxy = Proxy::start(server.port());
    let cells = EtcdCells::new(connect(proxy.port()).await, "cells/");
    create(&cells, 8, 1).await;
    let after_first_writes = leases(&client).await.len();

    for _ in 0..3 {
        proxy.cut("cells/cut", Cut::BeforeRequest);
    }
    let swap = Swap::new("cut", None, "value").keep_for(DAY);
    done(settle(&cells, &swap, PATIENCE).await);
    assert_eq!(proxy.planned(), 0);
    assert_eq!((after_first_writes, leases(&client).await.len()), (1, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_does_not_wait_for_the_grant_of_another_duration() {
    let Some(server) = Etcd::start() else { return };
    let cells = EtcdCells::new(connect(server.port()).await, "cells/");
    create(&cells, 1, 1).await;
    // This write is polled only once, so its grant never ends.
    let longer = Swap::new("longer", None, "value").keep_for(10 * DAY);
    let mut hanging = cells.swap(&longer);
    let polled = hanging
        .as_mut()
        .poll(&mut Context::from_waker(Waker::noop()));
    assert!(polled.is_pending());

    let swap = Swap::new("key", None, "value").keep_for(DAY);
    done(settle(&cells, &swap, PATIENCE).await);
}

/// etcd checks its quota twice. The second check comes too late to stop the write, and gives the
/// same error.
#[tokio::test(flavor = "multi_thread")]
async fn a_write_to_a_full_server_is_unknown() {
    let Some(server) = Etcd::start_with(&["--quota-backend-bytes", "500000"]) else {
        return;
    };
    let cells = EtcdCells::new(connect(server.port()).await, "cells/");
    for number in 0..10_000 {
        let swap = Swap::new(number.to_string(), None, vec![7; 100_000]);
        match cells.swap(&swap).await {
            Err(error) if error.to_string().contains("space exceeded") => {
                return assert!(matches!(error, CellError::Unknown(_)), "{error}");
            }
            _ => {}
        }
    }
    panic!("the server never became full");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_logs_in_again_when_its_token_has_ended() -> Result<(), etcd_client::Error> {
    let key = tempfile::NamedTempFile::new()?;
    fs::write(&key, "signs tokens")?;
    // The server may run as another user.
    fs::set_permissions(&key, Permissions::from_mode(0o644))?;
    let signed = format!("jwt,sign-method=HS256,priv-key={}", key.path().display());
    tokio::try_join!(logs_in_again("simple"), logs_in_again(&signed)).map(drop)
}

async fn logs_in_again(tokens: &str) -> Result<(), etcd_client::Error> {
    let Some(server) = Etcd::start_with(&["--bcrypt-cost", "4", "--auth-token", tokens]) else {
        return Ok(());
    };
    let mut admin = connect(server.port()).await;
    admin.role_add("root").await?;
    for user in ["root", "app"] {
        admin.user_add(user, "secret", None).await?;
        admin.user_grant_role(user, "root").await?;
    }
    admin.user_add("stranger", "secret", None).await?;
    admin.auth_enable().await?;
    let log_in = async |user| {
        let options = ConnectOptions::new().with_user(user, "secret");
        Client::connect([server.url()], Some(options)).await
    };
    let cells = EtcdCells::new(log_in("app").await?, "cells/");

    for client in [log_in("stranger").await?, admin] {
        let cells = EtcdCells::new(client, "cells/");
        let swap = Swap::new("key", None, "value").keep_for(DAY);
        assert!(cells.load(b"key").await.unwrap_err().is_permanent());
        assert!(cells.swap(&swap).await.unwrap_err().is_permanent());
    }

    // Setting a password ends the user's tokens, as their expiry does.
    let set_password = async |password| {
        let mut admin = log_in("root").await?;
        admin.user_change_password("app", password).await
    };
    set_password("secret").await?;
    cells.load(b"key").await.expect("it logs in again");
    for keep in [None, Some(DAY)] {
        set_password("secret").await?;
        let mut swap = Swap::new(format!("{keep:?}"), None, "value");
        swap.keep = keep;
        done(cells.swap(&swap).await);
    }

    set_password("other").await?;
    // On a busy machine the write gets copies, and the refusal of one leaves its outcome unknown.
    let reason = eventually("a refusal", async || {
        let refused = cells.swap(&Swap::new("key", None, "value")).await;
        assert!(refused.as_ref().is_err_and(CellError::is_permanent));
        match refused {
            Err(CellError::NotDone(reason)) => Some(reason),
            _ => None,
        }
    });
    let reason = reason.await;
    assert!(reason.to_string().contains("password"), "{reason}");
    Ok(())
}

/// The options of the README, with shorter times.
#[tokio::test(flavor = "multi_thread")]
async fn a_client_with_keep_alive_leaves_a_silent_connection() {
    let Some(server) = Etcd::start() else { return };
    let proxy = Proxy::start(server.port());
    let second = Duration::from_secs(1);
    let options = ConnectOptions::new()
        .with_keep_alive(second, second)
        .with_keep_alive_while_idle(false)
        .with_connect_timeout(second)
        .with_require_leader(true);
    let url = format!("http://127.0.0.1:{}", proxy.port());
    let client = Client::connect([url], Some(options)).await;
    let cells = EtcdCells::new(client.expect("a valid address"), "cells/");
    let version = done(settle(&cells, &Swap::new("key", None, "one"), PATIENCE).await);

    proxy.silence();
    // The caller gives up each call before the connection's own timeout, as a short lease does.
    let swap = Swap::new("key", Some(version), "two");
    let written = async { while settle(&cells, &swap, second / 2).await.is_err() {} };
    soon("a write on a new connection", written).await;
}
