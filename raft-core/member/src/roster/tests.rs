//! Rosters around plain nodes, over TCP.

use std::collections::BTreeMap;
use std::fs;
use std::future::pending;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use quorate_clocks::Incarnation;
use quorate_raft_node::env::System;
use quorate_raft_node::{Config, Index, Message, NodeOptions, RestoreError, StateMachine};
use quorate_tcp::{CallError, TcpCalls, TcpOptions, TcpTransport, TlsOptions};
use quorate_test_kit::{PATIENCE, eventually, free_address, soon, until};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

use super::*;
use crate::calls::{Boxed, Calls, Topic, answer, reply};
use crate::lock;
use crate::serve::{self, Ask};

const CLUSTER: u128 = 7;

struct Nothing;

impl StateMachine for Nothing {
    type Response = ();

    fn apply(&mut self, _: Index, _: &Bytes) {}

    fn snapshot(&self) -> Bytes {
        Bytes::new()
    }

    fn restore(&mut self, _: &Bytes) -> Result<(), RestoreError> {
        Ok(())
    }
}

/// The settings of one member.
#[derive(Clone)]
struct Seat {
    id: NodeId,
    address: SocketAddr,
    data: Arc<tempfile::TempDir>,
    founders: BTreeMap<NodeId, String>,
    join: Vec<String>,
    replaces: Option<NodeId>,
    tls: Option<TlsOptions>,
    /// Whether it answers a ping like a release before 0.1.4.
    is_old: bool,
}

impl Seat {
    fn new(id: u64) -> Self {
        Self {
            id: NodeId(id),
            address: free_address(),
            data: Arc::new(tempfile::tempdir().unwrap()),
            founders: BTreeMap::new(),
            join: Vec::new(),
            replaces: None,
            tls: None,
            is_old: false,
        }
    }

    fn joining(id: u64, through: &Self, replaces: Option<u64>) -> Self {
        Self {
            join: vec![through.address.to_string()],
            replaces: replaces.map(NodeId),
            ..Self::new(id)
        }
    }

    /// Starts the member. Only a founder takes part before its join.
    async fn open(&self) -> (Arc<Roster>, Gate) {
        let env = System::current().unwrap();
        let mut tcp = TcpOptions::new(self.id, CLUSTER, self.address, self.founders.clone());
        tcp.incarnation = Incarnation(env.wall().as_nanos());
        tcp.tls.clone_from(&self.tls);
        let transport = TcpTransport::<Message>::bind(tcp).await.unwrap();
        let calls = transport.calls();
        let mut options = NodeOptions::new(if self.founders.is_empty() {
            Config::joining(self.id)
        } else {
            Config::new(self.id, self.founders.keys().copied())
        });
        options.raft.election_timeout = Duration::from_millis(300);
        options.raft.heartbeat_interval = Duration::from_millis(50);
        options.address = self.address.to_string();
        let gate = Gate::new(!self.founders.is_empty());
        let node = Node::open(self.data.path(), options, gate.around(transport), Nothing).unwrap();
        let link = Link {
            env,
            calls: Arc::new(calls.clone()),
            group: None,
            timeout: PATIENCE,
        };
        let roster = Arc::new(Roster::new(&node, link, self.join.clone()));
        let served = roster.clone();
        let is_old = self.is_old;
        tokio::spawn(calls.serve(move |origin, bytes| {
            let roster = served.clone();
            answer(origin, bytes, move |request| async move {
                match request.topic {
                    Topic::Commands => match request.body()? {
                        Ask::Card => Err(CallError::NotSent("it has no state".to_owned())),
                        _ if is_old => reply(&serve::Reply::Pong),
                        _ => reply(&serve::Reply::Applying(roster.id(), Index::ZERO)),
                    },
                    _ => roster.answer(&request).await,
                }
            })
        }));
        (roster, gate)
    }

    fn applicant<'a>(&'a self, address: &'a str) -> Applicant<'a> {
        Applicant {
            address,
            data: self.data.path(),
            version: 1,
            replaces: self.replaces,
            is_read_replica: false,
        }
    }

