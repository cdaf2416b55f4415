//! Answers that arrive after the members have changed, and a move that meets a replacement.

use std::future::ready;
use std::pin::{Pin, pin};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;
use quorate_raft_node::HostOptions;
use quorate_tcp::{CallError, TcpCalls};
use quorate_test_kit::{PATIENCE, eventually, free_address, until};

use super::*;
use crate::calls::{Boxed, Calls, reply};
use crate::tests::Counter;
use crate::{Groups, Settings, tcp};

const GROUP: GroupId = GroupId(7);

/// Real calls, unless a test has prepared the next answer.
struct Late {
    calls: TcpCalls,
    answer: Mutex<Option<Bytes>>,
}

impl Late {
    /// Runs `asker` until it has asked. It gets `standing` at its next poll.
    async fn hold(&self, asker: Pin<&mut impl Future>, standing: &Option<Standing>) {
        *self.answer.lock().unwrap() = Some(reply(standing).unwrap());
        tokio::select! {
            biased;
            _ = asker => panic!("the host has not waited for an answer"),
            () = ready(()) => assert!(self.answer.lock().unwrap().is_none()),
        }
    }
}

impl Calls for Late {
    fn call<'a>(&'a self, address: &'a str, request: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        let Some(answer) = self.answer.lock().unwrap().take() else {
            return Calls::call(&self.calls, address, request);
        };
        Box::pin(async {
            tokio::task::yield_now().await;
            Ok(answer)
        })
    }
}

#[tokio::test]
async fn a_late_answer_that_a_host_is_no_member_does_not_delete_the_copy_that_was_added_since() {
    let directory = tempfile::tempdir().unwrap();
    let seats = [1, 2].map(|id| (NodeId(id), free_address().to_string()));
    let [first, mut second] = seats.clone().map(|(id, address)| {
        let mut settings = Settings::new(id, directory.path().join(id.to_string()), address);
        settings.founders = seats.clone().into();
        settings.timeout = PATIENCE;
        // No sweep runs by itself during the test.
        settings.tune(|options| options.raft.election_timeout = PATIENCE);
        settings
    });
    let [(one, addresses), (two, address)] = seats;
    let addresses = [addresses];
    let first = Groups::open(first).await.unwrap();
    let created = first.create(GROUP, &[one], Counter::default()).await;
    let member = created.unwrap();

    let mut options = HostOptions::new(two);
    second.fill(&mut options.groups, 1).unwrap();
    // An invitation protects an empty copy for this time.
    second.timeout = Duration::ZERO;
    let mut port = tcp::bind(&mut second).await.unwrap();
    let late = Arc::new(Late {
        calls: port.calls.clone(),
        answer: Mutex::default(),
    });
    port.link.calls = late.clone();
    let second = Groups::<Counter>::open_on(port, options, second).unwrap();
    let table = &second.table;
    let accepted = async || table.accept(GROUP, &addresses).await.ok();
    eventually("an empty copy", accepted).await;
    let copy = table.get(GROUP).unwrap();

    let standing = async || first.table.standing_of(GROUP, two).await;
    let no_member = Some(eventually("a standing", standing).await);
    let is_left_behind = async || table.is_left_behind(&copy, &mut BTreeSet::new()).await;
    let mut early_sweep = pin!(is_left_behind());
    let mut sweep = pin!(is_left_behind());
    let mut invitation = pin!(table.accept(GROUP, &addresses));
    late.hold(early_sweep.as_mut(), &no_member).await;
    late.hold(sweep.as_mut(), &no_member).await;
    late.hold(invitation.as_mut(), &no_member).await;
    assert!(early_sweep.await);

    member.change(Some((two, &address)), None).await.unwrap();
    until("entries in the status", || !is_empty(&copy)).await;
    assert!(!sweep.await);
    let why = invitation.await.unwrap_err().to_string();
    assert!(why.contains("has just reached n2"), "{why}");
    assert!(copy.member().is_ok());
}

/// Real calls. Requests for a vote fail until the target of a move was asked for its standing
/// twice.
struct Slow {
    calls: TcpCalls,
    /// `None` on a host that makes no move.
    counts: Option<Arc<AtomicU32>>,
    /// `None` on a host that replaces no copy.
    awaits: Option<Arc<AtomicU32>>,
}

impl Calls for Slow {
    fn call<'a>(&'a self, address: &'a str, request: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        let has = |word: &[u8]| request.windows(word.len()).any(|bytes| bytes == word);
        if let Some(asked) = self.counts.as_ref().filter(|_| has(b"Standing")) {
            asked.fetch_add(1, Ordering::Relaxed);
        }
        let is_early = |asked: &Arc<AtomicU32>| asked.load(Ordering::Relaxed) < 2;
        if has(b"Promote") && self.awaits.as_ref().is_some_and(is_early) {
            return Box::pin(ready(Err(CallError::NotSent("held back".to_owned()))));
        }
        Calls::call(&self.calls, address, request)
    }
}

#[tokio::test]
async fn a_move_to_a_host_that_is_replacing_its_copy_removes_no_voter() {
    let directory = tempfile::tempdir().unwrap();
    let ids = [1, 2, 3].map(NodeId);
    let seats = ids.map(|id| (id, free_address().to_string()));
    let asked = Arc::new(AtomicU32::new(0));
    let open = async |at: usize, volume: &str| {
        let (id, address) = seats[at].clone();
        let mut settings = Settings::new(id, directory.path().join(volume), address);
        settings.founders = seats.clone().into();
        settings.timeout = PATIENCE;
        settings.replaces_itself = true;
        settings.tune(|options| {
            options.raft.election_timeout = Duration::from_millis(300);
            options.raft.heartbeat_interval = Duration::from_millis(50);
        });
        let mut options = HostOptions::new(id);
        settings.fill(&mut options.groups, 1).unwrap();
        let mut port = tcp::bind(&mut settings).await.unwrap();
        port.link.calls = Arc::new(Slow {
            calls: port.calls.clone(),
            counts: (at == 0).then(|| Arc::clone(&asked)),
            awaits: (at == 2).then(|| Arc::clone(&asked)),
        });
        Groups::<Counter>::open_on(port, options, settings).unwrap()
    };
    let first = open(0, "1").await;
    let _second = open(1, "2").await;
    let third = open(2, "3").await;
    let member = first.create(GROUP, &ids, Counter::default()).await.unwrap();
    third.shutdown().await;
    drop(third);

    let _third = open(2, "empty").await;
    let members = || member.status().raft.membership;
    until("a learner", || members().is_learner(ids[2])).await;
    asked.store(0, Ordering::Relaxed);
    let moved = member.change(Some((ids[2], &seats[2].1)), Some(ids[1]));
    let why = moved.await.unwrap_err().to_string();
    assert!(why.contains("node 3 votes already"), "{why}");
    until("three voters", || members().voters().members() == ids).await;
}
