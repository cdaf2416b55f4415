//! Three voters and a read replica as processes, with clients on gRPC.

#[path = "cluster/command.rs"]
mod command;
#[path = "../src/store.rs"]
mod store;

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_consistency::{
    Budget, Outcome, Recorder, Register, RegisterInput, RegisterOutput, check,
};
use quorate_raft::{Handles, Member, ReadLevel, Stored};
use quorate_test_kit::{Process, eventually, free_address, has_own_network, nowhere, soon, until};
use tonic::transport::Channel;

tonic::include_proto!("metadata");

type Client = metadata_client::MetadataClient<Channel>;

const REPLICA: usize = 4;
const ROLES: &str = "n1 voter\nn2 voter\nn3 voter\nn4 read replica\n";

struct Cluster {
    directory: tempfile::TempDir,
    addresses: [String; 4],
    admin_ports: [SocketAddr; 4],
    running: BTreeMap<usize, Process>,
}

impl Cluster {
    fn new() -> Self {
        Self {
            directory: tempfile::tempdir().unwrap(),
            addresses: [(); 4].map(|()| nowhere()),
            admin_ports: [(); 4].map(|()| free_address()),
            running: BTreeMap::new(),
        }
    }

    fn command(&self) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_metadata"));
        command.env_clear().envs([
            ("QUORATE_INIT", "manual"),
            ("QUORATE_REPLACES_ITSELF", "true"),
            ("QUORATE_JOIN", &self.addresses.join(",")),
            ("METADATA_PEER_TOKEN", "for members"),
            ("METADATA_ADMIN_TOKEN", "for operators"),
            ("METADATA_SNAPSHOT_EVERY", "50"),
        ]);
        command
    }

    fn start(&mut self, id: usize) {
        let admin_port = self.admin_ports[id - 1].port();
        let mut command = self.command();
        command
            .env("QUORATE_ID", id.to_string())
            .env("QUORATE_LISTEN", &self.addresses[id - 1])
            .env("QUORATE_DATA", self.directory.path().join(id.to_string()))
            .env("QUORATE_READ_REPLICA", (id == REPLICA).to_string())
            .env("METADATA_ADMIN_PORT", admin_port.to_string())
            .stderr(Stdio::null());
        self.running.insert(id, Process::start(&mut command));
    }

    fn kill(&mut self, id: usize) {
        self.running.remove(&id).unwrap().kill();
    }

    fn operate(&self, arguments: &[&str]) -> Output {
        self.command().args(arguments).output().unwrap()
    }

    async fn has_roles(&self, expected: &str) {
        let is_shown = || self.operate(&["members"]).stdout == expected.as_bytes();
        until(expected, is_shown).await;
    }

    async fn client(&self, id: usize) -> Client {
        let serves = async || {
            let mut client = connect(&self.addresses[id - 1]).await?;
            client.list(Prefix::default()).await.ok().map(|_| client)
        };
        eventually("a member that serves", serves).await
    }

    /// The directory of a state has the index of the snapshot from which it came.
    fn has_snapshot_of_another(&self, id: usize) -> bool {
        let states = fs::read_dir(self.directory.path().join(format!("{id}/states")));
        let mut names = states.into_iter().flatten().flatten();
        names.any(|it| {
            !it.file_name()
                .to_string_lossy()
                .starts_with(&"0".repeat(20))
        })
    }
}

async fn connect(address: &str) -> Option<Client> {
    Client::connect(format!("http://{address}")).await.ok()
}

fn put(key: &str, value: &str, ttl_ms: Option<u32>) -> PutRequest {
    let entry = Some(entry(key, Some(value)));
    PutRequest { entry, ttl_ms }
}

fn entry(key: &str, value: Option<&str>) -> Entry {
    Entry {
        key: key.into(),
        value: value.map(str::to_owned),
    }
}

fn prefix(prefix: &str) -> Prefix {
    let prefix = prefix.to_owned();
    Prefix { prefix }
}

/// The calls for one key. A counter orders their starts and ends.
struct History {
    recorder: Mutex<Recorder<RegisterInput<String>, RegisterOutput<String>>>,
    clock: AtomicU64,
    /// The answered calls of each member.
    answered: [AtomicU64; 4],
}

/// Writes and reads one key on one member.
async fn use_register(address: String, member: usize, history: Arc<History>) {
    let now = || history.clock.fetch_add(1, Relaxed);
    loop {
        tokio::time::sleep(Duration::from_millis(20)).await;
        let Some(mut client) = connect(&address).await else {
            continue;
        };
        for writes in [true, false].into_iter().cycle() {
            let process = now();
            let value = process.to_string();
            let input = writes.then(|| RegisterInput::Write(value.clone()));
            let input = input.unwrap_or(RegisterInput::Read);
            let call = history.recorder.lock().unwrap().call(process, input, now());
            let answer = if writes {
                let written = client.put(put("register", &value, None)).await;
                written.map(|_| RegisterOutput::Written)
            } else {
                let listed = client.list(prefix("register")).await;
                let value = listed.map(|it| it.into_inner().entries.pop()?.value);
                value.map(RegisterOutput::Value)
            };
            let Ok(answer) = answer else { break };
            let mut recorder = history.recorder.lock().unwrap();
            recorder.ret(call, Outcome::Ok(answer), now());
            history.answered[member - 1].fetch_add(1, Relaxed);
        }
    }
}

