use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;

use quorate_test_kit::free_address;

use crate::process::{Home, Server, find};

/// Where Redis saves a snapshot, in its working directory.
const FILE: &str = "dump.rdb";

/// The settings with which a server keeps each write that it has acknowledged.
const DURABLE: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "always"];

/// A Redis server that syncs each write to its append-only file, unless a test says otherwise.
pub struct Redis {
    _server: Server,
    port: u16,
    file: PathBuf,
}

impl Redis {
    /// Starts an empty server.
    pub fn start() -> Option<Self> {
        Self::start_with(&[])
    }

    /// Like [`start`](Self::start), with flags for `redis-server` that override the usual ones.
    pub fn start_with(flags: &[&str]) -> Option<Self> {
        Self::start_in(Home::new(), free_address().port(), flags)
    }

    /// Starts a cluster whose only node has all slots. It refuses calls for about two more seconds.
    /// Needs Redis 7.
    pub fn cluster_of_one() -> Option<Self> {
        let server = Self::cluster_node(free_address().port())?;
        let has_slots = answers(server.port, "CLUSTER ADDSLOTSRANGE 0 16383", "+OK");
        assert!(has_slots, "CLUSTER ADDSLOTSRANGE failed");
        Some(server)
    }

    /// Starts a node without slots or peers. Other nodes reach it on the port `bus`.
    pub fn cluster_node(bus: u16) -> Option<Self> {
        let bus = bus.to_string();
        let cluster = ["--cluster-enabled", "yes", "--cluster-port", &bus];
        Self::start_with(&cluster)
    }

    /// Starts a server that replicates this one. Its first synchronisation may still be running.
    pub fn replica(&self) -> Option<Self> {
        let follow = ["--replicaof", "127.0.0.1", &self.port.to_string()];
        Self::start_with(&follow)
    }

    /// Saves the data, and returns the RDB file.
    pub fn save(&self) -> Vec<u8> {
        assert!(answers(self.port, "SAVE", "+OK"), "SAVE failed");
        fs::read(&self.file).expect("the server has saved its data")
    }

    /// Stops the server, and starts it on the same port with a file from [`save`](Self::save).
    #[must_use]
    pub fn restart_from(self, saved: &[u8]) -> Self {
        let home = Home::new();
        let port = self.port;
        // The server loads only its append-only file, which may consist of a snapshot.
        fs::write(home.path().join("appendonly.aof"), saved).expect("the directory can be written");
        drop(self);
        Self::start_in(home, port, &[]).expect("the program has run before")
    }

    fn start_in(home: Home, port: u16, flags: &[&str]) -> Option<Self> {
        let file = home.path().join(FILE);
        let own = ["--save", "", "--repl-diskless-sync-delay", "0"];
        let _server = serve(home, port, &[&own, &DURABLE, flags].concat())?;
        Some(Self {
            _server,
            port,
            file,
        })
    }

    /// The port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Where clients connect to.
    pub fn url(&self) -> String {
        format!("redis://127.0.0.1:{}", self.port)
    }
}

/// Runs `redis-server` on a port of 127.0.0.1.
pub(crate) fn serve(home: Home, port: u16, first_arguments: &[&str]) -> Option<Server> {
    let redis = find("redis-server")?;
    let address = ["--bind", "127.0.0.1", "--port", &port.to_string()];
    let arguments = first_arguments.iter().chain(&address);
    let arguments: Vec<_> = arguments.map(|&word| word.to_owned()).collect();
    // Redis refuses to end on TERM while it writes its first append-only file.
    Some(home.serve("KILL", &redis, &arguments, |_| {
        answers(port, "PING", "+PONG")
    }))
}

/// Whether the answer to `command` begins with `expected`.
fn answers(port: u16, command: &str, expected: &str) -> bool {
    let answer = TcpStream::connect(("127.0.0.1", port)).and_then(|mut stream| {
        stream.write_all(format!("{command}\r\n").as_bytes())?;
        let mut answer = vec![0; expected.len()];
        stream.read_exact(&mut answer).map(|()| answer)
    });
    answer.is_ok_and(|answer| answer == expected.as_bytes())
}
