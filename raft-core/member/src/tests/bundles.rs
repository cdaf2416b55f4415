//! A member limits the clients that it sends to the leader.

use quorate_tcp::TcpCalls;
use quorate_test_kit::eventually;
use tempfile::tempdir;
use tokio::task::JoinSet;

use super::running::founders;
use super::*;
use crate::address::cluster_number;
use crate::calls::Topic;
use crate::serve::{Ask, Reply};
use crate::writer::Route;
use crate::{Founding, Member, ReadLevel};

/// Opens sessions until each member counts `wanted`.
async fn fill_sessions(members: &[Member<Counter>], wanted: usize) {
    for member in members {
        let local = member.local();
        let open = |key: usize| {
            let local = Arc::clone(local);
            async move { local.open_session(key as u64, PATIENCE).await.is_ok() }
        };
        eventually("the sessions", async || {
            let count = local.read_once(ReadLevel::Anywhere, |it, _| it.control.sessions());
            let count = count.await.ok()?;
            JoinSet::from_iter((count..wanted).map(open))
                .join_all()
                .await;
            (count == wanted).then_some(())
        })
        .await;
    }
}

/// Sends an empty bundle to a follower that knows its leader before and after the answer.
async fn follower_names_leader(members: &[Member<Counter>], link: &Link) -> bool {
    let followed = |member: &Member<Counter>| {
        let raft = member.status().raft;
        Some((raft.term, raft.leader.filter(|id| *id != member.id())?))
    };
    eventually("the answer of a follower", async || {
        let (follower, before) = members.iter().find_map(|it| Some((it, followed(it)?)))?;
        let address = follower.address();
        let ask = Ask::Bundle(Bytes::new());
        let reply = link.ask::<_, Reply>(&address, Topic::Commands, &ask, PATIENCE);
        let Reply::Bundle(_, leader, _) = reply.await.ok()? else {
            panic!("the reply is not that of a bundle");
        };
        (followed(follower) == Some(before)).then_some(leader.is_some())
    })
    .await
}

#[tokio::test]
async fn an_empty_bundle_names_the_leader_only_up_to_300_sessions() {
    let directory = tempdir().unwrap();
    let settings = founders::<2>(&directory);
    let link = Link {
        calls: Arc::new(TcpCalls::new(cluster_number(&settings[0].cluster))),
        ..link()
    };
    let mut members = Vec::new();
    for mut settings in settings {
        settings.founding = Founding::All;
        members.push(Member::<Counter>::start(settings).await.unwrap());
    }
    fill_sessions(&members, 300).await;
    eventually("the address of the leader", async || {
        follower_names_leader(&members, &link).await.then_some(())
    })
    .await;
    fill_sessions(&members, 301).await;
    assert!(!follower_names_leader(&members, &link).await);
}
