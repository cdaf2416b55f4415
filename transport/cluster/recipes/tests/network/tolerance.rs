//! Voters of the service that work only in part, and a large value on thin links.

use std::cell::Cell;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, date_time_ymd};

use crate::cluster::{Cluster, poll};
use crate::namespaces::Namespaces;
use crate::{Host, MEMBERS, Network, Subject};

const VALUE_BYTES: usize = 1_000_000;
/// `quorate status` warns a week before a certificate expires.
const LONG_LIFE: Duration = Duration::from_hours(30 * 24);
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
        Self::after("true")
    }

    /// First runs `script` on the host of each member, whose data directory is `$0`.
    fn after(script: &str) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let router = Cell::new(0);
        let cluster = Cluster::start(Subject::Service, &|folder| {
            fs::write(folder.join("ca.pem"), authority.pem()).unwrap();
            for member in MEMBERS {
                issue(&authority, folder, member, LONG_LIFE);
            }
            let network = Namespaces::new(folder);
            router.set(network.router_process());
            for member in MEMBERS {
                on_host(&network, member, script);
            }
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

fn on_host(network: &dyn Network, member: Host, script: &str) {
    let mut shell = network.command(member, "sh".as_ref());
    let status = shell.args(["-ec", script, &member.to_string()]).status();
    assert!(status.unwrap().success(), "{script}");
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
    issue(&scene.authority, &folder, 2, LONG_LIFE);
    scene.is_healthy();
}

#[test]
#[ignore = "needs root and iproute2: `.ci/long network_trouble` runs it"]
fn a_voter_whose_port_for_clients_is_blocked_needs_attention() {
    let scene = Scene::new();
    let rule = |id| format!("to 10.1.{id}.2 ipproto 6 dport 8000 blackhole");
    for id in [2, 3] {
        scene.on_router(&format!("ip rule add {}", rule(id)));
        scene.warns(&[&format!(
            "node {id} answers the leader, but not this command"
        )]);
    }
    for id in [2, 3] {
        scene.on_router(&format!("ip rule delete {}", rule(id)));
    }
    scene.is_healthy();
}

#[test]
#[ignore = "needs root and iproute2: `.ci/long network_trouble` runs it"]
fn a_link_that_loses_large_packets_leaves_no_tolerance() {
    let mut scene = Scene::new();
    let before = scene.terms();
    scene.on_router("ip rule add iif lo ipproto 1 blackhole");
    scene.on_router("ip route add 10.1.3.2 dev host3 mtu lock 1400 table 7");
    for from in [2, 1] {
        let rule = format!("iif host{from} to 10.1.3.2 table 7");
        scene.on_router(&format!("ip rule add {rule}"));
        let words = format!("nodes {from} and 3 cannot reach each other");
        scene.warns(&[NO_TOLERANCE, &words]);
        scene.cluster.write();
        scene.cluster.await_all_writes_everywhere();
        scene.on_router(&format!("ip rule delete {rule}"));
        scene.is_healthy();
    }
    assert_eq!(scene.terms(), before);
}

#[test]
#[ignore = "needs root and iproute2: `.ci/long network_trouble` runs it"]
fn a_voter_whose_disk_others_have_filled_does_not_count() {
    let scene =
        Scene::after("mkdir $0; mount --no-mtab -t tmpfs -o size=100m,nr_inodes=200 none $0");
    for (fill, advice) in [
        ("fallocate -l 50M $0/other", "until 64 MiB are free"),
        ("for n in $(seq 150); do true >$0/other$n; done", "inodes"),
    ] {
        on_host(&*scene.cluster.network, 2, fill);
        scene.warns(&[NO_TOLERANCE, "node 2 is short of disk space", advice]);
        on_host(&*scene.cluster.network, 2, "rm $0/other*");
        scene.is_healthy();
    }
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
    for member in MEMBERS {
        assert!(!scene.cluster.log(member).contains("check the MTU"));
    }
}
