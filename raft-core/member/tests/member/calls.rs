//! Writes, reads and changes.

use tokio::task::JoinSet;

use super::*;

#[tokio::test]
async fn every_member_and_a_client_write_and_read_before_and_after_the_leader_stops() {
    use ReadLevel::{Anywhere, Lease, Linearizable, Local};
    let cluster = Cluster::of(3);
    let mut members = cluster.found().await;
    let client = cluster.client::<Counter>();
    let mut expected = 0;
    for _ in 0..2 {
        for member in &members {
            for level in [Linearizable, Lease, Anywhere, Local] {
                expected += 2;
                assert_eq!(member.write(Command::Add(1)).await.unwrap(), expected - 1);
                // A local read sees only the writes through its own member for certain.
                let written = if level == Local {
                    member.write(Command::Add(1)).await
                } else {
                    client.write(Command::Add(1)).await
                };
                assert_eq!(written.unwrap(), expected);
                let read = member.read(level, |counter: &Counter, _| counter.0);
                assert_eq!(read.await.unwrap(), expected, "{level:?}");
                assert_eq!(client.read(Command::Get).await.unwrap(), expected);
            }
        }
        let stopped = members.remove(leader(&members).await);
        stop(&stopped).await;
        let late = stopped.write(Command::Add(1)).await;
        assert!(matches!(late, Err(Error::NotDone(_))), "{late:?}");
    }
}

#[tokio::test]
async fn open_writes_run_once_and_changes_have_no_gap_while_the_leader_stops() {
    let cluster = Cluster::of(3);
    let mut members = cluster.found::<Counter>().await;
    let old = members.remove(leader(&members).await);
    let client = cluster.client::<Counter>();
    let mut writers = JoinSet::new();
    for member in members.iter().cycle().take(10) {
        let member = member.clone();
        let client = client.clone();
        writers.spawn(async move {
            for _ in 0..10 {
                member.write(Command::Add(1)).await.unwrap();
                client.write(Command::Add(1)).await.unwrap();
            }
        });
    }
    eventually("a write", async || (sum(&old).await > 0).then_some(())).await;
    let (first, mut changes) = members[0].changes(|counter| counter.0).await.unwrap();
    stop(&old).await;
    writers.join_all().await;
    assert_eq!(sum(&members[0]).await, 200);
    for expected in first + 1..=200 {
        let change = soon("a change", changes.next()).await.unwrap();
        assert!(matches!(change.command, Command::Add(1)));
        assert_eq!(change.response, expected);
    }
    stop(&members[0]).await;
    assert!(soon("the end", changes.next()).await.is_none());
}

#[tokio::test]
async fn a_subscriber_over_the_limit_is_refused_until_another_one_leaves() {
    let cluster = Cluster::of(1);
    let member = cluster.start::<Counter>(1).await;
    let mut subscribers = Vec::new();
    for _ in 0..1_024 {
        subscribers.push(member.changes(|_| ()).await.unwrap());
    }
    let why = member.changes(|_| ()).await.unwrap_err().to_string();
    assert!(why.contains("has 1024 subscribers"), "{why}");
    subscribers.pop();
    member.changes(|_| ()).await.unwrap();
}

#[tokio::test]
async fn an_unreadable_or_too_large_command_is_refused_before_it_is_proposed() {
    struct Other;
    impl App for Other {
        type Command = String;
        type Response = ();

        fn apply(&mut self, _: String) -> Result<(), StoreError> {
            Ok(())
        }
    }

    let cluster = Cluster::of(1);
    let member = cluster.start::<Counter>(1).await;
    let client = cluster.client::<Counter>();
    let other = cluster.client::<Other>();
    let unreadable = "cannot keep the command";
    assert_refused(member.write(Command::Unreadable).await, unreadable);
    assert_refused(client.write(Command::Unreadable).await, unreadable);
    let foreign = certain(async || other.write("hello".into()).await);
    let unreadable = "cannot read the command";
    assert_refused(foreign.await, unreadable);
    assert_refused(other.read("hello".into()).await, unreadable);
    assert_refused(client.read(Command::Add(1)).await, "Use `Client::write`");

    let text = |bytes| Command::AddLength("x".repeat(bytes));
    let too_large = "the limit is 1048576";
    assert_refused(member.write(text((1 << 20) + 128)).await, too_large);
    let large = certain(async || client.write(text((1 << 20) + 128)).await);
    assert_refused(large.await, too_large);
    // With its name and its length, this command has exactly 1 MiB.
    let largest = (1 << 20) - 16;
    assert_eq!(client.write(text(largest)).await.unwrap(), largest as u64);
}

#[tokio::test]
async fn without_read_leases_a_lease_read_is_linearizable() {
    let cluster = Cluster::of(1);
    for (read_leases, expected) in [(true, ReadLevel::Lease), (false, ReadLevel::Linearizable)] {
        let mut settings = cluster.settings(1);
        settings.read_leases = read_leases;
        let member = Member::<Counter>::start(settings).await.unwrap();
        let served = async || member.read(ReadLevel::Lease, |_, at| at.level_served).await;
        let is_expected = async || (served().await.unwrap() == expected).then_some(());
        eventually("the level", is_expected).await;
        if !read_leases {
            for _ in 0..20 {
                assert_eq!(served().await.unwrap(), expected);
            }
        }
        stop(&member).await;
    }
}
