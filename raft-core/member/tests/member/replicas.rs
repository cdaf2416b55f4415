//! Read replicas.

use std::fs;

use quorate_raft::{Admin, GroupId, Groups, Init, InitMode, Membership};

use super::*;

impl Cluster {
    fn of_replica(&self, id: u64) -> Settings {
        let mut settings = self.settings(id);
        settings.join = self.addresses[..self.founders as usize].to_vec();
        settings.read_replica = true;
        settings.replaces_itself = true;
        settings
    }

    async fn start_replica(&self, id: u64) -> Member<Counter> {
        let replica = Member::start(self.of_replica(id)).await.unwrap();
        replica.ready().await.unwrap();
        replica
    }
}

/// The members after a write, as the voters and the read replicas.
async fn roles(member: &Member<Counter>) -> [Vec<u64>; 2] {
    member.write(Command::Add(0)).await.unwrap();
    let members = member.status().raft.membership;
    [Membership::is_voter, Membership::is_read_replica].map(|has_role| {
        let ids = members.members().iter();
        let ids = ids.filter(|id| has_role(&members, **id));
        ids.map(|id| id.0).collect()
    })
}

#[tokio::test]
async fn a_read_replica_serves_everything_and_stays_one_through_restarts_damage_and_a_wipe() {
    let cluster = Cluster::of(3);
    let voters = cluster.found::<Counter>().await;
    let data = cluster.of_replica(4).data;
    let damage = |word: &str| {
        let files = fs::read_dir(&data).unwrap().map(|it| it.unwrap().path());
        let mut files =
            files.filter(|it| it.file_name().unwrap().to_string_lossy().starts_with(word));
        fs::write(files.next().unwrap(), "rot").unwrap();
    };
    let troubles: [&dyn Fn(); 5] = [
        &|| {},
        &|| damage("segment"),
        &|| damage("disk"),
        &|| fs::remove_dir_all(&data).unwrap(),
        &|| {},
    ];
    for (round, trouble) in (1..).zip(troubles) {
        let replica = cluster.start_replica(4).await;
        assert_eq!(replica.write(Command::Add(1)).await.unwrap(), 2 * round - 1);
        voters[0].write(Command::Add(1)).await.unwrap();
        use ReadLevel::{Anywhere, Lease, Linearizable, Local};
        for level in [Linearizable, Lease, Anywhere, Local] {
            let read = replica.read(level, |counter, _| counter.0).await;
            assert_eq!(read.unwrap(), 2 * round, "{level:?}");
        }
        assert_eq!(roles(&replica).await, [vec![1, 2, 3], vec![4]]);
        stop(&replica).await;
        trouble();
    }

    // The setting does not matter on a directory with data.
    let replica = cluster.start::<Counter>(4).await;
    assert_eq!(roles(&replica).await, [vec![1, 2, 3], vec![4]]);
    tokio::join!(stop(&voters[1]), stop(&voters[2]));
    let hasty = voters[0].with_timeout(ELECTION_TIMEOUT * 4);
    hasty.write(Command::Add(1)).await.unwrap_err();
}

#[tokio::test]
async fn an_operator_promotes_and_demotes_and_neither_a_restart_nor_a_wipe_undoes_it() {
    let cluster = Cluster::of(3);
    let voters = cluster.found::<Counter>().await;
    let replica = cluster.start_replica(4).await;
    let admin = Admin::new(cluster.client_settings()).unwrap();
    voters[0].ready().await.unwrap();
    admin.promote(NodeId(4)).await.unwrap();
    voters[0].transfer(Some(NodeId(1))).await.unwrap();
    for _ in 0..2 {
        admin.demote(NodeId(1)).await.unwrap();
    }
    let mut changed = [voters[0].clone(), replica];
    for is_wiped in [false, true] {
        for member in &mut changed {
            stop(member).await;
            let mut settings = cluster.of_replica(member.id().0);
            settings.read_replica = member.id() == NodeId(4);
            if is_wiped {
                fs::remove_dir_all(&settings.data).unwrap();
            }
            *member = Member::start(settings).await.unwrap();
            member.ready().await.unwrap();
            assert_eq!(roles(member).await, [vec![2, 3, 4], vec![1]]);
        }
    }

    let [demoted, promoted] = &changed;
    for id in [2, 3] {
        demoted.demote(NodeId(id)).await.unwrap();
    }
    assert_eq!(roles(demoted).await, [vec![4], vec![1, 2, 3]]);
    for (id, why) in [(4, "only voter"), (9, "not a member")] {
        assert_refused(
            certain(async || demoted.demote(NodeId(id)).await).await,
            why,
        );
    }
    assert_refused(promoted.promote(NodeId(9)).await, "not a member");
    demoted.promote(NodeId(1)).await.unwrap();
    assert_eq!(roles(promoted).await, [vec![1, 4], vec![2, 3]]);
}

