//! An older copy gives one term a second leader, while the member that could recognise it is down.

use std::fs;

use quorate_raft::Verdict;
use quorate_raft_node::health::Condition;
use quorate_test_kit::copy_directory;

use super::banks::{InMemory, OnDisk};
use super::*;

/// Writes after the leader's own entries, and waits until both members have applied that.
async fn write_once<A: Stored<Command = u64>>(pair: &[Member<A>; 2], amount: u64) {
    let (sender, mut leads) = tokio::sync::mpsc::unbounded_channel();
    for member in pair {
        let sender = sender.clone();
        member.while_leading(move |_, _| std::future::ready(_ = sender.send(())));
    }
    soon("a token", leads.recv()).await;
    pair[0].write(amount).await.map(drop).unwrap();
    pair[1].read(ReadLevel::Anywhere, |_, _| ()).await.unwrap();
}

/// Returns the running members 1 and 3, of which 1 is the copy. They have written `later` at the
/// index and in the term at which member 2 has `lost`.
async fn fork<A: Stored<Command = u64>>(lost: u64, later: u64) -> (Cluster, [Member<A>; 2]) {
    for _ in 0..20 {
        let cluster = Cluster::of(3);
        let members = cluster.found::<A>().await;
        for member in &members {
            member.write(1).await.map(drop).unwrap();
        }
        for member in members.iter().rev() {
            stop(member).await;
        }
        let data = cluster.settings(1).data;
        let copy = data.with_extension("copy");
        copy_directory(&data, &copy);

        let mut positions = Vec::new();
        for (other, amount) in [(2, lost), (3, later)] {
            let file = cluster.settings(other).data.join("disk");
            let before = fs::read(&file).unwrap();
            let pair = [cluster.start::<A>(1).await, cluster.start(other).await];
            write_once(&pair, amount).await;
            until("a saved start", || fs::read(&file).unwrap() != before).await;
            positions.push(pair[1].status().raft.last);
            if positions.get(1) == Some(&positions[0]) {
                return (cluster, pair);
            }
            // A leader without a follower cannot hand over, which would begin a further term.
            let first = leader(&pair).await;
            stop(&pair[1 - first]).await;
            stop(&pair[first]).await;
            copy_directory(&copy, &data);
        }
        println!("the writes were at {positions:?}");
    }
    panic!("the two writes never had the same position");
}

/// Waits until the leader's verdict has this tolerance, and findings that contain these texts.
async fn await_verdict<A: Stored>(members: &[Member<A>], tolerance: usize, expected: &[&str]) {
    let fits = |Verdict {
                    failure_tolerance,
                    findings,
                    ..
                }| {
        let mut pairs = findings.iter().zip(expected);
        failure_tolerance == Some(tolerance)
            && findings.len() == expected.len()
            && pairs.all(|(finding, text)| finding.contains(text))
    };
    let what = format!("the tolerance {tolerance} and the findings {expected:?}");
    until(&what, || {
        members.iter().any(|it| fits(it.status().verdict()))
    })
    .await;
}

const LATE: &str = "node 1 was recognised as an older copy";

#[tokio::test]
async fn a_member_that_has_kept_a_lost_write_is_found_in_a_quiet_cluster() {
    let (cluster, members) = fork::<InMemory>(10, 20).await;
    let _absent = cluster.start::<InMemory>(2).await;
    await_verdict(&members, 0, &[LATE, "node 2 has different data"]).await;
}

#[tokio::test]
async fn a_group_finds_a_member_that_has_kept_a_lost_write() {
    const GROUP: GroupId = GroupId(1);
    let member_on = async |host: &Groups<InMemory>| {
        eventually("a copy of the group", async || host.get(GROUP)).await
    };
    for _ in 0..20 {
        let cluster = Cluster::of(3);
        let open = async |id| Groups::open(cluster.settings(id)).await.unwrap();
        let hosts: [Groups<InMemory>; 3] = [open(1).await, open(2).await, open(3).await];
        let ids = [1, 2, 3].map(NodeId);
        let created = hosts[0].create(GROUP, &ids, InMemory::default());
        created.await.unwrap();
        for host in &hosts {
            member_on(host).await.write(1).await.unwrap();
        }
        for host in hosts.iter().rev() {
            host.shutdown().await;
        }
        let data = cluster.settings(1).data;
        let copy = data.with_extension("copy");
        copy_directory(&data, &copy);

        let mut positions = Vec::new();
        for (other, amount) in [(2, 10), (3, 20)] {
            let hosts = [open(1).await, open(other).await];
            let pair = [member_on(&hosts[0]).await, member_on(&hosts[1]).await];
            write_once(&pair, amount).await;
            positions.push(pair[1].status().raft.last);
            if positions.get(1) == Some(&positions[0]) {
                let _absent = open(2).await;
                return await_verdict(&pair, 0, &[LATE, "node 2 has different data"]).await;
            }
            let first = leader(&pair).await;
            hosts[1 - first].shutdown().await;
            hosts[first].shutdown().await;
            copy_directory(&copy, &data);
        }
        println!("the writes were at {positions:?}");
    }
    panic!("the two writes never had the same position");
}

