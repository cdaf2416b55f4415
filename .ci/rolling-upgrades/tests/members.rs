//! Three nodes change their version one by one, while clients of both versions count. Then they
//! switch the encoding. They can roll back even after that, if the last upgraded node holds its
//! version. At last, all are upgraded without a hold, and switch to bundles.

use std::any::Any;
use std::fs;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use quorate_test_kit::{eventually, nowhere, soon, until};
use tokio::task::JoinSet;

use self::Version::{Held, New, Old};

/// The state and the command have the form of those in the directories of format 1.
#[derive(Default, serde::Deserialize, serde::Serialize)]
struct Counter {
    sum: u64,
    /// The entries of the last two commands.
    #[serde(skip)]
    entries: [u64; 2],
}

#[derive(Clone, serde::Deserialize, serde::Serialize)]
struct Add {
    more: u64,
    writer: Option<u64>,
}

const ONE: Add = Add {
    more: 1,
    writer: None,
};

const ZERO: Add = Add { more: 0, ..ONE };

/// A part of the refusal of an old node.
const REASON: &str = "cannot read the bundles of commands in the log. Upgrade it";

#[derive(Clone, Copy, Debug)]
enum Version {
    Old,
    /// The new one, with a `hold_version`.
    Held,
    New,
}

struct Cluster {
    name: &'static str,
    dir: tempfile::TempDir,
    addresses: Vec<String>,
    /// Without groups, the nodes are plain members.
    groups: &'static [u64],
    leases: bool,
    /// Whether an operator recovers the cluster while a member waits to be ready.
    recovers: bool,
    /// The sum in the directories at the beginning.
    first_sum: u64,
    first_encoding: u8,
}

impl Cluster {
    fn of(groups: &'static [u64]) -> Self {
        Self {
            name: "counter",
            dir: tempfile::tempdir().unwrap(),
            addresses: [(); 3].map(|()| nowhere()).into(),
            groups,
            leases: true,
            recovers: false,
            first_sum: 0,
            first_encoding: 2,
        }
    }

    /// The members that 0.1.0 has bootstrapped, from the tests of the release.
    fn in_format_1() -> Self {
        let cluster = Self {
            name: "memory",
            first_sum: 1_111,
            first_encoding: 1,
            ..Self::of(&[])
        };
        for at in 0..3 {
            let written = "../source/raft-core/member/tests/format-0.1.0/memory";
            let data = cluster.dir.path().join(at.to_string());
            fs::create_dir(&data).unwrap();
            for file in fs::read_dir(format!("{written}/n{}", at + 1)).unwrap() {
                let file = file.unwrap();
                fs::copy(file.path(), data.join(file.file_name())).unwrap();
            }
            // The repository has the segment without the zeros at its end.
            let segment = data.join("segment-00000000000000000001.log");
            let segment = fs::File::options().write(true).open(segment);
            segment.unwrap().set_len(256 << 10).unwrap();
        }
        cluster
    }

    async fn start(&self, version: Version, at: usize, creates: bool) -> Running {
        match version {
            Old => old::start(self, old::settings(self, at), creates).await,
            Held | New => {
                let mut settings = new::settings(self, at);
                settings.hold_version = matches!(version, Held).then_some(0);
                new::start(self, settings, creates).await
            }
        }
    }
}

/// The progress of a client.
#[derive(Default)]
struct Load {
    written: AtomicU64,
    is_over: AtomicBool,
}

/// A running node, with its members if it has the new version.
struct Running {
    stop: Pin<Box<dyn Future<Output = ()>>>,
    members: Vec<new_raft::Member<Counter>>,
}

impl Running {
    fn new(members: impl Any, stop: impl Future<Output = ()> + 'static) -> Self {
        let members = (&members as &dyn Any).downcast_ref().cloned();
        Self {
            stop: Box::pin(stop),
            members: members.unwrap_or_default(),
        }
    }
}

