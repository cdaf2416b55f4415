use std::io::{Read, Write};
use std::net::TcpStream;

use quorate_test_kit::free_address;

use crate::process::{Home, Server, find};

/// An etcd cluster of one member.
pub struct Etcd {
    _server: Server,
    port: u16,
}

impl Etcd {
    /// Starts an empty cluster.
    pub fn start() -> Option<Self> {
        Self::start_with(&[])
    }

    /// Like [`start`](Self::start), with more flags for `etcd`.
    pub fn start_with(flags: &[&str]) -> Option<Self> {
        let etcd = find("etcd")?;
        let home = Home::new();
        let port = free_address().port();
        let data = home.path().join("data").display().to_string();
        let clients = format!("http://127.0.0.1:{port}");
        let peers = format!("http://127.0.0.1:{}", free_address().port());
        let arguments: Vec<_> = [
            "--data-dir",
            &data,
            "--listen-client-urls",
            &clients,
            "--advertise-client-urls",
            &clients,
            "--listen-peer-urls",
            &peers,
            "--initial-advertise-peer-urls",
            &peers,
            "--initial-cluster",
            &format!("default={peers}"),
        ]
        .iter()
        .chain(flags)
        .map(|&word| word.to_owned())
        .collect();
        let ready = |_: &_| {
            let answer = TcpStream::connect(("127.0.0.1", port)).and_then(|mut stream| {
                stream.write_all(b"GET /health HTTP/1.0\r\n\r\n")?;
                let mut answer = String::new();
                stream.read_to_string(&mut answer).map(|_| answer)
            });
            answer.is_ok_and(|answer| answer.contains("\"true\""))
        };
        Some(Self {
            _server: home.serve("TERM", &etcd, &arguments, ready),
            port,
        })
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
