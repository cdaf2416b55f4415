use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use quorate_test_kit::free_address;

use crate::Redis;
use crate::process::{Home, Server};
use crate::redis::serve;

/// One Redis Sentinel, which fails over only when a test says so.
pub struct Sentinel {
    _server: Server,
    port: u16,
}

impl Sentinel {
    /// Starts a Sentinel that knows `primary` as `name`.
    pub fn start(name: &str, primary: &Redis) -> Option<Self> {
        let home = Home::new();
        let port = free_address().port();
        let settings = format!(
            "sentinel monitor {name} 127.0.0.1 {} 1\nsentinel down-after-milliseconds {name} \
             600000\n",
            primary.port()
        );
        let file = home.path().join("sentinel.conf");
        fs::write(&file, settings).expect("the directory can be written");
        // Sentinel rewrites the file, and may run as another user.
        fs::set_permissions(&file, Permissions::from_mode(0o666)).expect("the file is ours");
        let _server = serve(home, port, &["sentinel.conf", "--sentinel"])?;
        Some(Self { _server, port })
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
