//! Waiting for a change of the status, for the end of a member, and for the directory of an earlier
//! start.

use std::sync::{Mutex, mpsc};

use quorate_raft::{Groups, NodeStatus};
use tokio::sync::mpsc::unbounded_channel;

use super::*;

#[tokio::test]
async fn a_follower_awaits_a_new_leader_new_members_and_its_end() {
    let cluster = Cluster::of(3);
    let members = cluster.found::<Counter>().await;
    for member in &members {
        member.ready().await.unwrap();
    }
    let old = leader(&members).await;
    let follower = &members[(old + 1) % 3];
    let old = &members[old];

    let is_new = |status: &NodeStatus| status.raft.leader.is_some_and(|id| id != old.id());
    let (seen, ()) = tokio::join!(soon("a leader", follower.wait_for(is_new)), stop(old));
    assert!(is_new(&seen.unwrap()));

    let is_smaller = |status: &NodeStatus| !status.raft.membership.contains(old.id());
    let seen = soon("a removal", follower.wait_for(is_smaller));
    let (seen, removed) = tokio::join!(seen, follower.change(None, Some(old.id())));
    removed.unwrap();
    assert_eq!(seen.unwrap().raft.membership.members().len(), 2);

    let never = || soon("the end", follower.wait_for(|_| false));
    let (during, ()) = tokio::join!(never(), stop(follower));
    for ended in [during, never().await] {
        assert!(matches!(ended, Err(Error::NotDone(_))), "{ended:?}");
    }
}

#[tokio::test]
async fn calls_time_out_while_a_member_that_stops_waits_for_its_state() {
    let cluster = Cluster::of(1);
    let mut settings = cluster.settings(1);
    settings.timeout = Duration::from_millis(200);
    let member = Member::<Counter>::start(settings).await.unwrap();
    let patient = member.with_timeout(PATIENCE);
    patient.write(Command::Get).await.unwrap();

    let (release, released) = mpsc::channel::<()>();
    let released = Mutex::new(released);
    let (entered, mut is_inside) = unbounded_channel();
    let hang = patient.read(ReadLevel::Local, move |_, _| {
        let _ = entered.send(());
        let _ = released.lock().unwrap().recv();
    });
    let calls = async {
        soon("the read", is_inside.recv()).await.unwrap();
        let refusals = async {
            let refusal = async || soon("a verdict", member.verdict()).await.err();
            let refusal = eventually("the stop", refusal).await;
            let read = member.read(ReadLevel::Local, |_, _| ());
            let backup = member.backup(cluster.directory.path().join("backup"));
            let errors = [
                Some(refusal),
                soon("a write", member.write(Command::Get)).await.err(),
                soon("a read", read).await.err(),
                soon("a backup", backup).await.err(),
                soon("a recovery", member.recover(&[])).await.err(),
            ];
            for (call, error) in errors.iter().enumerate() {
                let is_told =
                    matches!(error, Some(Error::NotDone(why)) if why.contains("stopping"));
                assert!(is_told, "call {call}: {error:?}");
            }
            drop(release);
        };
        tokio::join!(stop(&member), refusals);
    };
    let _ = tokio::join!(hang, calls);
}

#[tokio::test]
async fn a_start_right_after_a_drop_waits_for_the_directory() {
    let cluster = Cluster::of(1);
    for expected in 1..=3 {
        // Another port, so that the wait for the port cannot help.
        let mut settings = cluster.settings(1);
        settings.listen = free_address().to_string();
        let member = Member::<Counter>::start(settings).await.unwrap();
        assert_eq!(member.write(Command::Add(1)).await.unwrap(), expected);
    }
    let cluster = Cluster::of(1);
    for _ in 0..3 {
        let mut settings = cluster.settings(1);
        settings.listen = free_address().to_string();
        Groups::<Counter>::open(settings).await.unwrap();
    }
}
