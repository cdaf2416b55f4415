use std::fs;
use std::net::TcpStream;

use quorate_test_kit::free_address;

use crate::Postgres;
use crate::process::{Home, Server, find};

/// A PgBouncer in transaction mode, with two connections to its PostgreSQL server.
pub struct PgBouncer {
    _server: Server,
    port: u16,
}

impl PgBouncer {
    /// Starts a pooler in front of `postgres`.
    pub fn start(postgres: &Postgres) -> Option<Self> {
        Self::start_with(postgres, "")
    }

    /// Like [`start`](Self::start), with further `parameters` in the line of the database.
    pub fn start_with(postgres: &Postgres, parameters: &str) -> Option<Self> {
        let pgbouncer = find("pgbouncer")?;
        let home = Home::new();
        let port = free_address().port();
        let settings = format!(
            "[databases]\n\
             * = host=127.0.0.1 port={} user=postgres {parameters}\n\
             [pgbouncer]\n\
             listen_addr = 127.0.0.1\n\
             listen_port = {port}\n\
             unix_socket_dir =\n\
             auth_type = any\n\
             admin_users = postgres\n\
             pool_mode = transaction\n\
             default_pool_size = 2\n\
             max_client_conn = 1000\n\
             ignore_startup_parameters = extra_float_digits\n",
            postgres.port()
        );
        let file = home.path().join("pgbouncer.ini");
        fs::write(&file, settings).expect("the directory can be written");
        let arguments = [file.display().to_string()];
        let ready = |_: &_| TcpStream::connect(("127.0.0.1", port)).is_ok();
        Some(Self {
            _server: home.serve("TERM", &pgbouncer, &arguments, ready),
            port,
        })
    }

    /// Where clients connect to.
    pub fn url(&self) -> String {
        format!("postgres://postgres@127.0.0.1:{}/postgres", self.port)
    }
}