    /// Returns when the member votes or has ended.
    async fn start(&self) -> Arc<Roster> {
        let (roster, gate) = self.open().await;
        if self.founders.is_empty() {
            let address = self.address.to_string();
            let joined = roster.join(
                self.applicant(&address),
                &gate,
                quorate_clocks::Instant::MAX,
            );
            soon("the join", joined).await;
        }
        roster
    }
}

/// Founds a cluster, and waits until all members know each other's disks.
async fn found<const N: usize>(change: impl Fn(&mut Seat)) -> ([Seat; N], Vec<Arc<Roster>>) {
    let mut seats: [Seat; N] = std::array::from_fn(|at| Seat::new(at as u64 + 1));
    let founders = seats.iter().map(|seat| (seat.id, seat.address.to_string()));
    let founders = BTreeMap::from_iter(founders);
    let mut members = Vec::new();
    for seat in &mut seats {
        seat.founders = founders.clone();
        change(seat);
        members.push(seat.start().await);
    }
    for member in &members {
        until("all seats", || {
            let raft = member.status().raft;
            let contacts = raft.membership.contacts().iter();
            let known = contacts.filter(|(_, it)| it.disk.is_some() && !it.address.is_empty());
            known.count() == N && raft.membership_index <= raft.commit
        })
        .await;
    }
    (seats, members)
}

/// The committed members.
async fn members_of(roster: &Roster) -> String {
    roster.ready().await.unwrap();
    let node = roster.node.fresh_status().await.unwrap();
    node.raft.membership.to_string()
}

async fn end_of(roster: &Roster) -> String {
    let ended = soon("the end", roster.run_until(pending::<()>())).await;
    ended.unwrap_err().to_string()
}

#[tokio::test]
async fn a_member_joins_through_a_follower_leaves_and_stays_removed() {
    let (seats, members) = found::<3>(|_| {}).await;
    let follows = |at: &usize| members[*at].status().raft.leader != Some(seats[*at].id);
    let seat = Seat::joining(4, &seats[(0..3).find(follows).unwrap()], None);
    let fourth = seat.start().await;
    assert_eq!(members_of(&fourth).await, "voters n1 n2 n3 n4");

    // It misses its removal, and restarts with the settings that once added it.
    fourth.shutdown().await.unwrap();
    for _ in 0..2 {
        members[0].change(None, Some(NodeId(4))).await.unwrap();
    }
    let removed = Error::Removed.to_string();
    assert_eq!(end_of(&*seat.start().await).await, removed);
    assert_eq!(members_of(&members[0]).await, "voters n1 n2 n3");

    let leads = |at: &usize| members[*at].status().raft.leader == Some(seats[*at].id);
    let at = eventually("a leader", async || (0..3).find(leads)).await;
    members[at].change(None, Some(seats[at].id)).await.unwrap();
    assert_eq!(end_of(&members[at]).await, removed);
    members[at].change(None, Some(seats[at].id)).await.unwrap();
}

#[tokio::test]
async fn an_announcement_learns_its_listing_and_displaces_no_member_that_answers() {
    let (seats, members) = found::<3>(|_| {}).await;
    let disk = members[2].status().disk.unwrap().0.0;
    let elsewhere = free_address().to_string();
    let announce = async |id, disk| {
        let change = MemberChange::Announce {
            id: NodeId(id),
            address: elsewhere.clone(),
            disk,
        };
        let deadline = members[0].link.env.now().saturating_add(PATIENCE);
        members[0].retry(&change, deadline).await
    };
    let recorded = async || {
        let raft = members[0].current(PATIENCE).await?;
        Some(raft.membership.contact(NodeId(3))?.address.clone())
    };
    assert!(matches!(announce(4, disk).await, Err(Error::Removed)));
    assert!(matches!(announce(3, !disk).await, Err(Error::Removed)));
    announce(3, disk).await.unwrap();
    let original = seats[2].address.to_string();
    assert_eq!(eventually("the members", recorded).await, original);

    members[2].shutdown().await.unwrap();
    eventually("the new address", async || {
        announce(3, disk).await.ok()?;
        recorded().await.filter(|it| *it == elsewhere)
    })
    .await;
}

