//! Members that wait for `Admin::init`.

use std::fs;

use quorate_raft::{Admin, Groups, Init, InitMode};
use tokio::task::JoinHandle;

use super::*;

impl Cluster {
    /// The settings for production, with the members 1 to 3 as seeds.
    fn manual(&self, id: u64) -> Settings {
        let mut settings = self.settings(id);
        settings.founders.clear();
        settings.init = InitMode::Manual;
        settings.join = self.addresses[..3].to_vec();
        settings.replaces_itself = true;
        settings
    }

    fn wait(&self, id: u64, insecure_admin: bool) -> JoinHandle<Member<Counter>> {
        let mut settings = self.manual(id);
        settings.insecure_admin = insecure_admin;
        tokio::spawn(async { Member::start(settings).await.unwrap() })
    }

    fn admin_of(&self, id: u64, timeout: Duration) -> Admin {
        let mut settings = ClientSettings::new([self.address(id)]);
        settings.timeout = timeout;
        Admin::new(settings).unwrap()
    }
}

async fn started(waiting: [JoinHandle<Member<Counter>>; 3]) -> Vec<Member<Counter>> {
    let mut members = Vec::new();
    for member in waiting {
        members.push(soon("a start", member).await.unwrap());
    }
    members
}

#[tokio::test]
async fn init_creates_one_cluster_and_restores_it() {
    let cluster = Cluster::of(3);
    let admin = |id| cluster.admin_of(id, PATIENCE);
    let [one, two] = [1, 2].map(|id| cluster.wait(id, false));
    eventually("the count of the members", async || {
        let admin = cluster.admin_of(1, ELECTION_TIMEOUT);
        let why = admin.init(Init::nodes(3)).await.unwrap_err().to_string();
        why.contains("2 of 3 nodes answer").then_some(())
    })
    .await;
    let backup = cluster.directory.path().join("backup");
    let restore = Init::nodes(3).from(&backup);
    assert_refused(admin(1).init(restore.clone()).await, "insecure_admin");

    let three = cluster.wait(3, false);
    let first = admin(3);
    let second = admin(1);
    let calls = tokio::join!(first.init(Init::nodes(3)), second.init(Init::nodes(3)));
    let first = calls.0.unwrap();
    let second = calls.1.unwrap();
    assert_ne!(first.is_new, second.is_new);
    assert_eq!(first.cluster_id, second.cluster_id);
    let members = started([one, two, three]).await;
    assert_eq!(members[2].write(Command::Add(5)).await.unwrap(), 5);
    members[1].backup(&backup).await.unwrap();
    assert_refused(admin(2).init(restore.clone()).await, "not restored");

    for member in &members {
        stop(member).await;
    }
    for id in 1..=3 {
        fs::remove_dir_all(cluster.manual(id).data).unwrap();
    }
    let waiting = [1, 2, 3].map(|id| cluster.wait(id, true));
    let missing = Init::nodes(3).from("/missing");
    assert_refused(admin(1).init(missing).await, "cannot restore /missing");
    let restored = admin(1).init(restore).await.unwrap();
    assert!(restored.is_new && restored.cluster_id != first.cluster_id);
    for member in &started(waiting).await {
        assert_eq!(sum(member).await, 5);
    }
}

#[tokio::test]
async fn the_cluster_begins_with_the_value_of_the_lowest_member() {
    let cluster = Cluster::of(3);
    let waiting = [1, 2, 3].map(|id| {
        let found = Member::found(cluster.manual(id), Counter(10 * id));
        tokio::spawn(async { found.await.unwrap() })
    });
    let admin = cluster.admin_of(2, PATIENCE);
    admin.init(Init::nodes(3)).await.unwrap();
    for member in &started(waiting).await {
        assert_eq!(sum(member).await, 10);
    }
}

