//! Answers that arrive after the members have changed.

use std::future::ready;
use std::pin::{Pin, pin};
use std::sync::Mutex;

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
    let (mut early_sweep, mut sweep) = (pin!(is_left_behind()), pin!(is_left_behind()));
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