#[tokio::test]
async fn a_replacement_stays_a_learner_until_it_takes_the_place_and_does_so_once() {
    let (seats, members) = found::<3>(|_| {}).await;
    members[2].shutdown().await.unwrap();

    // The first start ends when the member is added, and the second when it has caught up.
    let seat = Seat::joining(4, &seats[0], Some(3));
    let (first, _) = seat.open().await;
    let add = MemberChange::Add {
        id: seat.id,
        address: seat.address.to_string(),
        disk: first.status().disk.map(|(disk, _)| disk.0),
        replaces: seat.replaces,
    };
    let deadline = first.link.env.now().saturating_add(PATIENCE);
    first.retry(&add, deadline).await.unwrap();
    first.shutdown().await.unwrap();
    let (second, gate) = seat.open().await;
    gate.open();
    assert_eq!(members_of(&second).await, "voters n1 n2 n3, learners n4");
    second.shutdown().await.unwrap();

    let fourth = seat.start().await;
    assert_eq!(members_of(&fourth).await, "voters n1 n2 n4");

    let _third = Seat::joining(3, &seats[0], None).start().await;
    fourth.shutdown().await.unwrap();
    assert_eq!(members_of(&*seat.start().await).await, "voters n1 n2 n3 n4");
}

#[tokio::test]
async fn a_lost_disk_is_replaced_only_on_request_and_only_if_it_is_silent() {
    let (seats, members) = found::<3>(|_| {}).await;
    let twin = Seat::joining(3, &seats[0], Some(3)).start().await;
    assert!(end_of(&twin).await.contains("node 3 still answers"));
    assert_eq!(members_of(&members[2]).await, "voters n1 n2 n3");

    members[2].shutdown().await.unwrap();
    let mut seat = Seat::joining(3, &seats[0], None);
    seat.address = seats[2].address;
    let refused = seat.start().await;
    assert!(end_of(&refused).await.contains("set `replaces` to 3"));
    assert!(matches!(refused.ready().await, Err(Error::Start(_))));

    seat.replaces = Some(NodeId(3));
    for _ in 0..2 {
        let third = seat.start().await;
        assert_eq!(members_of(&third).await, "voters n1 n2 n3");
        assert!(third.status().raft.is_admitted);
        third.run_until(async { 1 }).await.unwrap();
    }
}

#[tokio::test]
async fn a_voter_that_is_replacing_itself_takes_the_place_of_no_other_voter() {
    let (seats, members) = found::<3>(|_| {}).await;
    members[2].shutdown().await.unwrap();
    // The replacement is a learner, and has not asked for its vote yet.
    let seat = Seat::joining(3, &seats[0], Some(3));
    let address = seat.address.to_string();
    let (third, gate) = seat.open().await;
    let add = MemberChange::Add {
        id: seat.id,
        address: address.clone(),
        disk: third.status().disk.map(|(disk, _)| disk.0),
        replaces: seat.replaces,
    };
    let deadline = third.link.env.now().saturating_add(PATIENCE);
    third.retry(&add, deadline).await.unwrap();
    gate.open();
    assert_eq!(members_of(&third).await, "voters n1 n2, learners n3");

    let hasty = members[0].with_timeout(10 * PAUSE);
    let replaced = hasty.change(Some((seat.id, &address)), Some(NodeId(2)));
    assert!(replaced.await.is_err());
    assert_eq!(members_of(&third).await, "voters n1 n2, learners n3");
}

#[tokio::test]
async fn a_change_replaces_the_only_voter_and_refuses_mistakes() {
    let (seats, members) = found::<1>(|_| {}).await;
    let typo = Seat::joining(2, &seats[0], Some(9)).start().await;
    assert!(end_of(&typo).await.contains("node 9 is not a member"));
    for (add, remove, why) in [
        (None, Some(1), "the only voter"),
        (Some((2, "nowhere")), None, "is not HOST:PORT"),
        (Some((1, "127.0.0.1:1")), None, "a member already"),
        (Some((1, "127.0.0.1:1")), Some(1), "cannot replace itself"),
    ] {
        let add = add.map(|(id, address)| (NodeId(id), address));
        let refused = members[0].change(add, remove.map(NodeId)).await;
        assert!(
            matches!(&refused, Err(Error::Refused(text)) if text.contains(why)),
            "{refused:?}"
        );
    }
    assert_eq!(members_of(&members[0]).await, "voters n1");

    let seat = Seat::new(2);
    let (second, gate) = seat.open().await;
    gate.open();
    let address = seat.address.to_string();
    for member in [&members[0], &second] {
        member
            .change(Some((seat.id, &address)), Some(NodeId(1)))
            .await
            .unwrap();
    }
    assert_eq!(members_of(&second).await, "voters n2");
}

