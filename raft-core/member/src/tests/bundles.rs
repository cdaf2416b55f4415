//! A member limits the open writes of its clients, and the clients that it sends to the leader.

use std::task::Poll;

use quorate_tcp::TcpCalls;
use quorate_test_kit::eventually;
use tempfile::tempdir;
use tokio::task::JoinSet;

use super::running::founders;
use super::*;
use crate::address::cluster_number;
use crate::calls::Topic;
use crate::packed::pack_writes;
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

/// Asks a follower that knows its leader before and after the answer.
async fn follower_names_leader(members: &[Member<Counter>], link: &Link) -> bool {
    let followed = |member: &Member<Counter>| {
        let raft = member.status().raft;
        Some((raft.term, raft.leader.filter(|id| *id != member.id())?))
    };
    eventually("the answer of a follower", async || {
        let (follower, before) = members.iter().find_map(|it| Some((it, followed(it)?)))?;
        let address = follower.address();
        let reply = link.ask::<_, Reply>(&address, Topic::Commands, &Ask::Leader, PATIENCE);
        let Reply::Leader(leader) = reply.await.ok()? else {
            panic!("the reply is of another kind");
        };
        (followed(follower) == Some(before)).then_some(leader.is_some())
    })
    .await
}

#[tokio::test]
async fn a_follower_names_the_leader_only_up_to_300_sessions() {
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

#[tokio::test]
async fn a_member_refuses_a_bundle_above_16_384_open_writes_of_clients() {
    let directory = tempdir().unwrap();
    let [settings] = founders::<1>(&directory);
    let member = Member::<Counter>::start(settings).await.unwrap();
    member.write(5).await.unwrap();
    let answer = crate::member::answerer(&member);
    let ticket = Ticket {
        session: Session { id: 0, key: 0 },
        sequence: 0,
        first_open: 0,
    };
    let send = |count| {
        let ask = Ask::Bundle(pack_writes(&vec![(ticket, plain()); count]));
        let request = crate::codec::write_own(vec![1, Topic::Commands as u8, 0], &ask);
        answer(quorate_tcp::Origin::Client, request.into())
    };
    // A read blocks the state machine, so that the writes stay open.
    let (blocked, is_blocked) = tokio::sync::oneshot::channel();
    let (release, released) = std::sync::mpsc::channel::<()>();
    let local = Arc::clone(member.local());
    let block = move |_: &_, _| (blocked.send(()), released.recv());
    tokio::spawn(async move { drop(local.read_once(ReadLevel::Local, block).await) });
    is_blocked.await.unwrap();
    let mut open = Vec::from_iter((0..16).map(|_| send(1_024)));
    for call in &mut open {
        let polled = std::future::poll_fn(|cx| Poll::Ready(call.as_mut().poll(cx))).await;
        assert!(polled.is_pending());
    }
    let refusal = String::from_utf8_lossy(&send(1).await).into_owned();
    assert!(refusal.contains("16384 open writes"), "{refusal}");
    drop(release);
    for call in open {
        assert_eq!(call.await[0], 0);
    }
    assert_eq!(send(1).await[0], 0);
}