#[tokio::test]
async fn a_doubt_ends_by_itself_if_the_states_agree() {
    let (cluster, members) = fork::<InMemory>(10, 10).await;
    // No comparison is possible while it is held at an earlier version.
    #[derive(Default, Deserialize, Serialize)]
    struct Next(u64);
    impl App for Next {
        const VERSION: u32 = 2;
        type Command = u64;
        type Response = ();

        fn apply(&mut self, amount: u64) -> Result<(), StoreError> {
            self.0 += amount;
            Ok(())
        }
    }
    let held = cluster.start::<Next>(2).await;
    await_verdict(&members, 0, &[LATE, "node 2 may have different data"]).await;
    stop(&held).await;

    let absent = cluster.start::<InMemory>(2).await;
    let file = cluster.settings(2).data.join("unverified");
    until("the end of the doubt", || !file.exists()).await;
    let [one, three] = members;
    await_verdict(&[one, absent, three], 1, &[LATE]).await;
}

#[tokio::test]
async fn a_state_on_disk_stays_in_doubt_until_its_member_is_replaced() {
    type Bank = OnDisk<u64>;
    const DOUBT: &str = "node 2 may have different data since an older copy has returned. If this \
                         finding lasts, no comparison is possible, as with a state on disk. Then \
                         replace it";
    let (cluster, [copy, third]) = fork::<Bank>(10, 20).await;
    let absent = cluster.start::<Bank>(2).await;
    await_verdict(&[copy.clone(), third.clone()], 0, &[LATE, DOUBT]).await;
    let file = cluster.settings(1).data.join("unverified");
    until("a warning that has arrived", || !file.exists()).await;

    // The member in doubt still votes, so a write commits without the copy.
    stop(&copy).await;
    third.write(1).await.unwrap();
    stop(&absent).await;
    let absent = cluster.start::<Bank>(2).await;
    let conditions = absent.status().conditions(absent.id());
    assert!(conditions.contains(Condition::Unverified));
    let members = [cluster.start(1).await, third];
    for member in &members {
        let transfer = async || member.transfer(Some(member.id())).await.ok();
        eventually("a transfer", transfer).await;
        await_verdict(std::slice::from_ref(member), 0, &[DOUBT]).await;
    }

    stop(&absent).await;
    let mut settings = cluster.settings(2);
    fs::remove_dir_all(&settings.data).unwrap();
    settings.replaces_itself = true;
    let _replaced = Member::<Bank>::start(settings).await.unwrap();
    await_verdict(&members, 1, &[]).await;
}

#[tokio::test]
async fn a_copy_that_is_recognised_in_time_leaves_no_finding() {
    async fn repair<A: Stored<Command = u64>>() -> bool {
        let cluster = Cluster::of(3);
        let mut members = cluster.found::<A>().await;
        members[2].write(1).await.map(drop).unwrap();
        stop(&members[2]).await;
        let data = cluster.settings(3).data;
        let copy = data.with_extension("copy");
        copy_directory(&data, &copy);
        let record = |id| fs::read(cluster.settings(id).data.join("disk")).unwrap();
        let before = [1, 2].map(record);
        members[2] = cluster.start(3).await;
        until("a saved start", || {
            record(1) != before[0] && record(2) != before[1]
        })
        .await;
        for member in &members {
            stop(member).await;
        }

        copy_directory(&copy, &data);
        let mut members = vec![cluster.start::<A>(3).await, cluster.start(2).await];
        let conditions = || members[0].status().conditions(NodeId(3));
        until("the verdict", || {
            conditions().contains(Condition::OlderCopy)
        })
        .await;
        let is_in_doubt = conditions().contains(Condition::Unverified);
        members.push(cluster.start(1).await);
        members[0].ready().await.unwrap();
        until("no file", || !data.join("unverified").exists()).await;
        await_verdict(&members, 1, &[]).await;
        is_in_doubt
    }
    assert!(repair::<InMemory>().await);
    assert!(!repair::<OnDisk<u64>>().await);
}
