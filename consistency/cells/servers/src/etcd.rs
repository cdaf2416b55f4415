use std::io::{Read, Write};
use std::net::TcpStream;

use quorate_test_kit::{block_until, free_address};

use crate::process::{Home, Server, find};

/// A member of an etcd cluster.
pub struct Etcd {
    server: Server,
    port: u16,
}

impl Etcd {
    /// Starts an empty cluster of one member.
    pub fn start() -> Option<Self> {
        Self::start_with(&[])
    }

    /// Like [`start`](Self::start), with more flags for `etcd`.
    pub fn start_with(flags: &[&str]) -> Option<Self> {
        Self::cluster(1, flags)?.pop()
    }

    /// Starts an empty cluster of `size` members, with more flags for `etcd`.
    pub fn cluster(size: usize, flags: &[&str]) -> Option<Vec<Self>> {
        let etcd = find("etcd")?;
        let peers = Vec::from_iter((0..size).map(|_| format!("http://{}", free_address())));
        let named = peers.iter().enumerate();
        let cluster = Vec::from_iter(named.map(|(number, peer)| format!("m{number}={peer}")));
        let start = |(number, peer): (usize, &String)| {
            let home = Home::new();
            let port = free_address().port();
            let clients = format!("http://127.0.0.1:{port}");
            let own = [
                format!("--name=m{number}"),
                format!("--data-dir={}", home.path().join("data").display()),
                format!("--listen-client-urls={clients}"),
                format!("--advertise-client-urls={clients}"),
                format!("--listen-peer-urls={peer}"),
                format!("--initial-advertise-peer-urls={peer}"),
                format!("--initial-cluster={}", cluster.join(",")),
            ];
            let flags = flags.iter().map(|&word| word.to_owned());
            let arguments = Vec::from_iter(own.into_iter().chain(flags));
            // A member is only healthy when a majority runs.
            let listens = |_: &_| TcpStream::connect(("127.0.0.1", port)).is_ok();
            // A frozen member would not end on TERM.
            let server = home.serve("KILL", &etcd, &arguments, listens);
            Self { server, port }
        };
        let members = Vec::from_iter(peers.iter().enumerate().map(start));
        block_until("a healthy etcd", || members.iter().all(Self::is_healthy));
        Some(members)
    }

    fn is_healthy(&self) -> bool {
        let answer = TcpStream::connect(("127.0.0.1", self.port)).and_then(|mut stream| {
            stream.write_all(b"GET /health HTTP/1.0\r\n\r\n")?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer).map(|_| answer)
        });
        answer.is_ok_and(|answer| answer.contains("\"true\""))
    }

    /// Stops the member's process. Its kernel still accepts connections.
    pub fn freeze(&self) {
        self.server.signal("STOP");
    }

    /// The port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Where clients connect to.
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }
}
