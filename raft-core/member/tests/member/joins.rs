//! Members that join, and members that replace others.

use super::*;

pub(super) async fn join(
    cluster: &Cluster,
    id: u64,
    through: u64,
    replaces: Option<u64>,
) -> Member<Counter> {
    let mut settings = cluster.settings(id);
    settings.join = vec![cluster.address(through)];
    settings.replaces = replaces.map(NodeId);
    Member::start(settings).await.unwrap()
}

pub(super) async fn await_voters(member: &Member<Counter>, voters: &[u64]) {
    let mut voters = Vec::from_iter(voters.iter().copied().map(NodeId));
    voters.sort();
    until("the voters", || {
        let members = member.status().raft.membership;
        members.voters().members() == voters && members.members() == voters
    })
    .await;
}

#[tokio::test]
async fn a_member_joins_through_a_follower_and_another_one_replaces_a_founder() {
    let cluster = Cluster::of(3);
    let mut founders = cluster.found::<Counter>().await;
    founders[0].write(Command::Add(5)).await.unwrap();
    let lost = founders.remove(leader(&founders).await);
    let [a, b] = [0, 1].map(|at| founders[at].id().0);
    let fourth = join(&cluster, 4, a, None).await;
    assert_eq!(fourth.write(Command::Add(1)).await.unwrap(), 6);
    await_voters(&fourth, &[1, 2, 3, 4]).await;

    stop(&lost).await;
    let fifth = join(&cluster, 5, b, Some(lost.id().0)).await;
    assert_eq!(fifth.write(Command::Add(1)).await.unwrap(), 7);
    await_voters(&fifth, &[a, b, 4, 5]).await;

    // With data, the member needs no answer from the address in `join`.
    stop(&fourth).await;
    assert_eq!(sum(&join(&cluster, 4, lost.id().0, None).await).await, 7);
}

#[tokio::test]
async fn a_client_learns_the_addresses_of_new_members() {
    // On a busy machine, the question for the addresses can time out. Then the round is repeated.
    let written = eventually("a write through the new member", async || {
        let cluster = Cluster::of(1);
        let first = cluster.start_first::<Counter>().await;
        let second = join(&cluster, 2, 1, None).await;
        await_voters(&first, &[1, 2]).await;
        let mut settings = cluster.client_settings();
        settings.timeout = PATIENCE / 10;
        let client = Client::<Counter>::new(settings).unwrap();
        client.write(Command::Add(1)).await.ok()?;
        second.change(None, Some(first.id())).await.unwrap();
        stop(&first).await;
        client.write(Command::Add(1)).await.ok()
    });
    assert_eq!(written.await, 2);
}
