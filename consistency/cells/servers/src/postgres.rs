use std::fs;
use std::path::{Path, PathBuf};

use quorate_test_kit::free_address;

use crate::process::{Home, Server, find};

const SETTINGS: &str = "\
listen_addresses = '127.0.0.1'
unix_socket_directories = ''
";

/// A PostgreSQL server with the default settings for durability and logging.
pub struct Postgres {
    server: Server,
    port: u16,
    log: PathBuf,
}

impl Postgres {
    /// Starts a server with an empty database, whose superuser needs no password.
    pub fn start() -> Option<Self> {
        let initdb = find("initdb")?;
        let postgres = find("postgres")?;
        let home = Home::new();
        let data = home.path().join("data").display().to_string();
        let encoding = ["-E", "UTF8", "--locale=C"];
        let init = ["-D", &data, "-U", "postgres", "-A", "trust", "--no-sync"];
        home.run(&initdb, &[&init[..], &encoding].concat());
        fs::write(home.path().join("data/postgresql.conf"), SETTINGS)
            .expect("the directory can be written");
        Some(Self::serve(home, &postgres, &data))
    }

    /// Starts a hot standby, which replays what this server writes.
    pub fn standby(&self) -> Option<Self> {
        let copy = find("pg_basebackup")?;
        let postgres = find("postgres")?;
        let home = Home::new();
        let data = home.path().join("data").display().to_string();
        let from = self.url();
        home.run(
            &copy,
            &[
                "-D",
                &data,
                "-d",
                &from,
                "-R",
                "-X",
                "fetch",
                "-c",
                "fast",
                "--no-sync",
            ],
        );
        Some(Self::serve(home, &postgres, &data))
    }

    /// Stops cleanly, as in a planned switchover. The standbys get the whole log first.
    pub fn shut_down(self) -> StoppedPostgres {
        let state = fs::read_to_string(self.log.with_file_name("data/postmaster.pid"));
        let state = state.expect("the server runs");
        let id = state.lines().next().expect("the first line is the id");
        StoppedPostgres(self.server.move_out("INT", id))
    }

    fn serve(home: Home, postgres: &Path, data: &str) -> Self {
        let port = free_address().port();
        let arguments = ["-D", data, "-p", &port.to_string()].map(str::to_owned);
        // The last line of this file is the state of the server.
        let ready = |home: &Path| {
            fs::read_to_string(home.join("data/postmaster.pid"))
                .is_ok_and(|state| state.trim_end().ends_with("ready"))
        };
        Self {
            log: home.path().join("log"),
            server: home.serve("QUIT", postgres, &arguments, ready),
            port,
        }
    }

    /// The port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Everything that the server has logged.
    pub fn log(&self) -> String {
        let log = fs::read(&self.log).expect("the server has a log");
        String::from_utf8_lossy(&log).into_owned()
    }

    /// Where clients connect to.
    pub fn url(&self) -> String {
        format!("postgres://postgres@127.0.0.1:{}/postgres", self.port)
    }
}

/// The data of a server that was [shut down](Postgres::shut_down).
pub struct StoppedPostgres(Home);

impl StoppedPostgres {
    /// Starts it as a standby of `primary`.
    pub fn follow(self, primary: &Postgres) -> Postgres {
        let data = self.0.path().join("data");
        let settings = data.join("postgresql.auto.conf");
        let old = fs::read_to_string(&settings).expect("the server has settings");
        let new = format!("{old}primary_conninfo = '{}'\n", primary.url());
        fs::write(settings, new).expect("the directory can be written");
        let signal = data.join("standby.signal").display().to_string();
        self.0.run(Path::new("touch"), &[&signal]);
        self.start()
    }

    /// Starts it in the role that it had.
    pub fn start(self) -> Postgres {
        let data = self.0.path().join("data");
        let postgres = find("postgres").expect("it has run before");
        Postgres::serve(self.0, &postgres, &data.display().to_string())
    }
}
