//! Calls while one member of etcd is silent, and the copies that arrive when it wakes up.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "relays a connection"
)]

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use etcd_client::{Client, ConnectOptions};
use futures_util::future::{FutureExt, maybe_done};
use quorate_cells::{BoxFuture, CellError, CellStore, ListCells, Swap, Swapped, Version, settle};
use quorate_cells_etcd::EtcdCells;
use quorate_leases_tokio::Leases;
use quorate_test_kit::{PATIENCE, eventually, soon, until};
use quorate_test_servers::Etcd;
use tokio::time::sleep;

const HOUR: Duration = Duration::from_secs(3_600);

async fn connect(url: String) -> Client {
    Client::connect([url], None).await.expect("a valid address")
}

async fn write(cells: &EtcdCells, swap: &Swap) -> Version {
    match settle(cells, swap, PATIENCE).await {
        Ok(Swapped::Done { version, .. }) => version,
        other => panic!("expected Done, got {other:?}"),
    }
}

/// Three members, and the position of a follower.
async fn cluster() -> Option<(Vec<Etcd>, usize)> {
    // The leader must keep its role on a busy machine.
    let members = Etcd::cluster(3, &["--election-timeout=3000", "--bcrypt-cost=4"])?;
    let status = connect(members[0].url()).await.status().await;
    let status = status.expect("it is up");
    let first_leads = status.leader() == status.header().expect("a header").member_id();
    Some((members, usize::from(first_leads)))
}

