//! The command with `--raft`, against members of `quorate-raft` in this process.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_raft::seam::BackupCheck;
use quorate_raft::{
    Admin, App, ClientSettings, Founding, GroupId, Groups, InitMode, Member, NodeId, Settings,
    StoreError,
};
use quorate_test_kit::{PATIENCE, eventually, free_address, until};
use tokio::process::Command;

use super::support::{directory, single};
use super::tls::Authority;

#[derive(Default, serde::Deserialize, serde::Serialize)]
struct Sum(u64);

impl App for Sum {
    /// `None` adds another number on each member.
    type Command = Option<u64>;
    type Response = u64;

    fn apply(&mut self, more: Option<u64>) -> Result<u64, StoreError> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        self.0 += more.unwrap_or_else(|| NEXT.fetch_add(1, Ordering::Relaxed));
        Ok(self.0)
    }
}

fn settings(dir: &Path, id: u64, address: &str) -> Settings {
    let mut settings = Settings::new(NodeId(id), dir.join(id.to_string()), address);
    (settings.cluster, settings.timeout) = ("bank".to_owned(), PATIENCE);
    settings.tune(|options| {
        options.raft.election_timeout = Duration::from_millis(500);
        options.raft.heartbeat_interval = Duration::from_millis(50);
        options.digest_every = 1;
    });
    settings
}

/// Returns the members, and the address of the first one.
async fn found(
    dir: &Path,
    size: u64,
    change: impl Fn(&mut Settings),
) -> (Vec<Member<Sum>>, String) {
    let founders = Vec::from_iter((1..=size).map(|id| (NodeId(id), free_address().to_string())));
    let mut members = Vec::new();
    for (id, address) in &founders {
        let mut settings = settings(dir, id.0, address);
        settings.founders.extend(founders.clone());
        settings.founding = Founding::All;
        change(&mut settings);
        members.push(Member::<Sum>::start(settings).await.unwrap());
    }
    for member in &members {
        member.write(Some(1)).await.unwrap();
    }
    (members, founders[0].1.clone())
}

/// `address` is also the default of `--server`.
fn quorate(line: &str, address: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(line.replace('@', address).split(' '));
    command.envs([
        ("QUORATE_CLUSTER", "bank"),
        ("QUORATE_TLS_CA", ""),
        ("QUORATE_SERVER", address),
    ]);
    command.kill_on_drop(true);
    command
}

/// Repeats the command until it ends with `code` and prints `expected`. Returns standard output.
async fn shows(mut command: Command, code: i32, expected: &str) -> String {
    eventually(expected, async || {
        let output = command.output().await.unwrap();
        let [out, error] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
        println!(
            "{:?}: {}\n{out}{error}",
            command.as_std().get_args(),
            output.status
        );
        let fits = out.contains(expected) || error.contains(expected);
        (fits && output.status.code() == Some(code)).then(|| out.into_owned())
    })
    .await
}