#[tokio::test]
async fn a_join_waits_for_a_recovery() {
    let (seats, members) = found::<3>(|_| {}).await;
    let lost = [NodeId(2), NodeId(3)];
    assert!(matches!(
        members[0].recover(&lost).await,
        Err(Error::Refused(_))
    ));
    for member in &members[1..] {
        member.shutdown().await.unwrap();
    }
    let seat = Seat::joining(4, &seats[0], None);
    let recovery = eventually("a recovery", async || members[0].recover(&lost).await.ok());
    let (fourth, ()) = tokio::join!(seat.start(), recovery);
    assert_eq!(members_of(&fourth).await, "voters n1 n4");
}

#[tokio::test]
async fn the_certificate_of_a_client_changes_no_members() {
    let directory = tempfile::tempdir().unwrap();
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let certify = |name: &str| {
        let params = CertificateParams::new([format!("{name}.test")]).unwrap();
        let key = KeyPair::generate().unwrap();
        let file = |kind: &str, text: String| -> PathBuf {
            let path = directory.path().join(format!("{name}.{kind}"));
            fs::write(&path, text).unwrap();
            path
        };
        TlsOptions {
            domain: "test".to_owned(),
            certificate: file("pem", params.signed_by(&key, &authority).unwrap().pem()),
            key: file("key", key.serialize_pem()),
            authorities: file("ca", authority.pem()),
        }
    };
    let (seats, members) = found::<1>(|seat| seat.tls = Some(certify("node-1"))).await;
    let mut seat = Seat::joining(2, &seats[0], None);
    seat.tls = Some(certify("node-2"));
    let second = seat.start().await;

    let client = Link {
        calls: Arc::new(TcpCalls::with_tls(CLUSTER, certify("client")).unwrap()),
        ..second.link.clone()
    };
    let content = requests::Content::Change {
        change: MemberChange::Remove(NodeId(2)),
        wait_ms: 1_000,
    };
    let envelope = requests::Envelope {
        cluster: None,
        content,
    };
    let topic = Topic::Members;
    let answer = client
        .ask::<_, requests::Reply>(&seat.join[0], topic, &envelope, PATIENCE)
        .await;
    let why = answer.err().unwrap().to_string();
    assert!(why.contains("need the certificate of a node"), "{why}");
    assert_eq!(members_of(&members[0]).await, "voters n1 n2");
}

/// Members of different versions exchange them during an upgrade.
#[test]
fn requests_to_change_the_members_and_their_refusals_have_these_bytes() {
    let bytes_of = |content| {
        let cluster = None;
        crate::codec::write_own(Vec::new(), &requests::Envelope { cluster, content })
    };
    let change = || MemberChange::Remove(NodeId(2));
    let wait_ms = 5;
    assert_eq!(
        bytes_of(requests::Content::PlainChange {
            change: change(),
            wait_ms
        }),
        b"\x82\xa7cluster\xc0\xa7content\x81\xa4Wish\x82\xa4wish\x81\xa6Remove\x02\xa7wait_ms\x05"
    );
    assert_eq!(
        bytes_of(requests::Content::Change {
            change: change(),
            wait_ms
        }),
        b"\x82\xa7cluster\xc0\xa7content\x81\xa6Change\x82\xa6change\x81\xa6Remove\x02\
          \xa7wait_ms\x05"
    );
    let denial = |cause| reply(&requests::Reply::Denied(cause, "no".to_owned())).unwrap();
    assert_eq!(
        denial(Cause::StillAnswers),
        b"\0\x81\xa6Denied\x92\xacStillAnswers\xa2no"[..]
    );
    assert_eq!(
        denial(Cause::WasRemoved),
        b"\0\x81\xa6Denied\x92\xaaWasRemoved\xa2no"[..]
    );
}

