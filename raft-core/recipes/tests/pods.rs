//! Processes with the variables of the manifests, and a list of initial members in place of `init`.

use std::collections::BTreeMap;
use std::fs;
use std::process::Stdio;

use quorate_raft::{App, Client, ClientSettings, Member, Settings, StoreError};
use quorate_test_kit::{PATIENCE, Process, eventually, nowhere, this_test, until, variables_in};

const MANIFESTS: [&str; 2] = [
    include_str!("../../../transport/cluster/deploy/kubernetes/base/statefulset.yaml"),
    include_str!("../../member/deploy/kubernetes/pod.yaml"),
];
const FOUNDERS: &str = "0=bank-0.bank:7000,1=bank-1.bank:7000,2=bank-2.bank:7000";
const VOTES: &str = "votes";

#[derive(Default, serde::Deserialize, serde::Serialize)]
struct Counter(u64);

impl App for Counter {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, more: u64) -> Result<u64, StoreError> {
        self.0 += more;
        Ok(self.0)
    }
}

/// Loopback addresses stand for the names of the pods, and directories for their volumes.
struct Pods {
    directory: tempfile::TempDir,
    addresses: [String; 5],
    running: BTreeMap<usize, Process>,
}

impl Pods {
    fn variables(&self, pod: usize) -> impl Iterator<Item = (&str, String)> {
        let addresses = &self.addresses;
        let volume = self.directory.path().join(pod.to_string());
        let variables = MANIFESTS.into_iter().flat_map(variables_in);
        variables.filter_map(move |(name, value)| {
            let (name, value) = match name {
                "QUORATE_JOIN" => ("QUORATE_FOUNDERS", FOUNDERS),
                "QUORATE_INIT" => ("QUORATE_FOUND", "all"),
                _ => (name, value),
            };
            let mut value = value
                .replace(".$(NAMESPACE).svc", "")
                .replace("$(POD)", &format!("bank-{pod}"))
                .replace("[::]:7000", &addresses[pod])
                .replace("/data", volume.to_str().unwrap());
            for (other, address) in addresses.iter().enumerate() {
                value = value.replace(&format!("bank-{other}.bank:7000"), address);
            }
            assert!(!value.contains(":7000"), "{value} is no pod");
            // The test of the whole guide, in the package `quorate`, has certificates and probes.
            let is_used = name.starts_with("QUORATE_") && !name.contains("_TLS_");
            is_used.then_some((name, value))
        })
    }

    /// Returns when the pods vote.
    fn start(&mut self, pods: &[usize]) {
        for &pod in pods {
            let mut command = this_test("pods::pod");
            assert_eq!(self.variables(pod).count(), 9);
            command.envs(self.variables(pod)).stdout(Stdio::piped());
            self.running.insert(pod, Process::start(&mut command));
        }
        for pod in pods {
            while self.running[pod].line().expect("the pod runs") != VOTES {}
        }
    }

    fn kill(&mut self, pod: usize) {
        self.running.remove(&pod).unwrap().kill();
    }

    async fn add_one(&self) -> u64 {
        let mut settings = ClientSettings::new(&self.addresses);
        settings.timeout = PATIENCE;
        let client = Client::<Counter>::new(settings).unwrap();
        client.write(1).await.unwrap()
    }
}

#[tokio::test]
#[ignore = "the program of a pod"]
async fn pod() {
    assert!(std::env::var_os("QUORATE_ID").is_some());
    let member = Member::<Counter>::start(Settings::from_env().unwrap());
    let member = member.await.unwrap();
    let report = async {
        eventually("a read", async || member.ready().await.ok()).await;
        until("a vote", || {
            let id = member.id();
            let node = member.status();
            let seat = node.raft.membership.contact(id).and_then(|it| it.disk);
            node.raft.membership.is_voter(id) && seat == node.disk.map(|(disk, _)| disk)
        })
        .await;
        println!("{VOTES}");
        tokio::time::sleep(5 * PATIENCE).await;
    };
    member.run_until(report).await.unwrap();
}

#[tokio::test]
async fn one_template_founds_grows_replaces_wiped_volumes_and_survives_new_addresses() {
    let mut pods = Pods {
        directory: tempfile::tempdir().unwrap(),
        addresses: [(); 5].map(|()| nowhere()),
        running: BTreeMap::new(),
    };
    pods.start(&[0, 1, 2]);
    assert_eq!(pods.add_one().await, 1);
    pods.start(&[3, 4]);
    assert_eq!(pods.add_one().await, 2);

    for pod in [0, 4] {
        pods.kill(pod);
        fs::remove_dir_all(pods.directory.path().join(pod.to_string())).unwrap();
    }
    pods.start(&[0, 4]);
    assert_eq!(pods.add_one().await, 3);

    (0..5).for_each(|pod| pods.kill(pod));
    pods.addresses.fill_with(nowhere);
    pods.start(&[0, 1, 2, 3, 4]);
    assert_eq!(pods.add_one().await, 4);

    // No disk of the founding is left.
    pods.kill(1);
    pods.kill(2);
    assert_eq!(pods.add_one().await, 5);
}