/// Waits until each running member has answered more calls.
async fn go_on(cluster: &Cluster, history: &History) {
    for id in cluster.running.keys() {
        let answered = || history.answered[id - 1].load(Relaxed);
        let goal = answered() + 60;
        until(&format!("answers of n{id}"), || answered() >= goal).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_service_is_linearizable_through_kills_and_a_snapshot_transfer() {
    let mut cluster = Cluster::new();
    (1..=4).for_each(|id| cluster.start(id));
    let mut stranger = cluster.command();
    stranger.env("METADATA_ADMIN_TOKEN", "a guess");
    let refused = stranger.args(["init", "3"]).output().unwrap();
    let why = String::from_utf8_lossy(&refused.stderr);
    assert!(why.contains("only permits the status"), "{why}");
    let init = cluster.operate(&["init", "3"]);
    assert!(init.status.success(), "{init:?}");
    cluster.has_roles(ROLES).await;

    let history = Arc::new(History {
        recorder: Mutex::new(Recorder::new()),
        clock: AtomicU64::new(0),
        answered: Default::default(),
    });
    let mut users = tokio::task::JoinSet::new();
    for (id, address) in (1..).zip(cluster.addresses.clone()) {
        users.spawn(use_register(address, id, Arc::clone(&history)));
    }
    for ids in [&[1][..], &[2, REPLICA], &[3]] {
        go_on(&cluster, &history).await;
        ids.iter().for_each(|id| cluster.kill(*id));
        go_on(&cluster, &history).await;
        ids.iter().for_each(|id| cluster.start(*id));
    }
    cluster.kill(REPLICA);
    fs::remove_dir_all(cluster.directory.path().join(REPLICA.to_string())).unwrap();
    go_on(&cluster, &history).await;
    cluster.start(REPLICA);
    go_on(&cluster, &history).await;
    assert!(cluster.has_snapshot_of_another(REPLICA));
    (1..=4).for_each(|id| cluster.kill(id));
    (1..=4).for_each(|id| cluster.start(id));
    go_on(&cluster, &history).await;
    cluster.has_roles(ROLES).await;
    users.shutdown().await;
    let recorded = history.recorder.lock().unwrap().history().clone();
    let verdict = check(&Register::new(), &recorded, Budget::default());
    assert!(verdict.holds(), "{verdict:?}");

    let mut replica = cluster.client(REPLICA).await;
    replica.put(put("job/a", "1", None)).await.unwrap();
    let watch = replica.watch(prefix("job/")).await;
    let mut watch = watch.unwrap().into_inner();
    let mut voter = cluster.client(1).await;
    voter.put(put("other", "2", None)).await.unwrap();
    voter.put(put("job/b", "3", Some(200))).await.unwrap();
    for (key, value) in [("job/a", Some("1")), ("job/b", Some("3")), ("job/b", None)] {
        let next = soon("an event", watch.message()).await.unwrap().unwrap();
        assert_eq!(next.entries, [entry(key, value)]);
    }

    assert!(cluster.operate(&["promote", "4"]).status.success());
    assert!(cluster.operate(&["demote", "1"]).status.success());
    let swapped = "n1 read replica\nn2 voter\nn3 voter\nn4 voter\n";
    cluster.has_roles(swapped).await;
}

#[tokio::test]
async fn writes_go_on_during_a_linearizable_scan_which_hides_expired_keys() {
    let directory = tempfile::tempdir().unwrap();
    let handles = Handles::default().with(store::CacheBytes(1 << 20));
    let first = store::Store::open_with(directory.path(), &handles).unwrap();
    let member = Member::for_test_with(first, handles).await;
    let put = async |key: &str, value: u32, ttl_ms| {
        let change = (key.to_owned(), Some(value.to_string()));
        let written = member.write(store::Command::Put { change, ttl_ms });
        soon("a write", written).await.unwrap();
    };
    let view = async || {
        let view = member.read(ReadLevel::Linearizable, |store, _| store.view());
        view.await.unwrap().unwrap()
    };
    put("kept", 0, None).await;
    put("unswept", 0, Some(0)).await;

    let before = view().await;
    for value in 1..=20 {
        put("kept", value, None).await;
        assert_eq!(
            before.list("").unwrap(),
            [("kept".into(), Some("0".into()))]
        );
    }
    let after = view().await;
    assert_eq!(
        after.list("").unwrap(),
        [("kept".into(), Some("20".into()))]
    );
    assert!(after.needs_sweep().unwrap());
}

#[tokio::test]
async fn a_port_beyond_loopback_needs_a_trusted_network() {
    if !has_own_network("a_port_beyond_loopback_needs_a_trusted_network", &[]) {
        return;
    }
    let cluster = Cluster::new();
    let data = cluster.directory.path().join("1");
    let mut command = cluster.command();
    command.env("QUORATE_DATA", &data).envs([
        ("QUORATE_ID", "1"),
        ("QUORATE_LISTEN", "0.0.0.0:7001"),
        ("QUORATE_ADVERTISE", "127.0.0.1:7001"),
    ]);
    let mut refused = Process::start(command.stderr(Stdio::piped()));
    assert!(!refused.wait().success());
    let said = std::io::read_to_string(refused.child().stderr.take().unwrap()).unwrap();
    assert!(said.contains("QUORATE_TRUSTED_NETWORK=raft"), "{said}");
    assert!(!data.exists());

    command.env("QUORATE_TRUSTED_NETWORK", "raft");
    let _member = Process::start(command.stderr(Stdio::null()));
    let listens = || std::net::TcpStream::connect("127.0.0.1:7001").is_ok();
    until("the port", listens).await;
}
