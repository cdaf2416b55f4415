//! Voters of the service that work only in part, and a large value on thin links.

use std::cell::Cell;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, date_time_ymd};

use crate::cluster::{Cluster, poll};
use crate::namespaces::Namespaces;
use crate::{Host, MEMBERS, Subject};

const VALUE_BYTES: usize = 1_000_000;
const HEALTHY: &str = "Failure tolerance: 1";
const NO_TOLERANCE: &str = "Failure tolerance: 0";

/// A healthy cluster with TLS, which node 1 leads.
struct Scene {
    cluster: Cluster,
    router: u32,
    authority: CertifiedIssuer<'static, KeyPair>,
}

impl Scene {
    fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let router = Cell::new(0);
        let cluster = Cluster::start(Subject::Service, &|folder| {
            fs::write(folder.join("ca.pem"), authority.pem()).unwrap();
            for member in MEMBERS {
                issue(&authority, folder, member, Duration::from_secs(86_400));
            }
            let network = Namespaces::new(folder);
            router.set(network.router_process());
            Box::new(network)
        });
        poll("node 1 as the leader", || {
            cluster.quorate("members transfer 1", b"").0
        });
        let scene = Self {
            cluster,
            router: router.get(),
            authority,
        };
        scene.is_healthy();
        scene
    }

    fn is_healthy(&self) {
        poll("a healthy cluster", || {
            let (succeeds, said) = self.cluster.quorate("status", b"");
            succeeds && said.contains(HEALTHY)
        });
    }

    fn warns(&self, words: &[&str]) {
        poll(&format!("a status with {words:?}"), || {
            let (succeeds, said) = self.cluster.quorate("status", b"");
            !succeeds && words.iter().all(|it| said.contains(it))
        });
    }

    fn on_router(&self, line: &str) {
        let mut command = Command::new("nsenter");
        command.args(["--net", "--target", &self.router.to_string()]);
        assert!(command.args(line.split(' ')).status().unwrap().success());
    }

    fn put_large_value(&self) {
        assert!(
            self.cluster
                .quorate("kv put large", &vec![7; VALUE_BYTES])
                .0
        );
    }

    fn terms(&self) -> Vec<String> {
        let (_, json) = self.cluster.quorate("status --json", b"");
        let terms = json.lines().filter(|it| it.contains("\"term\""));
        terms.map(str::to_owned).collect()
    }
}

fn issue(authority: &CertifiedIssuer<'_, KeyPair>, folder: &Path, id: Host, life: Duration) {
    let mut params = CertificateParams::new([format!("node-{id}.quorate")]).unwrap();
    params.not_after = date_time_ymd(1970, 1, 1) + SystemTime::UNIX_EPOCH.elapsed().unwrap() + life;
    let key = KeyPair::generate().unwrap();
    let certificate = params.signed_by(&key, authority).unwrap();
    fs::write(folder.join(format!("{id}.key")), key.serialize_pem()).unwrap();
    fs::write(folder.join(format!("{id}.pem")), certificate.pem()).unwrap();
}

#[test]
#[ignore = "needs root and iproute2: `.ci/long network_trouble` runs it"]
fn followers_without_a_link_leave_no_tolerance() {
    let mut scene = Scene::new();
    let pairs = [(2, 3), (3, 2)];
    scene.cluster.network.cut(&pairs);
    scene.warns(&[NO_TOLERANCE, "nodes 2 and 3 cannot reach each other"]);
    scene.cluster.network.repair(&pairs);
    scene.is_healthy();
    scene.cluster.stop(1);
    scene.cluster.write();
}

#[test]
#[ignore = "needs root and iproute2: `.ci/long network_trouble` runs it"]
fn a_voter_counts_only_when_it_has_caught_up() {
    let mut scene = Scene::new();
    scene.cluster.stop(2);
    for _ in 0..36 {
        scene.put_large_value();
    }
    // Each value must arrive within an election timeout, or the node counts as silent meanwhile.
    scene.on_router("tc qdisc add dev host2 root tbf rate 24mbit burst 32kb latency 50ms");
    scene.cluster.start_member(2);
    scene.warns(&[NO_TOLERANCE, "node 2 lags"]);
    scene.on_router("tc qdisc delete dev host2 root");
    scene.is_healthy();
    scene.cluster.stop(3);
    scene.cluster.write();
}

#[test]
#[ignore = "needs root and iproute2: `.ci/long network_trouble` runs it"]
fn a_voter_with_an_expired_certificate_does_not_count_or_take_over() {
    let mut scene = Scene::new();
    let folder = scene.cluster.folder().to_owned();
    issue(&scene.authority, &folder, 2, Duration::from_secs(8));
    scene.warns(&[NO_TOLERANCE, "node 2 has an expired certificate"]);
    scene.cluster.stop(1);
    assert_eq!(scene.cluster.leader(), 3);
    scene.cluster.start_member(1);
    scene.cluster.write();
    issue(&scene.authority, &folder, 2, Duration::from_secs(86_400));
    scene.is_healthy();
}

#[test]
#[ignore = "needs root and iproute2: `.ci/long network_trouble` runs it"]
fn a_voter_whose_port_for_clients_is_blocked_needs_attention() {
    let scene = Scene::new();
    let rule = "to 10.1.2.2 ipproto 6 dport 8000 blackhole";
    scene.on_router(&format!("ip rule add {rule}"));
    scene.warns(&["node 2 answers the leader, but not this command"]);
    scene.on_router(&format!("ip rule delete {rule}"));
    scene.is_healthy();
}

#[test]
#[ignore = "needs root and iproute2: `.ci/long network_trouble` runs it"]
fn large_values_on_thin_links_cause_no_election() {
    let scene = Scene::new();
    let before = scene.terms();
    assert!(before.len() >= MEMBERS.len());
    for member in MEMBERS {
        let mut tc = scene.cluster.network.command(member, "tc".as_ref());
        let limit = "qdisc add dev uplink root tbf rate 10mbit burst 32kb latency 50ms";
        assert!(tc.args(limit.split(' ')).status().unwrap().success());
    }
    for _ in 0..3 {
        scene.put_large_value();
    }
    scene.is_healthy();
    assert_eq!(scene.terms(), before);
}
