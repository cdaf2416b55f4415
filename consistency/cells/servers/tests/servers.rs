//! Servers start, and end with the process that started them.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "opens sockets and waits"
)]

use std::iter::from_fn;
use std::net::TcpStream;
use std::process::Stdio;

use quorate_test_kit::{Process, block_until, this_test};
use quorate_test_servers::{Etcd, PgBouncer, Postgres, Redis};

fn listens(port: u16) -> bool {
    TcpStream::connect(("127.0.0.1", port)).is_ok()
}

#[test]
fn a_dropped_server_has_ended() {
    if let Some(postgres) = Postgres::start() {
        let standby = postgres.standby().expect("it comes with the server");
        drop(PgBouncer::start(&postgres));
        let ports = [postgres.port(), standby.port()];
        assert!(ports.into_iter().all(listens));
        drop((postgres, standby));
        assert!(!ports.into_iter().any(listens));
    }
    if let Some(etcd) = Etcd::start() {
        let port = etcd.port();
        drop(etcd);
        assert!(!listens(port));
    }
}

/// Runs in a process of its own, which the next test kills.
#[test]
#[ignore = "waits to be killed"]
fn wait_with_a_server() {
    if let Some(redis) = Redis::start() {
        println!("port {}", redis.port());
        loop {
            std::thread::park();
        }
    }
}

#[test]
fn a_server_ends_when_its_process_is_killed() {
    let mut process = Process::start(this_test("wait_with_a_server").stdout(Stdio::piped()));
    let port = from_fn(|| process.line()).find_map(|line| line.strip_prefix("port ")?.parse().ok());
    let Some(port) = port else {
        // The process passes without a port only if Redis is not installed, and has then said so.
        return assert!(process.wait().success());
    };
    assert!(listens(port));
    process.kill();
    block_until("the end of the server", || !listens(port));
}