/// The refusals of a leader of 0.1.4.
const STILL_ANSWERS_IN_0_1_4: &[u8] = b"\0\x81\xa7Refused\xd9\x56node 2 still answers on its old \
    disk. Stop it before you replace it, or use another id";
const WAS_REMOVED_IN_0_1_4: &[u8] =
    b"\0\x81\xa7Refused\xd9\x25it was removed before its first entry";

#[tokio::test]
async fn a_caller_of_0_1_4_gets_the_refusals_that_it_knows() {
    let (seats, members) = found::<1>(|_| {}).await;
    let second = Seat::joining(2, &seats[0], None).start().await;
    let answer_to = async |change| {
        let wait_ms = 2_000;
        let content = requests::Content::PlainChange { change, wait_ms };
        let cluster = None;
        let request =
            crate::codec::write_own(vec![1, 1, 0], &requests::Envelope { cluster, content });
        let answer = members[0]
            .link
            .calls
            .call(&seats[0].founders[&NodeId(1)], request.into());
        answer
            .await
            .ok()
            .filter(|it| it.starts_with(b"\0\x81\xa7Refused"))
    };
    let id = NodeId(2);
    let address = free_address().to_string();
    let disk = Some(1);
    let add = MemberChange::Add {
        id,
        address: address.clone(),
        disk,
        replaces: Some(id),
    };
    let refused = eventually("a refusal", async || answer_to(add.clone()).await).await;
    assert_eq!(refused, STILL_ANSWERS_IN_0_1_4);

    second.change(None, Some(id)).await.unwrap();
    let moved = MemberChange::Move { id, address, disk };
    let refused = eventually("a refusal", async || answer_to(moved.clone()).await).await;
    assert_eq!(refused, WAS_REMOVED_IN_0_1_4);
}

/// A leader that refuses each change.
struct Refusing {
    answer: Bytes,
    is_0_1_4: bool,
}

impl Calls for Refusing {
    fn call<'a>(&'a self, _: &'a str, request: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        Box::pin(async move {
            if request[1] != Topic::Members as u8 {
                return Err(CallError::NotSent("it is busy".to_owned()));
            }
            let is_typed = request.windows(6).any(|word| word == b"Change");
            Ok(if self.is_0_1_4 && is_typed {
                "\x02cannot read the request (unknown variant)".into()
            } else {
                self.answer.clone()
            })
        })
    }
}

/// Leaders, each with whether its refusal has the `cause`. `in_0_1_4` is a refusal with the phrase.
fn refusing_leaders(cause: Cause, in_0_1_4: &'static [u8]) -> [(Refusing, bool); 4] {
    let reworded = reply(&requests::Reply::Denied(cause, "reworded".to_owned())).unwrap();
    let other = reply(&requests::Reply::Refused("no".to_owned())).unwrap();
    let leader = |answer, is_0_1_4| Refusing { answer, is_0_1_4 };
    [
        (leader(reworded, false), true),
        (leader(in_0_1_4.into(), true), true),
        (leader(in_0_1_4.into(), false), false),
        (leader(other, true), false),
    ]
}

/// Lets `seat` ask that leader for its place, and returns how it ends.
async fn refused_join(seat: &Seat, leader: Refusing) -> Error {
    let (member, gate) = seat.open().await;
    let mut roster = member.with_timeout(PATIENCE);
    roster.ask_through(vec!["n1:1".to_owned()]);
    roster.link.calls = Arc::new(leader);
    let address = seat.address.to_string();
    let joined = roster.join(
        seat.applicant(&address),
        &gate,
        quorate_clocks::Instant::MAX,
    );
    soon("the join", joined).await;
    roster.end().await
}

