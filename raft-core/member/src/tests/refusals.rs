//! What a process of a release before 0.1.4 meets, and what meets it.

use quorate_tcp::{Origin, TcpCalls};
use quorate_test_kit::eventually;
use tempfile::tempdir;

use super::running::founders;
use super::*;
use crate::address::cluster_number;
use crate::calls::Topic;
use crate::discovery::reached_version;
use crate::recovery::{self, Answer, Listed, Sighting};
use crate::serve::{Ask, Reply};
use crate::start::machine::Phase;
use crate::start::peers::Peers;
use crate::{Error, GroupId, Groups, Member, NodeId, ReadLevel};

const UNREADABLE: &[u8] = b"\x02cannot read the request (unknown variant)";

fn assert_advice(error: impl ToString) {
    let text = error.to_string();
    assert!(text.contains("to 0.1.4 first, or stop all nodes"), "{text}");
}

fn link_to(answer: &'static [u8]) -> Link {
    Link {
        calls: Arc::new(Canned(answer.into())),
        ..link()
    }
}

#[tokio::test]
async fn no_command_without_a_pin_runs() {
    let directory = tempdir().unwrap();
    let [settings] = founders(&directory);
    let member = Member::<Counter>::start(settings.clone()).await.unwrap();
    member.ready().await.unwrap();
    let link = Link {
        calls: Arc::new(TcpCalls::new(cluster_number(&settings.cluster))),
        ..link()
    };
    let ask = async |ask| {
        link.ask(&settings.listen, Topic::Commands, &ask, PATIENCE)
            .await
    };
    let key = 7;
    let id = eventually("a session", async || {
        match ask(Ask::Pinned(None, Box::new(Ask::Open { key }))).await {
            Ok(Reply::Pinned(_, Effect::Number(id))) => Some(id),
            _ => None,
        }
    });
    let Entry::Write(ticket, command) = write(Session { id: id.await, key }, 1, plain()) else {
        unreachable!();
    };
    let since = 1;
    let command = command.bytes;
    let read = Ask::Read {
        since,
        command: command.clone(),
    };
    for request in [Ask::Open { key }, read] {
        let Err(CallError::Refused(why)) = ask(request).await else {
            panic!("it was not refused");
        };
        assert!(why.contains("before 0.1.4; upgrade it"), "{why}");
    }
    // A refusal would deny that an earlier attempt has run.
    let Err(CallError::NotSent(why)) = ask(Ask::Write {
        ticket,
        since,
        command,
    })
    .await
    else {
        panic!("it was not passed over");
    };
    assert!(why.contains("before 0.1.4; upgrade it"), "{why}");
    let sum = member.read(ReadLevel::Linearizable, |counter, _| counter.sum);
    assert_eq!(sum.await.unwrap(), 0);
    // Every client pings like this during a query.
    assert!(matches!(ask(Ask::Ping).await, Ok(Reply::Pong)));
}

#[tokio::test]
async fn a_client_sends_nothing_without_a_pin_to_an_older_member() {
    let client = crate::client::client::<Counter>(vec!["n1:1".to_owned()], link_to(UNREADABLE));
    for refused in [client.read(5).await, client.write(5).await] {
        assert!(matches!(refused, Err(Error::Refused(_))), "{refused:?}");
        assert_advice(refused.unwrap_err());
    }
}

#[tokio::test]
async fn an_older_cluster_is_not_joined() {
    let addresses = ["n1:1".to_owned()];
    let card = b"\0\x81\xa4Card\x84\xa2id\x01\xa8clusters\x90\xa8is_empty\xc2\xa7version\x03";
    for answer in [card, UNREADABLE] {
        let refused = reached_version(&link_to(answer), &addresses).await;
        assert!(matches!(refused, Err(Error::Refused(_))), "{refused:?}");
        assert_advice(refused.unwrap_err());
    }
    let in_0_1_4 = b"\0\x81\xa4Card\x85\xa2id\x01\xa8clusters\x90\xa8is_empty\xc2\xa7version\x03\
        \xaareads_ties\xc3";
    assert_eq!(
        reached_version(&link_to(in_0_1_4), &addresses)
            .await
            .unwrap(),
        3
    );
}

#[tokio::test]
async fn no_recovery_takes_an_older_member_for_lost() {
    let listed = Listed {
        id: NodeId(2),
        address: Some("n2:1".to_owned()),
        is_voter: true,
        is_read_replica: false,
    };
    let own = Answer {
        id: NodeId(1),
        cluster_id: None,
        leader: None,
        last: Default::default(),
        members: vec![listed],
        is_marked: false,
        details: None,
    };
    let survey = recovery::survey(&link_to(UNREADABLE), own, vec!["n2:1".to_owned()]).await;
    assert!(
        matches!(survey.found[..], [(_, Sighting::Unreadable(NodeId(2)))]),
        "{survey:?}"
    );
}

#[tokio::test]
async fn no_group_is_created_on_an_older_host() {
    let directory = tempdir().unwrap();
    let [first, second] = founders(&directory);
    let mut options = quorate_tcp::TcpOptions::new(
        second.id,
        cluster_number(&second.cluster),
        second.listen.parse().unwrap(),
        Default::default(),
    );
    options.incarnation = quorate_clocks::Incarnation(1);
    let port = quorate_tcp::TcpTransport::<quorate_raft_node::Message>::bind(options)
        .await
        .unwrap();
    // It reserves the id, and refuses what names no group.
    tokio::spawn(port.calls().serve(|_: Origin, request: Bytes| async move {
        Bytes::from_static(if request[2] == 0 {
            b"\x02this is a host of groups"
        } else {
            b"\0\xc0"
        })
    }));
    let host = Groups::<Counter>::open(first).await.unwrap();
    let hosts = [NodeId(1), NodeId(2)];
    let refused = host.create(GroupId(7), &hosts, Counter::default()).await;
    assert!(matches!(refused, Err(Error::Refused(_))), "{refused:?}");
    assert_advice(refused.unwrap_err());
}

#[tokio::test]
async fn no_cluster_is_bootstrapped_beside_an_older_process() {
    let card = link_to(UNREADABLE).card("n1:1").await.unwrap();
    assert!(matches!(card.phase, Phase::Member(cluster) if !cluster.takes_writes));

    let link = link_to(UNREADABLE);
    let addresses = ["n1:1".to_owned()];
    let init = crate::Init::nodes(1);
    let refused = crate::init::initialize(&link.env, &link, &addresses, &init, PATIENCE).await;
    assert!(matches!(refused, Err(Error::Refused(_))), "{refused:?}");
    assert_advice(refused.unwrap_err());
}
