use std::fs;
use std::path::{Path, PathBuf};

use quorate_test_kit::free_address;

use crate::process::{Home, Server, find};

/// Small files. Commits are flushed, as the adapter of cells requires.
const SETTINGS: [&str; 4] = [
    "--innodb-log-file-size=32M",
    "--innodb-buffer-pool-size=64M",
    "--innodb-use-native-aio=0",
    "--debug-no-sync",
];

/// A private MariaDB server.
pub struct MariaDb {
    _server: Server,
    port: u16,
    log: PathBuf,
}

impl MariaDb {
    /// Starts a server with the empty database `test`. The user `root` needs no password.
    pub fn start() -> Option<Self> {
        Self::start_with(&[], "ready for connections")
    }

    /// Like [`start`](Self::start), with a binary log that each commit flushes.
    pub fn with_binary_log() -> Option<Self> {
        Self::start_with(&["--log-bin", "--sync-binlog=1"], "ready for connections")
    }

    /// Starts two such servers as a Galera cluster. Debian installs Galera with MariaDB.
    pub fn galera() -> Option<[Self; 2]> {
        let node = |own, joins: &str| {
            let transfers = free_address();
            let options =
                format!("gmcast.listen_addr=tcp://{own};ist.recv_addr={transfers};gcache.size=8M");
            let settings = [
                "--binlog-format=row",
                "--innodb-autoinc-lock-mode=2",
                "--wsrep-on",
                "--wsrep-provider=/usr/lib/galera/libgalera_smm.so",
                "--wsrep-sst-method=rsync",
                &format!("--wsrep-sst-receive-address={}", free_address()),
                &format!("--wsrep-provider-options={options}"),
                &format!("--wsrep-node-address={own}"),
                &format!("--wsrep-cluster-address=gcomm://{joins}"),
            ];
            Self::start_with(&settings, "Synchronized with group")
        };
        let first = free_address();
        Some([node(first, "")?, node(free_address(), &first.to_string())?])
    }

    /// The server is ready when it listens, and has logged `awaited`.
    fn start_with(settings: &[&str], awaited: &str) -> Option<Self> {
        let install = find("mariadb-install-db")?;
        let mariadbd = find("mariadbd")?;
        let home = Home::new();
        let port = free_address().port();
        let path = home.path().display();
        let data = format!("--datadir={path}/data");
        let temporary = format!("--tmpdir={path}");
        // `--no-defaults` must be the first argument.
        let common = [&["--no-defaults", &data, &temporary][..], &SETTINGS].concat();
        let accounts = [
            "--auth-root-authentication-method=normal",
            "--skip-name-resolve",
            "--skip-test-db",
        ];
        home.run(&install, &[&common[..], &accounts].concat());

        // A statement would fail on a node that has not joined its cluster yet.
        home.run(Path::new("mkdir"), &["data/test"]);
        let mut arguments: Vec<String> =
            common.iter().chain(settings).map(|&it| it.into()).collect();
        arguments.extend([
            "--bind-address=127.0.0.1".into(),
            format!("--port={port}"),
            format!("--socket={path}/socket"),
            "--max-connections=500".into(),
        ]);
        let ready = |home: &Path| {
            fs::read_to_string(home.join("log"))
                .is_ok_and(|log| log.contains("ready for connections.") && log.contains(awaited))
        };
        Some(Self {
            log: home.path().join("log"),
            _server: home.serve("KILL", &mariadbd, &arguments, ready),
            port,
        })
    }

    /// The port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// What the server has logged.
    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).expect("the server has a log")
    }

    /// Where clients connect to.
    pub fn url(&self) -> String {
        format!("mysql://root@127.0.0.1:{}/test", self.port)
    }
}