#[tokio::test]
#[ignore = "slow"]
async fn an_operator_changes_the_members_and_finds_a_difference() {
    let dir = directory();
    let (members, address) = found(dir.path(), 3, |_| {}).await;
    let run = |line| quorate(line, &address);
    // An election can undo a transfer.
    eventually("node 2 as the leader", async || {
        shows(run("members transfer 2 --raft @"), 0, "leads").await;
        let status = shows(run("status --raft @"), 0, "leads the cluster bank").await;
        status
            .contains("Node 2 leads the cluster bank")
            .then_some(())
    })
    .await;
    shows(run("members --raft @ upgrade-encoding"), 0, "leads").await;
    shows(
        run("status --raft @"),
        0,
        "n3: program version 1, state version 1, encoding 2",
    )
    .await;
    shows(run("members verify --raft @"), 0, "the same state").await;

    shows(run("status --raft @"), 0, "Failure tolerance: 1").await;
    eventually("a tolerance only at the leader", async || {
        members[1].transfer(Some(NodeId(2))).await.ok()?;
        let mut tolerances = Vec::new();
        for member in &members {
            tolerances.push(member.verdict().await.unwrap().failure_tolerance);
        }
        (tolerances == [None, Some(1), None]).then_some(())
    })
    .await;

    members[2].shutdown().await.unwrap();
    shows(run("members --raft @"), 0, "does not answer").await;
    shows(run("status --raft @"), 4, "Failure tolerance: 0").await;
    shows(run("status --raft @"), 4, "node 3 is silent").await;
    shows(
        run("members replace 3 4 --raft @"),
        1,
        "node 4 is not a member",
    )
    .await;
    let mut fourth = settings(dir.path(), 4, &free_address().to_string());
    fourth.join.push(address.clone());
    let add = format!("members add 4 --address {} --raft @", fourth.listen);
    let _fourth = Member::<Sum>::start(fourth).await.unwrap();
    shows(quorate(&add, &address), 0, "4   voter").await;
    let replaced = shows(run("members replace 3 4 --raft @"), 0, "leads").await;
    assert!(!replaced.contains("\n3 "), "{replaced}");
    let removed = shows(run("members remove 4 --raft @"), 0, "leads").await;
    assert!(!removed.contains("\n4 "), "{removed}");

    members[0].write(None).await.unwrap();
    shows(run("members verify --raft @"), 1, "different state: n").await;
    // Two voters that differ have no quorum.
    shows(run("status --raft @"), 4, "reports a tie").await;
    for member in &members[..2] {
        assert_eq!(member.status().mark(), None);
        let clear = format!("members clear-diverged {} --raft @", member.id().0);
        shows(quorate(&clear, &address), 0, "leads").await;
    }
    let is_well = |it: &Member<Sum>| !it.status().verdict().needs_attention();
    until("no finding", || members[..2].iter().all(is_well)).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn the_status_finds_a_wrong_address_and_an_empty_member() {
    let dir = directory();
    let (members, address) = found(dir.path(), 3, |_| {}).await;
    let status = || quorate("status --raft @", &address);
    shows(status(), 0, "Failure tolerance: 1").await;

    let mut second = settings(dir.path(), 2, &members[1].address());
    members[1].shutdown().await.unwrap();
    second.join.push(address.clone());
    second.advertise = Some(address.clone());
    let wrong = Member::<Sum>::start(second.clone()).await.unwrap();
    let words = format!("node 2 advertises the Raft address {address}, which leads to node 1");
    shows(status(), 4, &words).await;

    wrong.shutdown().await.unwrap();
    members[2].shutdown().await.unwrap();
    shows(status(), 1, "has no leader").await;
    let mut third = settings(&dir.path().join("new"), 3, &members[2].address());
    third.init = InitMode::Manual;
    third.join.push(address.clone());
    tokio::select! {
        end = Member::<Sum>::start(third) => panic!("it has not waited: {:?}", end.err()),
        said = shows(status(), 1, "It is empty") => assert!(said.contains("  empty\n"), "{said}"),
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn the_status_of_hosts_finds_a_wrong_address() {
    let dir = directory();
    let ids = [1, 2, 3].map(NodeId);
    let founders = ids.map(|id| (id, free_address().to_string()));
    let open = async |at: usize, advertise: Option<&String>| {
        let mut settings = settings(dir.path(), ids[at].0, &founders[at].1);
        settings.founders.extend(founders.clone());
        settings.advertise = advertise.cloned();
        Groups::<Sum>::open(settings).await.unwrap()
    };
    let hosts = [
        open(0, None).await,
        open(1, None).await,
        open(2, None).await,
    ];
    hosts[0].create(GroupId(1), &ids, Sum(0)).await.unwrap();
    let all = founders.each_ref().map(|it| &it.1[..]).join(",");
    let status = || quorate("status --raft @", &all);
    shows(status(), 0, "Failure tolerance: 1").await;

    let [_first, second, _third] = hosts;
    second.shutdown().await;
    let wrong = free_address().to_string();
    let _second = open(1, Some(&wrong)).await;
    let words = format!("node 2 advertises the Raft address {wrong}, at which it does not answer");
    shows(status(), 4, &words).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn an_operator_saves_and_recovers_a_cluster_without_a_majority() {
    let dir = directory();
    let (members, address) = found(dir.path(), 2, |it| it.insecure_admin = true).await;
    let run = |line| {
        let mut command = quorate(line, &address);
        command.current_dir(dir.path());
        command
    };
    let is_current = |bytes: &[u8]| {
        let mut check = BackupCheck::default();
        check.add(bytes);
        check.finish().unwrap().is_current
    };
    shows(
        run("backup file --raft @"),
        0,
        "file has the cluster \"bank\"",
    )
    .await;
    assert!(is_current(
        &run("backup - --raft @").output().await.unwrap().stdout
    ));

    members[1].shutdown().await.unwrap();
    until("no leader", || members[0].status().raft.leader.is_none()).await;
    shows(run("status --raft @"), 1, "does not answer").await;
    shows(run("members --raft @ --timeout 1"), 0, "these do not: 2").await;
    shows(run("backup file --raft @ --timeout 1"), 1, "--allow-stale").await;
    assert!(is_current(&std::fs::read(dir.path().join("file")).unwrap()));
    shows(
        run("backup file --raft @ --timeout 1 --allow-stale"),
        0,
        "warning",
    )
    .await;
    assert!(!is_current(
        &std::fs::read(dir.path().join("file")).unwrap()
    ));

    let next = format!("quorate members recover --raft {address} --lost 2 --accept-data-loss");
    shows(run("members recover --raft @"), 2, &next).await;
    shows(
        run("members recover --raft @ --lost 3 --accept-data-loss"),
        1,
        "are: n2",
    )
    .await;
    shows(
        run("members recover --raft @ --lost 2 --accept-data-loss"),
        0,
        "Lost members: 2",
    )
    .await;
    assert_eq!(members[0].write(Some(1)).await.unwrap(), 3);
}

#[tokio::test]
async fn the_command_takes_the_certificates_from_the_variables_of_a_member() {
    let dir = directory();
    let tls = Authority::new().certify(dir.path(), 1, 1);
    let (_members, address) = found(dir.path(), 1, |it| it.tls = Some(tls.clone())).await;
    shows(quorate("status --raft @", &address), 2, "uses TLS").await;
    shows(
        quorate("status --timeout 1", &address),
        3,
        "--raft HOST:PORT",
    )
    .await;
    let mut backup = quorate("backup file --raft @ --tls-key", &address);
    backup.arg(&tls.key).current_dir(dir.path());
    backup.env("QUORATE_TLS_DOMAIN", &tls.domain);
    backup.env("QUORATE_TLS_CERT", &tls.certificate);
    backup.env("QUORATE_TLS_CA", &tls.authorities);
    shows(backup, 0, "has the cluster").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn each_slip_names_its_cure() {
    let dir = directory();
    let (members, address) = found(dir.path(), 1, |_| {}).await;
    let id = members[0].status().raft.cluster.unwrap();
    for (line, code, expected) in [
        ("status --timeout 1", 3, "--raft HOST:PORT"),
        ("members --timeout 1", 1, "--raft HOST:PORT"),
        ("backup - --timeout 1", 1, "--raft HOST:PORT"),
        ("members verify", 2, "Add --raft"),
        ("status --cluster bank", 2, "need --raft"),
        ("status --raft @ --cluster typo", 2, "not named \"typo\""),
        ("status --raft @ --tls-domain test", 2, "set all of"),
        (
            "status --raft @ --cluster-id 00000000",
            2,
            "not to 00000000",
        ),
        (
            &format!("status --raft @ --json --cluster-id {id}"),
            0,
            "\"program_version\": 1",
        ),
        ("backup - --raft @", 2, "QUORATE_INSECURE_ADMIN"),
    ] {
        shows(quorate(line, &address), code, expected).await;
    }
}

/// A call there would need no token.
#[tokio::test]
async fn the_raft_port_of_the_service_serves_no_calls() {
    let dir = directory();
    let node = single(dir.path()).await;
    let address = node.server.raft_address().to_string();
    let mut settings = ClientSettings::new([&address]);
    settings.cluster = node.http.status().await.cluster;
    let refused = Admin::new(settings).unwrap().status_of(&address).await;
    // The port ends the connection at the handshake, before any request.
    assert!(
        refused
            .unwrap_err()
            .to_string()
            .contains("does not serve calls")
    );
    let backup = quorate("backup - --raft @ --cluster quorate --timeout 1", &address);
    assert_eq!(shows(backup, 1, "use --server").await, "");
}