#[tokio::test]
async fn a_duplicate_is_known_by_the_cause_or_by_the_phrase_of_0_1_4() {
    for (leader, has_cause) in refusing_leaders(Cause::StillAnswers, STILL_ANSWERS_IN_0_1_4) {
        let mut seat = Seat::new(2);
        seat.replaces = Some(seat.id);
        let end = refused_join(&seat, leader).await;
        assert!(matches!(end, Error::Start(_)), "{end}");
        assert_eq!(
            seat.data.path().join("duplicate-2").exists(),
            has_cause,
            "{end}"
        );
    }
}

#[tokio::test]
async fn a_removal_is_known_by_the_cause_or_by_the_phrase_of_0_1_4() {
    let (seats, members) = found::<1>(|_| {}).await;
    let removed = learner_without_entries(&seats[0]).await;
    members[0].shutdown().await.unwrap();
    for (leader, has_cause) in refusing_leaders(Cause::WasRemoved, WAS_REMOVED_IN_0_1_4) {
        let seat = Seat {
            address: free_address(),
            ..removed.clone()
        };
        let end = refused_join(&seat, leader).await;
        assert_eq!(matches!(end, Error::Removed), has_cause, "{end}");
    }
}

#[tokio::test]
async fn the_leader_gives_no_vote_to_a_learner_below_the_version_of_the_cluster() {
    let (seats, members) = found::<1>(|_| {}).await;
    let needed = &members[0].needed_version;
    needed.store(2, std::sync::atomic::Ordering::Relaxed);
    let seat = Seat::joining(2, &seats[0], None);
    let (second, gate) = seat.open().await;
    let address = seat.address.to_string();
    let is_told = |delay: &Delay| delay.why.contains("has not announced `App::VERSION` 2");
    let never = quorate_clocks::Instant::MAX;
    tokio::select! {
        _ = second.join(seat.applicant(&address), &gate, never) => panic!("the join has ended"),
        () = until("a delay", || lock(&second.delay).as_ref().is_some_and(is_told)) => {}
    }
    assert_eq!(members_of(&second).await, "voters n1, learners n2");
}

/// Lets `seat` catch up as a learner, and stops it before it asks for its vote.
async fn add_and_stop(seat: &Seat) {
    let (learner, gate) = seat.open().await;
    gate.open();
    let add = MemberChange::Add {
        id: seat.id,
        address: seat.address.to_string(),
        disk: None,
        replaces: None,
    };
    let deadline = learner.link.env.now().saturating_add(PATIENCE);
    learner.retry(&add, deadline).await.unwrap();
    learner.ready().await.unwrap();
    learner.shutdown().await.unwrap();
}

/// A learner that is stopped, and has a new address and an empty log on its admitted disk.
async fn learner_without_entries(leader: &Seat) -> Seat {
    let [before, after] = [(); 2].map(|()| Seat::joining(2, leader, None));
    add_and_stop(&before).await;
    after.open().await.0.shutdown().await.unwrap();
    fs::copy(
        before.data.path().join("disk"),
        after.data.path().join("disk"),
    )
    .unwrap();
    after
}

#[tokio::test]
async fn a_newcomer_that_moves_before_its_first_entry_completes_its_join() {
    let (seats, members) = found::<1>(|_| {}).await;
    let seat = learner_without_entries(&seats[0]).await;
    // The restarted leader knows of no acknowledgement.
    members[0].shutdown().await.unwrap();
    let _first = seats[0].start().await;
    assert_eq!(members_of(&*seat.start().await).await, "voters n1 n2");
}

#[tokio::test]
async fn a_learner_that_moves_while_all_its_known_members_leave_completes_its_join() {
    let (seats, members) = found::<1>(|_| {}).await;
    let before = Seat::joining(2, &seats[0], None);
    add_and_stop(&before).await;

    let successor = Seat::joining(3, &seats[0], None);
    let third = successor.start().await;
    third.change(None, Some(seats[0].id)).await.unwrap();
    members[0].end().await;
    let moved = Seat {
        address: free_address(),
        join: vec![successor.address.to_string()],
        ..before
    };
    assert_eq!(members_of(&*moved.start().await).await, "voters n2 n3");
}