#[tokio::test]
async fn a_cluster_with_a_first_state_goes_on_after_most_initial_members_are_demoted() {
    let cluster = Cluster::of(3);
    let mut members = Vec::new();
    for id in 1..=3 {
        members.push(
            Member::found(cluster.settings(id), Counter(5))
                .await
                .unwrap(),
        );
    }
    for member in &members {
        member.ready().await.unwrap();
    }
    for id in [2, 3] {
        members[0].demote(NodeId(id)).await.unwrap();
    }
    let client = cluster.client::<Counter>();
    assert_eq!(client.write(Command::Add(1)).await.unwrap(), 6);
}

#[tokio::test]
async fn init_counts_voters_and_a_recovery_can_continue_from_a_read_replica() {
    let cluster = Cluster::of(0);
    // The read replica has the lowest id.
    let waiting = [1, 2].map(|id| {
        let mut settings = cluster.settings(id);
        settings.init = InitMode::Manual;
        settings.join = cluster.addresses[..2].to_vec();
        settings.read_replica = id == 1;
        tokio::spawn(Member::<Counter>::start(settings))
    });
    let mut settings = ClientSettings::new([cluster.address(1)]);
    settings.timeout = ELECTION_TIMEOUT;
    eventually("the count of the voters", async || {
        let admin = Admin::new(settings.clone()).unwrap();
        let why = admin.init(Init::nodes(2)).await.unwrap_err().to_string();
        why.contains("1 of 2 nodes answer: n2").then_some(())
    })
    .await;
    settings.timeout = PATIENCE;
    let admin = Admin::new(settings).unwrap();
    assert!(admin.init(Init::nodes(1)).await.unwrap().is_new);
    let mut members = Vec::new();
    for member in waiting {
        members.push(soon("a start", member).await.unwrap().unwrap());
    }
    assert_eq!(members[0].write(Command::Add(5)).await.unwrap(), 5);
    assert_eq!(roles(&members[0]).await, [vec![2], vec![1]]);

    stop(&members[1]).await;
    members[0].recover(&[NodeId(2)]).await.unwrap();
    assert_eq!(roles(&members[0]).await, [vec![1], vec![]]);
    assert_eq!(sum(&members[0]).await, 5);
}

#[tokio::test]
async fn a_read_replica_takes_no_place_of_a_voter_and_groups_have_none() {
    let cluster = Cluster::of(3);
    let mut settings = cluster.of_replica(4);
    settings.replaces = Some(NodeId(2));
    let error = Member::<Counter>::start(settings).await.unwrap_err();
    assert!(error.to_string().contains("the place of n2"), "{error}");

    let mut settings = cluster.settings(1);
    settings.read_replica = true;
    let error = Groups::<Counter>::open(settings).await.unwrap_err();
    assert!(error.to_string().contains("no read replicas"), "{error}");
    let host = Groups::open(cluster.settings(1)).await.unwrap();
    let member = host.create(GroupId(1), &[NodeId(1)], Counter(0)).await;
    assert_refused(member.unwrap().demote(NodeId(1)).await, "no read replicas");
    let group = cluster.admin_at(1).group(GroupId(1));
    assert_refused(group.demote(NodeId(1)).await, "no read replicas");
}

#[tokio::test]
async fn a_comparison_skips_a_silent_read_replica_but_no_voter() {
    let cluster = Cluster::of(3);
    let voters = cluster.found::<Counter>().await;
    stop(&cluster.start_replica(4).await).await;
    assert_eq!(voters[0].verify().await.unwrap(), []);
    stop(&voters[2]).await;
    let hasty = voters[0].with_timeout(ELECTION_TIMEOUT * 2);
    hasty.verify().await.unwrap_err();
}

#[tokio::test]
async fn an_initial_member_that_has_never_started_does_not_hold_back_a_read_replica() {
    let cluster = Cluster::of(3);
    let (first, _second) = tokio::join!(cluster.start_by_majority(1), cluster.start_by_majority(2));
    first.write(Command::Add(1)).await.unwrap();
    let mut settings = cluster.settings(4);
    settings.join = vec![cluster.address(1)];
    settings.read_replica = true;
    let replica = Member::<Counter>::start(settings).await.unwrap();
    replica.ready().await.unwrap();
    assert_eq!(sum(&replica).await, 1);
}