/// The same program on either version of the crate.
macro_rules! program {
    ($name:ident, $raft:ident, $entry:ident) => {
        mod $name {
            use $raft::{Admin, App, Client, ClientSettings, Context, GroupId, Groups};
            use $raft::{Member, NodeId, Settings, StoreError};

            use super::*;

            impl App for Counter {
                type Command = Add;
                type Response = u64;

                fn apply_in(&mut self, add: Add, at: &Context) -> Result<u64, StoreError> {
                    self.entries = [self.entries[1], at.$entry().0];
                    self.sum += add.more;
                    Ok(self.sum)
                }
            }

            pub fn client_settings(cluster: &Cluster) -> ClientSettings {
                let mut settings = ClientSettings::new(&cluster.addresses);
                settings.cluster = cluster.name.to_owned();
                settings
            }

            /// Lets a node lead the cluster or its groups, and returns the encoding.
            pub async fn transfer(cluster: &Cluster, at: usize) -> u8 {
                let admin = Admin::new(client_settings(cluster)).unwrap();
                let groups = Vec::from_iter(cluster.groups.iter().copied().map(GroupId));
                let mut admins = Vec::from_iter(groups.iter().map(|id| admin.group(*id)));
                if groups.is_empty() {
                    admins.push(admin);
                } else {
                    let summary = admin.summary().await.unwrap();
                    assert!(
                        summary.groups.iter().map(|it| it.id).eq(groups),
                        "{summary:?}"
                    );
                }
                for admin in &admins {
                    let to = Some(NodeId(at as u64 + 1));
                    eventually("a transfer", async || admin.transfer(to).await.ok()).await;
                }
                let encoding = async || admins[0].status().await.ok()?.encoding;
                eventually("the encoding", encoding).await
            }

            pub fn settings(cluster: &Cluster, at: usize) -> Settings {
                let ids = Vec::from_iter((1..=cluster.addresses.len() as u64).map(NodeId));
                let data = cluster.dir.path().join(at.to_string());
                let mut settings = Settings::new(ids[at], data, &cluster.addresses[at]);
                settings.founders = ids.iter().copied().zip(cluster.addresses.clone()).collect();
                settings.cluster = cluster.name.to_owned();
                if cluster.recovers {
                    settings.insecure_admin = true;
                    settings.timeout = quorate_test_kit::PATIENCE;
                }
                // A node that was down needs a snapshot, which may be of the other version.
                let leases = cluster.leases;
                settings.tune(move |node| {
                    node.snapshot_every = 20;
                    node.keep_entries = 5;
                    node.raft.leases = leases;
                });
                settings
            }

            /// Returns when the node has caught up. With `creates`, a host creates the groups.
            pub async fn start(cluster: &Cluster, settings: Settings, creates: bool) -> Running {
                let ids = Vec::from_iter(settings.founders.keys().copied());
                if cluster.groups.is_empty() {
                    let member = Member::<Counter>::start(settings).await.unwrap();
                    member.ready().await.unwrap();
                    let members = vec![member.clone()];
                    return Running::new(members, async move { member.shutdown().await.unwrap() });
                }
                let host = Groups::<Counter>::open(settings).await.unwrap();
                let mut members = Vec::new();
                for group in cluster.groups.iter().copied().map(GroupId) {
                    if creates {
                        host.create(group, &ids, Counter::default()).await.unwrap();
                    }
                    let member = eventually("the group", async || host.get(group)).await;
                    member.ready().await.unwrap();
                    members.push(member);
                }
                Running::new(members, async move { host.shutdown().await })
            }

            /// Adds 1 again and again, and returns all responses.
            pub async fn count(
                settings: ClientSettings,
                group: Option<u64>,
                load: Arc<Load>,
            ) -> Vec<u64> {
                let client = Client::<Counter>::new(settings).unwrap();
                let client = group.map(|id| client.group(GroupId(id))).unwrap_or(client);
                let mut sums = Vec::new();
                while !load.is_over.load(SeqCst) {
                    // So many writes travel in a bundle.
                    let write = |client: Client<Counter>| async move { client.write(ONE).await };
                    let writes = JoinSet::from_iter((0..8).map(|_| write(client.clone())));
                    sums.extend(writes.join_all().await.into_iter().map(Result::unwrap));
                    let is_large = load.written.load(SeqCst).is_multiple_of(20);
                    let size = if is_large { 256 } else { 4 };
                    let batch = client.write_many(vec![ONE; size]).await;
                    sums.extend(batch.into_iter().map(Result::unwrap));
                    load.written.fetch_add(1, SeqCst);
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                sums
            }
        }
    };
}

program!(old, old_raft, index);
program!(new, new_raft, entry);

async fn has_bundles(member: &new_raft::Member<Counter>) -> bool {
    for result in member.write_many([ZERO; 2]).await {
        result.unwrap();
    }
    ends_with_bundle(member).await
}

async fn ends_with_bundle(member: &new_raft::Member<Counter>) -> bool {
    let read = member.read(new_raft::ReadLevel::Local, |counter, _| counter.entries);
    // A snapshot has no such entries.
    matches!(read.await.unwrap(), [before, last] if before == last && last > 0)
}

async fn await_bundles(member: &new_raft::Member<Counter>) {
    eventually("a bundle", async || has_bundles(member).await.then_some(())).await;
}

async fn progress(loads: &[Arc<Load>]) {
    let written = || loads.iter().map(|load| load.written.load(SeqCst));
    let goals = Vec::from_iter(written().map(|count| count + 20));
    until("20 more rounds of each client", || {
        written().zip(&goals).all(|(count, goal)| count >= *goal)
    })
    .await;
}

/// The nodes begin with the versions `first`, and the first node creates the groups.
///
/// Only the `busy` groups get commands. The others must answer a read after each start.
async fn upgrade(cluster: Cluster, first: [Version; 3], busy: &[Option<u64>]) {
    let found = |at: usize| cluster.start(first[at], at, at == 0);
    let mut nodes: [Running; 3] = tokio::join!(found(0), found(1), found(2)).into();
    let mut loads = Vec::new();
    let mut clients = Vec::new();
    for &group in busy {
        let pair: [Arc<Load>; 2] = Default::default();
        let old = old::count(old::client_settings(&cluster), group, pair[0].clone());
        let new = new::count(new::client_settings(&cluster), group, pair[1].clone());
        clients.push((tokio::spawn(old), tokio::spawn(new)));
        loads.extend(pair);
    }
    progress(&loads).await;

    // While a node is down, the other two are the majority. So each pair of versions has to commit.
    // Then an operator with the other version lets that node lead.
    let restart = async |node: &mut Running, at: usize, version| {
        println!("node {} restarts as {version:?}", at + 1);
        node.stop.as_mut().await;
        progress(&loads).await;
        *node = cluster.start(version, at, false).await;
        let encoding = match version {
            Old => new::transfer(&cluster, at).await,
            Held | New => old::transfer(&cluster, at).await,
        };
        progress(&loads).await;
        encoding
    };
    let forth = [(0, New), (1, New)];
    let back = [(2, Old), (0, Old), (1, Old)];
    // After these, each node has said that it reads bundles, but never all of them at once.
    let in_turns = [(2, New), (0, New), (2, Old), (1, New)];
    let mut steps = [&forth[..], &back, &in_turns].concat();
    if cluster.first_encoding == 1 {
        // Format 1 stays, and keeps single entries, after all nodes have run the new version.
        steps.extend([&[(2, New), (0, New)][..], &back, &forth].concat());
    }
    steps.extend([(2, Held), (0, New)]);
    for (at, version) in steps {
        let encoding = restart(&mut nodes[at], at, version).await;
        assert_eq!(encoding, cluster.first_encoding);
        for member in &nodes[at].members {
            assert_eq!(member.verify().await.unwrap(), []);
        }
        if let Some(busy) = nodes[at].members.first() {
            assert!(!has_bundles(busy).await);
        }
    }

    assert_eq!(nodes[0].members.len(), cluster.groups.len().max(1));
    for member in &nodes[0].members {
        member.upgrade_encoding().await.unwrap();
        progress(&loads).await;
        assert_eq!(member.verify().await.unwrap(), []);
    }

    for at in 0..3 {
        assert_eq!(restart(&mut nodes[at], at, Old).await, 2);
        // The last node compares its state with those of the old version.
        for member in &nodes[2].members {
            assert_eq!(member.verify().await.unwrap(), []);
        }
    }

    for at in 0..3 {
        restart(&mut nodes[at], at, New).await;
    }
    for member in nodes.iter().flat_map(|node| &node.members) {
        await_bundles(member).await;
    }
    progress(&loads).await;
    for member in &nodes[0].members {
        assert_eq!(member.verify().await.unwrap(), []);
    }

    for load in loads {
        load.is_over.store(true, SeqCst);
    }
    for (old, new) in clients {
        let mut sums = [old.await.unwrap(), new.await.unwrap()].concat();
        sums.sort_unstable();
        // A lost write would repeat a sum, and a repeated write would skip one.
        let expected = (cluster.first_sum + 1..).take(sums.len());
        assert_eq!(sums, Vec::from_iter(expected));
    }
    for node in nodes {
        node.stop.await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_are_upgraded_under_load() {
    upgrade(Cluster::of(&[]), [Old; 3], &[None]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_in_format_1_are_upgraded_under_load() {
    upgrade(Cluster::in_format_1(), [Old; 3], &[None]).await;
}

/// With this setting, the old followers also ask their leader about its leases.
#[tokio::test(flavor = "multi_thread")]
async fn members_and_hosts_without_leases_are_upgraded_under_load() {
    for (groups, busy) in [(&[][..], None), (&[7, 8], Some(7))] {
        let mut cluster = Cluster::of(groups);
        cluster.leases = false;
        upgrade(cluster, [Old; 3], &[busy]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_are_upgraded_under_load() {
    upgrade(Cluster::of(&[7, 8, 9]), [Old; 3], &[Some(7), Some(8)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_a_new_host_creates_beside_old_ones_can_go_back() {
    upgrade(Cluster::of(&[7]), [New, Old, Old], &[Some(7)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_host_creates_a_group_beside_new_ones() {
    let cluster = Cluster::of(&[7]);
    let (first, second, third) = tokio::join!(
        cluster.start(Old, 0, true),
        cluster.start(New, 1, false),
        cluster.start(New, 2, false),
    );
    assert_eq!(second.members[0].write(ONE).await.unwrap(), 1);
    assert_eq!(third.members[0].verify().await.unwrap(), []);
    for node in [first, second, third] {
        node.stop.await;
    }
}

/// Three new nodes that have switched to bundles.
async fn with_bundles(cluster: &Cluster) -> [Running; 3] {
    let start = |at| cluster.start(New, at, at == 0);
    let nodes: [Running; 3] = tokio::join!(start(0), start(1), start(2)).into();
    for node in &nodes {
        await_bundles(&node.members[0]).await;
    }
    nodes
}

/// An empty node of the old version, which knows the three others.
fn old_newcomer(cluster: &Cluster, id: u64, address: &str) -> old_raft::Settings {
    let data = cluster.dir.path().join(format!("empty-{id}"));
    let mut settings = old_raft::Settings::new(old_raft::NodeId(id), data, address);
    settings.founders = old::settings(cluster, 0).founders;
    settings.cluster = cluster.name.to_owned();
    settings.replaces_itself = true;
    settings
}

#[track_caller]
fn assert_refused(error: impl ToString, leader: &new_raft::Member<Counter>) {
    let why = error.to_string();
    assert!(why.contains(REASON), "{why}");
    let members = leader.status().raft.membership;
    assert_eq!(members.to_string(), "voters n1 n2 n3");
}

#[tokio::test(flavor = "multi_thread")]
async fn after_the_switch_an_old_member_neither_joins_nor_replaces_one_nor_returns() {
    let cluster = Cluster::of(&[]);
    let [first, _second, third] = with_bundles(&cluster).await;
    let first = &first.members[0];
    third.stop.await;
    let end_of = async |settings| {
        let member = old_raft::Member::<Counter>::start(settings).await?;
        member.run_until(std::future::pending::<()>()).await
    };
    for (id, address) in [(4, &nowhere()), (3, &cluster.addresses[2])] {
        let mut settings = old_newcomer(&cluster, id, address);
        settings.founders.clear();
        settings.join = cluster.addresses[..2].to_vec();
        let end = soon("a refusal", end_of(settings)).await;
        assert_refused(end.unwrap_err(), first);
    }

    let end = soon("an end", end_of(old::settings(&cluster, 2))).await;
    let why = end.unwrap_err().to_string();
    assert!(why.contains("newer quorate-raft"), "{why}");
    let third = cluster.start(New, 2, false).await;
    assert_eq!(third.members[0].write(ONE).await.unwrap(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn after_the_switch_an_old_host_gets_no_copy() {
    let cluster = Cluster::of(&[7]);
    let [first, _second, third] = with_bundles(&cluster).await;
    let first = &first.members[0];
    let open = async |settings| old_raft::Groups::<Counter>::open(settings).await.unwrap();
    let address = nowhere();
    let _fourth = open(old_newcomer(&cluster, 4, &address)).await;
    let [one, three, four] = [1, 3, 4].map(new_raft::NodeId);
    let moved = first.change(Some((four, &address)), Some(three)).await;
    assert_refused(moved.unwrap_err(), first);

    let backup = cluster.dir.path().join("backup");
    first.backup(&backup).await.unwrap();
    let mut settings = new_raft::Settings::new(one, cluster.dir.path().join("other"), nowhere());
    settings.founders = [(four, address)].into();
    settings.cluster = cluster.name.to_owned();
    let other = new_raft::Groups::<Counter>::open(settings).await.unwrap();
    let restored = other
        .restore(new_raft::GroupId(8), &[one, four], backup)
        .await;
    assert_refused(restored.unwrap_err(), first);
    assert_eq!(other.ids(), []);

    third.stop.await;
    let third = open(old_newcomer(&cluster, 3, &cluster.addresses[2])).await;
    let refusal = async {
        loop {
            if let (_, Err(error)) = third.next_event().await.unwrap()
                && error.to_string().contains("cannot join")
            {
                return error;
            }
        }
    };
    assert_refused(soon("a refusal", refusal).await, first);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_client_resumes_its_changes_inside_a_bundle() {
    for groups in [&[][..], &[7]] {
        let cluster = Cluster::of(groups);
        let nodes = with_bundles(&cluster).await;
        let connect = || {
            let mut settings = old::client_settings(&cluster);
            // In a group, a member keeps changes only after a client has asked it for some.
            settings.addresses.truncate(1);
            let client = old_raft::Client::<Counter>::new(settings).unwrap();
            let group = groups.first().map(|id| old_raft::GroupId(*id));
            group.map(|id| client.group(id)).unwrap_or(client)
        };
        let client = connect();
        let mut changes = client.changes_after(None).await.unwrap();
        let sums = client.write_many([ONE; 10]).await;
        assert!(sums.into_iter().map(Result::unwrap).eq(1..=10));
        assert!(ends_with_bundle(&nodes[0].members[0]).await);

        let mut after = None;
        for sum in 1..=10 {
            // From the fifth command on, each one has a new stream.
            if sum > 4 {
                changes = connect().changes_after(after).await.unwrap();
            }
            let change = soon("a change", changes.next()).await.unwrap();
            assert_eq!(change.response, sum);
            after = Some(change.index);
        }
    }
}

/// An older copy does not vote, so the last start would find no majority.
#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_and_an_upgrade_do_not_look_like_an_older_copy() {
    let cluster = Cluster::of(&[]);
    let start = |at| cluster.start(Held, at, false);
    let (first, second, third) = tokio::join!(start(0), start(1), start(2));
    first.stop.await;
    start(0).await.stop.await;
    let first = cluster.start(Old, 0, false).await;
    third.stop.await;
    first.stop.await;
    let first = start(0).await;
    assert_eq!(first.members[0].write(ONE).await.unwrap(), 1);
    first.stop.await;
    second.stop.await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_for_survivors_of_both_versions_names_the_longer_log() {
    use new_raft::{Admin, Client, NodeId};

    for (ahead, behind) in [(Old, New), (New, Old)] {
        let cluster = Cluster {
            addresses: [(); 5].map(|()| nowhere()).into(),
            recovers: true,
            ..Cluster::of(&[])
        };
        let start = |version, at| cluster.start(version, at, false);
        let settings = |at: usize| {
            let mut settings = new::client_settings(&cluster);
            settings.addresses = vec![cluster.addresses[at].clone()];
            settings
        };
        let admins = [0, 1].map(|at| Admin::new(settings(at)).unwrap());
        let (first, second, third, fourth, fifth) = tokio::join!(
            start(ahead, 0),
            start(behind, 1),
            start(New, 2),
            start(New, 3),
            start(New, 4),
        );
        second.stop.await;
        fifth.stop.await;
        assert_eq!(third.members[0].write(ONE).await.unwrap(), 1);
        third.stop.await;
        fourth.stop.await;
        eventually("the end of the leader", async || {
            let report = admins[0].status().await.ok();
            report.filter(|it| it.leader.is_none())
        })
        .await;

        let lost = [3, 4, 5].map(NodeId);
        let (second, _) = tokio::join!(start(behind, 1), async {
            for admin in &admins {
                let plan = eventually("a plan with both survivors", async || {
                    let plan = admin.plan_recovery().await.ok()?;
                    (plan.lost == lost && plan.refusal.is_none()).then_some(plan)
                });
                let plan = plan.await;
                assert_eq!(plan.recover_on, Some(NodeId(1)), "{plan}");
                assert!(!plan.to_string().contains("It drops"), "{plan}");
            }
            let recover = async || admins[0].recover(Some(&lost)).await.ok();
            eventually("the recovery", recover).await
        });
        let client = Client::<Counter>::new(settings(1)).unwrap();
        assert_eq!(client.write(ONE).await.unwrap(), 2);
        first.stop.await;
        second.stop.await;
    }
}