#[tokio::test]
async fn a_cluster_from_a_list_switches_to_init_and_replaces_a_damaged_member() {
    let cluster = Cluster::of(3);
    let mut members = cluster.found::<Counter>().await;
    members[0].write(Command::Add(5)).await.unwrap();
    for member in &members {
        member.ready().await.unwrap();
    }
    for (id, member) in (1..).zip(&mut members) {
        stop(member).await;
        if id == 3 {
            fs::write(cluster.manual(id).data.join("disk"), "rot").unwrap();
        }
        *member = soon("a start", cluster.wait(id, false)).await.unwrap();
        member.ready().await.unwrap();
        assert_eq!(sum(member).await, 5);
    }
    assert!(cluster.manual(3).data.join("damaged-1").exists());
}

#[tokio::test]
async fn init_excludes_every_other_way_to_bootstrap() {
    let cluster = Cluster::of(3);
    let changes: [(fn(&mut Settings), _); 3] = [
        (|it| it.join.clear(), "needs `join`"),
        (|it| it.restore = Some("b".into()), "excludes `restore`"),
        (
            |it| it.founders = [(it.id, it.listen.clone())].into(),
            "excludes `founders`",
        ),
    ];
    for (change, words) in changes {
        let mut settings = cluster.manual(1);
        change(&mut settings);
        let error = Member::<Counter>::start(settings).await.unwrap_err();
        assert!(error.to_string().contains(words), "{error}");
    }
    let mut settings = cluster.manual(1);
    settings.join.clear();
    let error = Groups::<Counter>::open(settings).await.unwrap_err();
    assert!(error.to_string().contains("Unset `init`"), "{error}");
}

#[tokio::test]
async fn a_member_that_is_alone_does_not_start_beside_a_cluster_at_its_seeds() {
    let cluster = Cluster::of(1);
    let own = cluster.start::<Counter>(1).await;
    own.write(Command::Add(1)).await.unwrap();
    stop(&own).await;
    let mut settings = cluster.settings(2);
    settings.founders = [(NodeId(2), cluster.address(2))].into();
    let other = Member::<Counter>::start(settings).await.unwrap();
    other.ready().await.unwrap();
    let mut listed = cluster.settings(1);
    listed.join = vec![cluster.address(2)];
    for settings in [listed, cluster.manual(1)] {
        let error = Member::<Counter>::start(settings).await.unwrap_err();
        assert!(error.to_string().contains("cluster of its own"), "{error}");
    }
}

#[tokio::test]
async fn init_refuses_an_empty_cluster_beside_a_member_with_a_first_state() {
    for has_placeholder in [false, true] {
        let cluster = Cluster::of(3);
        let found = |id, value| {
            let found = Member::found(cluster.manual(id), Counter(value));
            tokio::spawn(async { found.await.unwrap() })
        };
        let lowest = if has_placeholder {
            found(1, 0)
        } else {
            cluster.wait(1, false)
        };
        let [two, three] = [found(2, 20), cluster.wait(3, false)];
        let admin = cluster.admin_of(2, PATIENCE);
        let refused = admin.init(Init::nodes(3)).await;
        assert_refused(refused, "n2 has a first state, but the cluster would");

        // The new start finds the directory of the cancelled one.
        lowest.abort();
        lowest.await.unwrap_err();
        let waiting = [found(1, 20), two, three];
        eventually("the new start", async || {
            admin.init(Init::nodes(3)).await.ok()
        })
        .await;
        assert_eq!(sum(&started(waiting).await[2]).await, 20);
    }
}

#[tokio::test]
async fn the_lowest_initial_member_does_not_replace_a_first_state_by_a_placeholder() {
    let cluster = Cluster::of(2);
    let lowest = Member::found(cluster.settings(1), Counter(0))
        .await
        .unwrap();
    let _second = Member::found(cluster.settings(2), Counter(20)).await;
    let ended = soon("the end", lowest.run_until(std::future::pending::<()>())).await;
    let why = ended.unwrap_err().to_string();
    assert!(why.contains("n2 has a first state"), "{why}");
}
