//! Nodes with certificates.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_tcp::TlsOptions;
use quorate_test_kit::Signal;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

use super::processes::{Cluster, Node, put};
use super::support::{directory, three};

const DOMAIN: &str = "prod.example";

pub(super) struct Authority(pub(super) CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub(super) fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        Self(CertifiedIssuer::self_signed(params, key).unwrap())
    }

    /// Writes the files of node `id`, with a certificate for node `named`.
    pub(super) fn certify(&self, dir: &Path, id: u64, named: u64) -> TlsOptions {
        let params = CertificateParams::new([format!("node-{named}.{DOMAIN}")]).unwrap();
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.0).unwrap();
        let file = |kind: &str, text: String| -> PathBuf {
            let path = dir.join(format!("{id}.{kind}"));
            fs::write(&path, text).unwrap();
            path
        };
        TlsOptions {
            domain: DOMAIN.to_owned(),
            certificate: file("pem", certificate.pem()),
            key: file("key", key.serialize_pem()),
            authorities: file("ca", self.0.pem()),
        }
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn nodes_in_one_process_can_use_certificates() {
    let dir = directory();
    let authority = Authority::new();
    let nodes = three(dir.path(), |options| {
        options.tls = Some(authority.certify(dir.path(), options.id.0, options.id.0));
    })
    .await;
    nodes[0].http.put("/v1/kv/a", "1").await.ok();
    let metrics = nodes[0].http.get("/metrics").await;
    for option in ["tls-cert", "tls-ca"] {
        // The default of rcgen is the year 4096.
        let expiry = format!("_timestamp_seconds{{option=\"{option}\"}} 67090118400\n");
        assert!(metrics.text().contains(&expiry), "{}", metrics.text());
    }
    assert!(
        nodes
            .iter()
            .all(|node| node.server.certificates().is_some())
    );
}

fn serve(cluster: &Cluster, id: u64, tls: &TlsOptions) -> Command {
    let mut command = cluster.founder(id, &[1, 2, 3], &["--cluster", DOMAIN]);
    command
        .arg("--tls-cert")
        .arg(&tls.certificate)
        .arg("--tls-key")
        .arg(&tls.key)
        .arg("--tls-ca")
        .arg(&tls.authorities);
    command
}

#[tokio::test]
#[ignore = "slow"]
async fn processes_with_certificates_form_a_cluster_and_reload_them() {
    let cluster = Cluster::new();
    let authority = Authority::new();
    let certify = |id, named| authority.certify(cluster.dir.path(), id, named);

    // With the certificate of another node, the node does not start.
    let output = serve(&cluster, 1, &certify(1, 2)).output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{said}");
    for part in [
        "1.pem",
        "node-1.prod.example",
        "node-2.prod.example",
        "--tls-cert",
    ] {
        assert!(said.contains(part), "{part}: {said}");
    }
    assert!(!cluster.data(1).exists());

    let mut nodes = [1, 2, 3].map(|id| Node::start(serve(&cluster, id, &certify(id, id))));
    put(&nodes.each_ref(), "1").await;

    certify(1, 1);
    nodes[0].process.signal(Signal::HUP);
    nodes[0].logs("reloaded the certificates").await;
    certify(1, 3);
    nodes[0].process.signal(Signal::HUP);
    nodes[0].logs("cannot reload the certificates").await;
    assert!(nodes[0].http.get("/healthz").await.status.is_success());
}
