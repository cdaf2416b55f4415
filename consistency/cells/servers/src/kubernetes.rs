use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};

use quorate_test_kit::free_address;

use crate::Etcd;
use crate::process::{Home, Server, find};

/// The server creates both files. Its key also signs the tokens of service accounts.
const CERTIFICATE: &str = "certificates/apiserver.crt";
const KEY: &str = "certificates/apiserver.key";

/// A Kubernetes API server with RBAC, on an etcd of its own. It has no controllers and no nodes.
pub struct Kubernetes {
    _server: Server,
    _etcd: Etcd,
    certificate: PathBuf,
    port: u16,
}

impl Kubernetes {
    /// The bearer token of a user with all permissions.
    pub const ADMIN_TOKEN: &str = "admin-of-a-test";

    /// Starts an empty cluster, with more flags for `kube-apiserver`.
    ///
    /// Returns when the server listens. The caller must then wait for `/readyz`, because this crate
    /// has no TLS client.
    pub fn start_with(flags: &[&str]) -> Option<Self> {
        let program = find("kube-apiserver")?;
        let etcd = Etcd::start()?;
        let home = Home::of_this_user();
        let port = free_address().port();
        let users = format!("{},admin,admin,system:masters\n", Self::ADMIN_TOKEN);
        fs::write(home.path().join("users"), users).expect("the directory can be written");
        let arguments: Vec<_> = [
            &format!("--etcd-servers={}", etcd.url()),
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            &format!("--secure-port={port}"),
            // The port is reserved by a socket that has this option.
            "--permit-address-sharing",
            "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=10.0.0.0/24",
            "--cert-dir=certificates",
            "--token-auth-file=users",
            "--authorization-mode=RBAC",
            &format!("--service-account-issuer=https://127.0.0.1:{port}"),
            &format!("--service-account-key-file={KEY}"),
            &format!("--service-account-signing-key-file={KEY}"),
        ]
        .iter()
        .chain(flags)
        .map(|&word| word.to_owned())
        .collect();
        let certificate = home.path().join(CERTIFICATE);
        let listens = |_: &_| TcpStream::connect(("127.0.0.1", port)).is_ok();
        Some(Self {
            // After TERM the server would wait for its etcd, which may have ended first.
            _server: home.serve("KILL", &program, &arguments, listens),
            _etcd: etcd,
            certificate,
            port,
        })
    }

    /// The port of HTTPS on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The PEM file that clients must trust.
    pub fn certificate(&self) -> &Path {
        &self.certificate
    }
}
