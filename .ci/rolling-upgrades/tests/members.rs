//! Three nodes change their version one by one, while clients of both versions count. At last, they
//! switch the encoding. Since 0.1.1, they can roll back even after that.
#![cfg(feature = "since-0-1-0")]

use std::any::Any;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use quorate_test_kit::{eventually, nowhere, until};
use tokio::task::JoinSet;

use self::Version::{New, Old};

const OLD_READS_ENCODING_2: bool = cfg!(feature = "since-0-1-1");

#[derive(Default, serde::Deserialize, serde::Serialize)]
struct Counter(u64);

#[derive(Clone, Copy, Debug)]
enum Version {
    Old,
    New,
}

struct Cluster {
    dir: tempfile::TempDir,
    addresses: Vec<String>,
    /// Without groups, the nodes are plain members.
    groups: &'static [u64],
    leases: bool,
    /// Whether an operator recovers the cluster while a member waits to be ready.
    #[cfg(feature = "since-0-1-3")]
    recovers: bool,
}

impl Cluster {
    fn of(groups: &'static [u64]) -> Self {
        Self {
            dir: tempfile::tempdir().unwrap(),
            addresses: [(); 3].map(|()| nowhere()).into(),
            groups,
            leases: true,
            #[cfg(feature = "since-0-1-3")]
            recovers: false,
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

/// The same program on either version of the crate. `has_write_many` is a condition for `cfg`.
macro_rules! program {
    ($name:ident, $raft:ident, $has_write_many:meta) => {
        mod $name {
            use $raft::{App, Client, ClientSettings, GroupId, Groups};
            use $raft::{Member, NodeId, Settings, StoreError};

            use super::*;

            impl App for Counter {
                type Command = u64;
                type Response = u64;

                fn apply(&mut self, more: u64) -> Result<u64, StoreError> {
                    self.0 += more;
                    Ok(self.0)
                }
            }

            /// Returns when the node has caught up. With `creates`, a host creates the groups.
            pub async fn start(cluster: &Cluster, at: usize, creates: bool) -> Running {
                let ids = Vec::from_iter((1..=cluster.addresses.len() as u64).map(NodeId));
                let data = cluster.dir.path().join(at.to_string());
                let mut settings = Settings::new(ids[at], data, &cluster.addresses[at]);
                settings.founders = ids.iter().copied().zip(cluster.addresses.clone()).collect();
                #[cfg(feature = "since-0-1-3")]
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
                        host.create(group, &ids, Counter(0)).await.unwrap();
                    }
                    let member = eventually("the group", async || host.get(group)).await;
                    member.ready().await.unwrap();
                    members.push(member);
                }
                Running::new(members, async move { host.shutdown().await })
            }

            /// Adds 1 again and again, and returns all responses.
            pub async fn count(
                nodes: Vec<String>,
                group: Option<u64>,
                load: Arc<Load>,
            ) -> Vec<u64> {
                let client = Client::<Counter>::new(ClientSettings::new(nodes)).unwrap();
                let client = group.map(|id| client.group(GroupId(id))).unwrap_or(client);
                let mut sums = Vec::new();
                while !load.is_over.load(SeqCst) {
                    // So many writes travel in a bundle, which 0.1.2 and earlier cannot read.
                    let write = |client: Client<Counter>| async move { client.write(1).await };
                    let writes = JoinSet::from_iter((0..8).map(|_| write(client.clone())));
                    sums.extend(writes.join_all().await.into_iter().map(Result::unwrap));
                    // The new version applies a batch as one run, and 0.1.3 applies each entry.
                    #[cfg($has_write_many)]
                    {
                        let is_large = load.written.load(SeqCst).is_multiple_of(20);
                        let size = if is_large { 256 } else { 4 };
                        let batch = client.write_many(vec![1; size]).await;
                        sums.extend(batch.into_iter().map(Result::unwrap));
                    }
                    load.written.fetch_add(1, SeqCst);
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                sums
            }
        }
    };
}

program!(old, old_raft, feature = "since-0-1-3");
program!(new, new_raft, all());

async fn progress(loads: &[Arc<Load>]) {
    let written = || loads.iter().map(|load| load.written.load(SeqCst));
    let goals = Vec::from_iter(written().map(|count| count + 20));
    until("20 more rounds of each client", || {
        written().zip(&goals).all(|(count, goal)| count >= *goal)
    })
    .await;
}

/// The first node begins with the version `first`.
///
/// Only the `busy` groups get commands. The others must answer a read after each start.
async fn upgrade(cluster: Cluster, first: Version, busy: &[Option<u64>]) {
    let found = async |at| match first {
        New if at == 0 => new::start(&cluster, at, true).await,
        _ => old::start(&cluster, at, at == 0).await,
    };
    let mut nodes: [Running; 3] = tokio::join!(found(0), found(1), found(2)).into();
    let mut loads = Vec::new();
    let mut clients = Vec::new();
    for &group in busy {
        let pair: [Arc<Load>; 2] = Default::default();
        clients.push((
            tokio::spawn(old::count(
                cluster.addresses.clone(),
                group,
                pair[0].clone(),
            )),
            tokio::spawn(new::count(
                cluster.addresses.clone(),
                group,
                pair[1].clone(),
            )),
        ));
        loads.extend(pair);
    }
    progress(&loads).await;

    // While a node is down, the other two are the majority. So each pair of versions has to commit.
    let forth = [(0, New), (1, New)];
    let back = [(2, Old), (0, Old), (1, Old)];
    let last = [(2, New), (0, New)];
    for (at, version) in [&forth[..], &back, &forth, &last].concat() {
        println!("node {} restarts as {version:?}", at + 1);
        nodes[at].stop.as_mut().await;
        progress(&loads).await;
        nodes[at] = match version {
            Old => old::start(&cluster, at, false).await,
            New => new::start(&cluster, at, false).await,
        };
        progress(&loads).await;
        if cfg!(feature = "since-0-1-3") {
            for member in &nodes[at].members {
                assert_eq!(member.verify().await.unwrap(), []);
            }
        }
        if !OLD_READS_ENCODING_2 && nodes.iter().any(|node| node.members.is_empty()) {
            for member in &nodes[at].members {
                let refused = member.upgrade_encoding().await.unwrap_err().to_string();
                assert!(refused.contains("0.1.0 runs on"), "{refused}");
            }
        }
    }

    assert_eq!(nodes[0].members.len(), cluster.groups.len().max(1));
    for member in &nodes[0].members {
        member.upgrade_encoding().await.unwrap();
        progress(&loads).await;
        assert_eq!(member.verify().await.unwrap(), []);
    }

    if OLD_READS_ENCODING_2 {
        for at in 0..3 {
            println!("node {} rolls back", at + 1);
            nodes[at].stop.as_mut().await;
            progress(&loads).await;
            nodes[at] = old::start(&cluster, at, false).await;
            progress(&loads).await;
            // The last node compares its state with those of the old version.
            for member in &nodes[2].members {
                assert_eq!(member.verify().await.unwrap(), []);
            }
        }
    }

    for load in loads {
        load.is_over.store(true, SeqCst);
    }
    for (old, new) in clients {
        let mut sums = [old.await.unwrap(), new.await.unwrap()].concat();
        sums.sort_unstable();
        // A lost write would repeat a sum, and a repeated write would skip one.
        assert_eq!(sums, Vec::from_iter(1..=sums.len() as u64));
    }
    for node in nodes {
        node.stop.await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_are_upgraded_under_load() {
    upgrade(Cluster::of(&[]), Old, &[None]).await;
}

/// New followers ask their leader about its leases, and an old leader cannot read the question.
#[tokio::test(flavor = "multi_thread")]
async fn members_and_hosts_without_leases_are_upgraded_under_load() {
    for (groups, busy) in [(&[][..], None), (&[7, 8], Some(7))] {
        let mut cluster = Cluster::of(groups);
        cluster.leases = false;
        upgrade(cluster, Old, &[busy]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_are_upgraded_under_load() {
    upgrade(Cluster::of(&[7, 8, 9]), Old, &[Some(7), Some(8)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_a_new_host_creates_beside_old_ones_can_go_back() {
    upgrade(Cluster::of(&[7]), New, &[Some(7)]).await;
}

/// An older copy does not vote, so the last start would find no majority.
#[cfg(feature = "since-0-1-1")]
#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_and_an_upgrade_do_not_look_like_an_older_copy() {
    let cluster = Cluster::of(&[]);
    let start = |at| new::start(&cluster, at, false);
    let (first, second, third) = tokio::join!(start(0), start(1), start(2));
    first.stop.await;
    start(0).await.stop.await;
    let first = old::start(&cluster, 0, false).await;
    third.stop.await;
    first.stop.await;
    let first = start(0).await;
    assert_eq!(first.members[0].write(1).await.unwrap(), 1);
    first.stop.await;
    second.stop.await;
}

/// A member of 0.1.3 does not report which of its entries are committed.
#[cfg(feature = "since-0-1-3")]
#[tokio::test(flavor = "multi_thread")]
async fn a_plan_for_survivors_of_both_versions_names_the_longer_log() {
    use new_raft::{Admin, Client, ClientSettings, NodeId};

    for (ahead, behind) in [(Old, New), (New, Old)] {
        let cluster = Cluster {
            addresses: [(); 5].map(|()| nowhere()).into(),
            recovers: true,
            ..Cluster::of(&[])
        };
        let start = async |version, at| match version {
            Old => old::start(&cluster, at, false).await,
            New => new::start(&cluster, at, false).await,
        };
        let settings = |at: usize| ClientSettings::new([&cluster.addresses[at]]);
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
        assert_eq!(third.members[0].write(1).await.unwrap(), 1);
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
        assert_eq!(client.write(1).await.unwrap(), 2);
        first.stop.await;
        second.stop.await;
    }
}