/// The client has no keep-alive and no timeout, so a call that only the frozen member gets never
/// ends. Each kind of request is made so often that some go there first.
#[tokio::test(flavor = "multi_thread")]
async fn every_call_is_answered_while_a_follower_is_frozen() -> Result<(), etcd_client::Error> {
    let Some((members, follower)) = cluster().await else {
        return Ok(());
    };
    let healthy = members[2].url();
    let mut admin = connect(healthy.clone()).await;
    admin.role_add("root").await?;
    for user in ["root", "app"] {
        admin.user_add(user, "secret", None).await?;
        admin.user_grant_role(user, "root").await?;
    }
    admin.auth_enable().await?;
    let login = |user| Some(ConnectOptions::new().with_user(user, "secret"));
    let mut admin = Client::connect([healthy], login("root")).await?;
    let urls = Vec::from_iter(members.iter().map(Etcd::url));
    let client = Client::connect(urls, login("app")).await?;
    members[follower].freeze();

    for round in 0..12 {
        // This ends the token, and new cells need a new lease of etcd.
        admin.user_change_password("app", "secret").await?;
        let cells = EtcdCells::new(client.clone(), &format!("{round}/"));
        let first = write(&cells, &Swap::new("key", None, "one").keep_for(HOUR)).await;
        let second = write(&cells, &Swap::new("key", Some(first), "two")).await;
        for stale in [None, Some(first)] {
            let swapped = settle(&cells, &Swap::new("key", stale, "three"), PATIENCE).await;
            assert!(matches!(swapped, Ok(Swapped::Conflict(_))), "{swapped:?}");
        }
        let seen = soon("a read", cells.load(b"key")).await.expect("a quorum");
        assert_eq!(seen.entry.expect("it was written").version, second);
        let page = soon("a page", cells.list(b"", None)).await;
        let listed = page.expect("a quorum").cells;
        assert_eq!(listed, [("key".into(), Some("two".into()))]);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn slow_a_frozen_follower_costs_no_lease() {
    let Some((members, follower)) = cluster().await else {
        return;
    };
    let urls = Vec::from_iter(members.iter().map(Etcd::url));
    let client = Client::connect(urls, None).await.expect("valid addresses");
    let ttl = Duration::from_secs(10);
    let leases = Leases::new(EtcdCells::new(client, "cells/")).with_ttl(ttl);
    let mut held = Vec::new();
    for number in 0..30 {
        let name = number.to_string();
        held.push(eventually("a grant", async || leases.acquire(&name).await.ok()).await);
    }
    members[follower].freeze();
    // Only renewals can keep a lease for this long.
    sleep(2 * ttl).await;
    assert_eq!(held.iter().filter(|lease| !lease.is_held()).count(), 0);
}

/// The start of a connection of HTTP/2, and the kinds and the flag of its frames that matter here.
const PREFACE_BYTES: usize = 24;
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const END_STREAM: u8 = 1;

/// Stands for a member that takes requests, never answers, and executes them when a test says so.
struct Sleeper {
    url: String,
    /// The client's frames without its cancellations, which a real member may read too late.
    received: Arc<Mutex<Received>>,
}

#[derive(Default)]
struct Received {
    bytes: Vec<u8>,
    requests: usize,
}

fn read_frame(stream: &mut TcpStream) -> Option<Vec<u8>> {
    let mut frame = vec![0; 9];
    stream.read_exact(&mut frame).ok()?;
    let length = u32::from_be_bytes([0, frame[0], frame[1], frame[2]]);
    frame.resize(9 + length as usize, 0);
    stream.read_exact(&mut frame[9..]).ok()?;
    Some(frame)
}

fn ends_stream(frame: &[u8]) -> bool {
    matches!(frame[3], DATA | HEADERS) && frame[4] & END_STREAM != 0
}

impl Sleeper {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has a free port");
        let url = format!("http://{}", listener.local_addr().expect("it is bound"));
        let received = Arc::<Mutex<Received>>::default();
        let shared = Arc::clone(&received);
        thread::spawn(move || {
            let (mut client, _) = listener.accept().expect("the client connects");
            let mut preface = vec![0; PREFACE_BYTES];
            client.read_exact(&mut preface).expect("it speaks HTTP/2");
            shared.lock().unwrap().bytes = preface;
            while let Some(frame) = read_frame(&mut client) {
                if frame[3] != RESET {
                    let mut received = shared.lock().unwrap();
                    received.requests += usize::from(ends_stream(&frame));
                    received.bytes.extend(frame);
                }
            }
        });
        Self { url, received }
    }

    /// Runs `call` until its first request has arrived here.
    async fn catch(&self, call: &mut BoxFuture<'_, Result<Swapped, CellError>>) {
        tokio::select! {
            answer = call => panic!("nobody has answered, but the call returned {answer:?}"),
            () = until("a request", || self.received.lock().unwrap().requests > 0) => {}
        }
    }

    /// Lets `server` execute the requests so far, and waits until it has done so.
    fn wake_up(&self, server: &Etcd) {
        let received = self.received.lock().unwrap();
        let mut stream = TcpStream::connect(("127.0.0.1", server.port())).expect("it is up");
        stream.write_all(&received.bytes).expect("it is up");
        for _ in 0..received.requests {
            while !ends_stream(&read_frame(&mut stream).expect("an answer")) {}
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_tells_an_overwritten_write_from_a_conflict() {
    let Some(server) = Etcd::start() else { return };
    let direct = EtcdCells::new(connect(server.url()).await, "cells/");
    for (exists, comes_first) in [(false, true), (false, false), (true, true), (true, false)] {
        let key = format!("{exists} {comes_first}");
        let mut version = None;
        if exists {
            version = Some(write(&direct, &Swap::new(key.clone(), None, "old")).await);
        }
        let sleeper = Sleeper::start();
        let client = connect(sleeper.url.clone()).await;
        let cells = EtcdCells::new(client.clone(), "cells/");
        let swap = Swap::new(key.clone(), version, "ours");
        let mut call = cells.swap(&swap);
        sleeper.catch(&mut call).await;
        if comes_first {
            sleeper.wake_up(&server);
            let seen = direct.load(key.as_bytes()).await.expect("it is up");
            version = Some(seen.entry.expect("it was written").version);
        }
        let ours = version.filter(|_| comes_first);
        // These are more writes than one request for the history covers.
        for _ in 0..40 {
            version = Some(write(&direct, &Swap::new(key.clone(), version, "theirs")).await);
        }

        client.add_endpoint(server.url()).await.expect("a member");
        let answer = match soon("an answer", call).await.expect("it is up") {
            Swapped::Done { version, .. } => Some(version),
            Swapped::Conflict(_) => None,
        };
        assert_eq!(answer, ours, "{key}");
        sleeper.wake_up(&server);
        let seen = direct.load(key.as_bytes()).await.expect("it is up");
        assert_eq!(seen.entry.map(|entry| entry.version), version, "{key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_copy_does_not_create_a_cell_that_has_expired() -> Result<(), etcd_client::Error> {
    let Some(server) = Etcd::start() else {
        return Ok(());
    };
    let mut admin = connect(server.url()).await;
    let direct = EtcdCells::new(admin.clone(), "cells/");
    for exists in [false, true] {
        if exists {
            write(&direct, &Swap::new("key", None, "theirs")).await;
        }
        let sleeper = Sleeper::start();
        let client = connect(sleeper.url.clone()).await;
        let cells = EtcdCells::new(client.clone(), "cells/");
        let create = Swap::new("key", None, "ours");
        let mut call = cells.swap(&create);
        sleeper.catch(&mut call).await;
        client.add_endpoint(server.url()).await?;
        let swapped = soon("an answer", call).await.expect("it is up");
        assert_eq!(matches!(swapped, Swapped::Conflict(_)), exists);

        // This is what an expiry does.
        admin.delete("cells/key", None).await?;
        sleeper.wake_up(&server);
        assert_eq!(direct.load(b"key").await.expect("it is up").entry, None);
        assert_eq!(direct.list(b"", None).await.expect("it is up").cells, []);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_whose_cell_has_expired_is_no_conflict() -> Result<(), etcd_client::Error> {
    let Some(server) = Etcd::start() else {
        return Ok(());
    };
    let mut admin = connect(server.url()).await;
    let direct = EtcdCells::new(admin.clone(), "cells/");
    for (is_back, is_compacted) in [(false, false), (true, false), (true, true)] {
        let key = format!("{is_back} {is_compacted}");
        let old = write(&direct, &Swap::new(key.clone(), None, "old")).await;
        let sleeper = Sleeper::start();
        let client = connect(sleeper.url.clone()).await;
        let cells = EtcdCells::new(client.clone(), "cells/");
        let swap = Swap::new(key.clone(), Some(old), "ours");
        let mut call = cells.swap(&swap);
        sleeper.catch(&mut call).await;
        sleeper.wake_up(&server);
        let seen = direct.load(key.as_bytes()).await.expect("it is up");
        let ours = seen.entry.expect("it was written").version;
        admin.delete(format!("cells/{key}"), None).await?;
        if is_back {
            let Version(last) = write(&direct, &Swap::new(key.clone(), None, "theirs")).await;
            if is_compacted {
                admin.compact(last as i64, None).await?;
            }
        }

        client.add_endpoint(server.url()).await?;
        match soon("an answer", call).await {
            Ok(Swapped::Done { version, .. }) if !is_compacted => assert_eq!(version, ours),
            Err(CellError::Unknown(_)) if is_compacted => {}
            other => panic!("{key}: {other:?}"),
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_between_a_conflict_and_its_marker_is_done() -> Result<(), etcd_client::Error> {
    let Some(server) = Etcd::start() else {
        return Ok(());
    };
    let mut admin = connect(server.url()).await;
    admin.put("cells/key", [7; 20], None).await?;
    let sleeper = Sleeper::start();
    let client = connect(sleeper.url.clone()).await;
    let cells = EtcdCells::new(client.clone(), "cells/");
    let create = Swap::new("key", None, "ours");
    let mut call = cells.swap(&create);
    sleeper.catch(&mut call).await;
    client.add_endpoint(server.url()).await?;
    // The call goes on in steps, until it has seen the conflict and asked for the marker's lease.
    let mut call = maybe_done(call);
    let steps = async {
        while admin.leases().await?.leases().is_empty() {
            (&mut call).now_or_never();
            sleep(Duration::from_millis(50)).await;
        }
        Ok::<_, etcd_client::Error>(())
    };
    soon("a lease for the marker", steps).await?;
    admin.delete("cells/key", None).await?;
    sleeper.wake_up(&server);

    soon("an answer", &mut call).await;
    let swapped = Pin::new(&mut call).take_output().expect("it has ended");
    let is_done = matches!(swapped.expect("it is up"), Swapped::Done { .. });
    // On a busy machine the marker can come first.
    assert_eq!(is_done, admin.get("cells/key", None).await?.count() == 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_copies_of_a_grant_make_one_lease_of_etcd() -> Result<(), etcd_client::Error> {
    let Some(server) = Etcd::start() else {
        return Ok(());
    };
    let mut admin = connect(server.url()).await;
    let sleeper = Sleeper::start();
    let client = connect(sleeper.url.clone()).await;
    let cells = EtcdCells::new(client.clone(), "cells/");
    let direct = EtcdCells::new(admin.clone(), "cells/");
    let version = write(&direct, &Swap::new("key", None, "one")).await;
    let before = admin.leases().await?.leases().len();
    let swap = Swap::new("key", Some(version), "two").keep_for(HOUR);
    let mut call = cells.swap(&swap);
    sleeper.catch(&mut call).await;
    sleeper.wake_up(&server);
    client.add_endpoint(server.url()).await?;
    let swapped = soon("an answer", call).await;
    assert!(matches!(swapped, Ok(Swapped::Done { .. })), "{swapped:?}");
    sleeper.wake_up(&server);
    assert_eq!(admin.leases().await?.leases().len(), before + 1);
    Ok(())
}
