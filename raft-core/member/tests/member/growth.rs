//! No default start creates a second cluster beside the data of another member.

use std::future::pending;

use super::joins::{await_voters, join};
use super::slips::fails_with;
use super::*;

const SHORT: Duration = Duration::from_millis(1_500);

#[tokio::test]
async fn two_empty_initial_members_name_the_third_and_wait_for_it() {
    let cluster = Cluster::of(3);
    let first = cluster.start_with(1, |it| it.timeout = SHORT).await;
    let second = cluster.start(2).await;
    fails_with("waits for n3.", async || first.ready().await).await;
    let _third = cluster.start::<Counter>(3).await;
    assert_eq!(sum(&second).await, 0);
}

#[tokio::test]
async fn a_member_without_seeds_takes_no_second_one() {
    let cluster = Cluster::of(1);
    let first = cluster.found_all().await.remove(0);
    let advice = "n1 has no seeds. If n1 lost its data";
    for is_read_replica in [false, true] {
        let second = cluster.start_with(2, |it| {
            it.join = vec![cluster.address(1)];
            it.read_replica = is_read_replica;
        });
        let second = second.await;
        let end = soon("a refusal", second.run_until(pending::<()>())).await;
        let is_told = matches!(&end, Err(Error::Start(why)) if why.contains(advice));
        assert!(is_told, "{end:?}");
    }
    let address = cluster.address(3);
    assert_refused(
        first.change(Some((NodeId(3), &address)), None).await,
        advice,
    );
    await_voters(&first, &[1]).await;
}

/// The steps are those in the docs of `Settings::founders`.
#[tokio::test]
async fn one_member_grows_to_three_and_never_bootstraps_again() {
    let cluster = Cluster::of(1);
    stop(&cluster.found_all().await[0]).await;
    let start = |id| {
        cluster.start_with(id, |it| {
            it.founders.clear();
            it.join = cluster.addresses[..3].to_vec();
            it.replaces_itself = true;
        })
    };
    let members = [start(1).await, start(2).await, start(3).await];
    for member in &members {
        await_voters(member, &[1, 2, 3]).await;
    }
    for member in &members {
        stop(member).await;
    }
    let refused = Member::<Counter>::start(cluster.settings(1)).await;
    let why = refused.unwrap_err().to_string();
    assert!(why.contains("n2, n3") && why.contains("`join`"), "{why}");

    cluster.wipe(&members[0]).await;
    let empty = start(1).await;
    let impatient = empty.with_timeout(SHORT);
    fails_with("has not joined", async || impatient.ready().await).await;
    assert_eq!(empty.status().raft.cluster, None);
    let _others = [
        join(&cluster, 2, 3, None).await,
        join(&cluster, 3, 2, None).await,
    ];
    assert_eq!(sum(&empty).await, 100);
}
