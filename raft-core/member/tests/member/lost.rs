//! Members that come back to a cluster that has changed without them.

use std::fs;
use std::future::pending;

use super::*;

#[track_caller]
fn assert_superseded<T: Debug>(result: Result<T, Error>) {
    let is_expected = matches!(&result, Err(Error::Start(why)) if why.contains("undo-recovery"));
    assert!(is_expected, "{result:?}");
}

#[tokio::test]
async fn a_lost_member_whose_id_was_reused_stays_stopped_until_the_recovery_is_undone() {
    let cluster = Cluster::of(3);
    let members = cluster.found_all().await;
    stop(&members[0]).await;
    stop(&members[1]).await;
    let recover = async || members[2].recover(&[1, 2].map(NodeId)).await.ok();
    eventually("a recovery", recover).await;
    let new = cluster.start_with(4, |settings| {
        settings.id = NodeId(1);
        settings.join = vec![cluster.address(3)];
    });
    let new = new.await;
    new.ready().await.unwrap();

    let old = cluster.start::<Counter>(1).await;
    assert_superseded(soon("the end", old.run_until(pending::<()>())).await);
    assert_eq!(new.write(Command::Add(1)).await.unwrap(), 101);
    stop(&new).await;
    stop(&members[2]).await;
    // Another port, because a refused start may close its port only later.
    let mut settings = cluster.settings(1);
    settings.advertise = Some(cluster.address(1));
    settings.listen = cluster.address(5);
    assert_superseded(Member::<Counter>::start(settings).await.map(drop));

    fs::remove_file(cluster.settings(1).data.join("superseded")).unwrap();
    let old = [cluster.start(1).await, cluster.start(2).await];
    assert_eq!(sum(&old[0]).await, 100);
}

/// Starts member 3 with the address of `seed` as its only seed.
async fn start_replacing(cluster: &Cluster, seed: u64) -> Member<Counter> {
    let started = cluster.start_with(3, |settings| {
        settings.founders.clear();
        settings.join = vec![cluster.address(seed)];
        settings.replaces_itself = true;
    });
    soon("the start", started).await
}

/// Stops member 3 after it has set its log aside, and before it can join. Returns the others.
async fn interrupt_replacement(cluster: &Cluster) -> [Member<Counter>; 2] {
    for member in &cluster.found_all().await {
        stop(member).await;
    }
    let data = cluster.settings(3).data;
    fs::write(data.join("disk"), "rubbish").unwrap();
    stop(&start_replacing(cluster, 5).await).await;
    assert!(data.join("damaged-1").exists());
    [cluster.start(1).await, cluster.start(2).await]
}

#[tokio::test]
async fn a_member_that_has_set_its_log_aside_asks_the_members_in_it_after_a_restart() {
    let cluster = Cluster::of(3);
    let _others = interrupt_replacement(&cluster).await;
    assert_eq!(sum(&start_replacing(&cluster, 5).await).await, 100);
}

#[tokio::test]
async fn a_member_that_cannot_read_the_log_that_it_has_set_aside_asks_its_seeds() {
    let cluster = Cluster::of(3);
    let _others = interrupt_replacement(&cluster).await;
    // A directory in place of the lock file makes the log unreadable.
    fs::create_dir(cluster.settings(3).data.join("damaged-1/lock")).unwrap();
    assert_eq!(sum(&start_replacing(&cluster, 1).await).await, 100);
}

#[tokio::test]
async fn a_damaged_member_with_outdated_seeds_asks_the_members_in_its_log() {
    let cluster = Cluster::of(3);
    let members = cluster.found_all().await;
    stop(&members[2]).await;
    fs::write(cluster.settings(3).data.join("disk"), "rubbish").unwrap();
    let replaced = cluster.start_with(3, |settings| {
        settings.founders.clear();
        settings.init = quorate_raft::InitMode::Manual;
        settings.join = vec![cluster.address(5)];
        settings.replaces_itself = true;
    });
    assert_eq!(sum(&soon("the start", replaced).await).await, 100);
}

#[tokio::test]
async fn a_damaged_member_joins_another_cluster_through_a_seed_but_never_through_its_log() {
    let mut cluster = Cluster::of(3);
    for member in &cluster.found_all().await {
        stop(member).await;
    }
    fs::write(cluster.settings(3).data.join("disk"), "rubbish").unwrap();
    for id in [1, 2] {
        fs::remove_dir_all(cluster.settings(id).data).unwrap();
    }
    cluster.founders = 2;
    let strangers = cluster.found::<Counter>().await;
    assert_eq!(sum(&strangers[0]).await, 0);

    let damaged = cluster.start_with(3, |settings| {
        settings.join = vec![cluster.address(5)];
        settings.replaces_itself = true;
        settings.timeout = ELECTION_TIMEOUT;
    });
    let damaged = soon("the start", damaged).await;
    eventually("the reason for not joining", async || {
        let members = strangers[0].status().raft.membership;
        assert_eq!(members.members().len(), 2);
        let why = damaged.ready().await.unwrap_err().to_string();
        why.contains("is from the damaged log").then_some(())
    })
    .await;
    stop(&damaged).await;

    // As after a restore, which gives the cluster a new id.
    assert_eq!(sum(&start_replacing(&cluster, 1).await).await, 0);
}