#[tokio::test]
async fn a_newcomer_that_the_leader_does_not_list_says_what_to_do() {
    let (seats, _members) = found::<1>(|_| {}).await;
    let (unlisted, _gate) = Seat::joining(3, &seats[0], None).open().await;
    let moved = MemberChange::Move {
        id: NodeId(3),
        address: free_address().to_string(),
        disk: None,
    };
    let deadline = unlisted.link.env.now().saturating_add(PATIENCE);
    let advice = async || {
        let error = unlisted.ask(&moved, deadline, &mut false).await.err();
        error.filter(|it| it.to_string().contains("empty it"))
    };
    quorate_test_kit::eventually("the advice", advice).await;
}

#[tokio::test]
async fn a_newcomer_that_is_removed_before_its_first_entry_ends() {
    let (seats, members) = found::<1>(|_| {}).await;
    let seat = learner_without_entries(&seats[0]).await;
    members[0].change(None, Some(seat.id)).await.unwrap();
    let end = seat.start().await.end().await;
    assert!(matches!(end, Error::Removed), "{end}");
}

#[tokio::test]
async fn a_leader_neither_adds_nor_promotes_a_release_before_0_1_4() {
    let (seats, members) = found::<1>(|_| {}).await;
    let mut seat = Seat::joining(2, &seats[0], None);
    seat.is_old = true;
    let expected = "to 0.1.4 first, or stop all nodes";
    assert!(end_of(&*seat.start().await).await.contains(expected));
    assert_eq!(members_of(&members[0]).await, "voters n1");

    // It is added while it does not run.
    let id = seat.id;
    let address = seat.address.to_string();
    let disk = None;
    let replaces = None;
    let deadline = members[0].link.env.now().saturating_add(PATIENCE);
    let add = MemberChange::Add {
        id,
        address,
        disk,
        replaces,
    };
    members[0].retry(&add, deadline).await.unwrap();
    let (old, gate) = seat.open().await;
    gate.open();
    old.ready().await.unwrap();
    let promote = MemberChange::Promote { id, disk, replaces };
    let refused = old.retry(&promote, deadline).await.unwrap_err();
    assert!(refused.to_string().contains(expected), "{refused}");

    old.shutdown().await.unwrap();
    seat.is_old = false;
    assert_eq!(members_of(&*seat.start().await).await, "voters n1 n2");
}

#[tokio::test]
async fn a_repeated_transfer_does_not_hand_the_leadership_back() {
    let (_seats, members) = found::<2>(|_| {}).await;
    for member in [&members[0], &members[0], &members[1]] {
        let moved = async || member.transfer_from(NodeId(1), None).await.ok();
        assert_eq!(eventually("a transfer", moved).await, NodeId(2));
    }
    let back = async || members[0].transfer(Some(NodeId(1))).await.ok();
    assert_eq!(eventually("a transfer", back).await, NodeId(1));
}

/// Fails the first call, and refuses the change in all later ones.
struct FailsThenRefuses(Mutex<Option<CallError>>);

impl Calls for FailsThenRefuses {
    fn call<'a>(&'a self, _: &'a str, _: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        let refusal = || reply(&requests::Reply::Refused("not a member".to_owned()));
        Box::pin(async move { lock(&self.0).take().map_or_else(refusal, Err) })
    }
}

#[tokio::test]
async fn a_change_is_refused_only_when_no_earlier_attempt_can_run() {
    let seat = Seat::new(1);
    let (member, _gate) = seat.open().await;
    // The refusal comes from the same address, or from the next one.
    for addresses in [1, 2] {
        let change = async |first| {
            let mut roster = member.with_timeout(PATIENCE);
            roster.ask_through((0..addresses).map(|n| format!("n{n}:1")).collect());
            roster.link.calls = Arc::new(FailsThenRefuses(Mutex::new(Some(first))));
            roster.change(None, Some(NodeId(9))).await
        };
        let lost = change(CallError::Unanswered("late".to_owned())).await;
        assert!(matches!(lost, Err(Error::Unknown(_))), "{lost:?}");
        let unsent = change(CallError::NotSent("down".to_owned())).await;
        assert!(matches!(unsent, Err(Error::Refused(_))), "{unsent:?}");
    }
}
