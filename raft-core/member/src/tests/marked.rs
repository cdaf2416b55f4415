//! A member that is marked as diverged.
#![allow(clippy::disallowed_methods, reason = "a test removes a file")]

use std::fmt::Debug;
use std::future::pending;
use std::sync::{Arc, Barrier};
use std::time::Duration;

use quorate_test_kit::{PATIENCE, eventually, free_address, soon, until};
use serde::{Deserialize, Serialize};
use tempfile::tempdir;
use tokio::sync::{mpsc, oneshot};

use super::running::founders;
use crate::{
    Admin, App, Client, ClientSettings, Error, Handles, Index, Member, NodeId, ReadLevel, Role,
    Settings, StoreError,
};

/// A member with a `u64` among its handles adds that to each response.
#[derive(Default, Deserialize, Serialize)]
struct Sum {
    value: u64,
    #[serde(skip)]
    error: u64,
}

impl App for Sum {
    type Command = u64;
    type Response = u64;

    fn attach(&mut self, handles: &Handles) -> Result<(), StoreError> {
        self.error = handles.get().copied().unwrap_or(0);
        Ok(())
    }

    fn apply(&mut self, more: u64) -> Result<u64, StoreError> {
        self.value += more;
        Ok(self.value + self.error)
    }

    fn query(&self, _: &u64) -> Result<Option<u64>, StoreError> {
        Ok(Some(self.value + self.error))
    }
}

async fn start(settings: &Settings) -> Member<Sum> {
    Member::start(settings.clone()).await.unwrap()
}

async fn mark(member: &Member<Sum>) {
    member.local().set_mark(Some(Index(1))).await.unwrap();
}

fn reaching(members: &[Member<Sum>]) -> ClientSettings {
    let mut settings = ClientSettings::new(members.iter().map(Member::address));
    settings.timeout = PATIENCE;
    settings
}

#[track_caller]
fn assert_withheld(result: Result<impl Debug, Error>) {
    let names_mark = matches!(&result, Err(Error::NotDone(why)) if why.contains("clear-diverged"));
    assert!(names_mark, "{result:?}");
}

async fn assert_gives_no_answer(member: &Member<Sum>) {
    use ReadLevel::{Anywhere, Lease, Linearizable, Local};
    for level in [Local, Lease, Anywhere, Linearizable] {
        assert_withheld(member.read(level, |sum, _| sum.value).await);
        assert_withheld(member.read_inline(level, |sum, _| sum.value).await);
    }
    assert_withheld(member.write(100).await);
    assert_withheld(member.changes(|sum| sum.value).await);
    assert_withheld(member.with_timeout(Duration::ZERO).ready().await);
}

#[tokio::test]
async fn streams_and_tasks_end_at_the_mark_and_calls_work_again_when_it_is_cleared() {
    let directory = tempdir().unwrap();
    let [settings] = founders(&directory);
    let member = start(&settings).await;
    let (started, mut tasks) = mpsc::unbounded_channel();
    member.while_leading(move |_, token| {
        let (running, dropped) = oneshot::channel::<()>();
        let _ = started.send((token, dropped));
        async move {
            let _running = running;
            pending().await
        }
    });
    let (old_token, dropped) = soon("a task", tasks.recv()).await.unwrap();
    let ((), mut unread) = member.changes(|_| ()).await.unwrap();
    member.write(1).await.unwrap();
    let ((), mut idle) = member.changes(|_| ()).await.unwrap();

    let (change, ()) = tokio::join!(soon("the end", idle.next()), mark(&member));
    assert!(change.is_none() && unread.next().await.is_none());
    soon("the end of the task", dropped).await.unwrap_err();
    assert_gives_no_answer(&member).await;
    assert!(tasks.is_empty());

    member.clear_diverged().await.unwrap();
    member.ready().await.unwrap();
    assert_eq!(member.write(1).await.unwrap(), 2);
    let (token, _) = soon("a new task", tasks.recv()).await.unwrap();
    assert!(token > old_token);
}

#[tokio::test]
async fn calls_in_flight_get_no_result_and_a_write_is_in_doubt() {
    let directory = tempdir().unwrap();
    let [settings] = founders(&directory);
    let member = start(&settings).await;
    member.write(1).await.unwrap();
    let barrier = Arc::new(Barrier::new(2));
    let held = Arc::clone(&barrier);
    let (entered, mut has_entered) = mpsc::unbounded_channel();
    let read = member.read(ReadLevel::Local, move |_, _| {
        entered.send(()).unwrap();
        held.wait();
    });
    let write = async {
        has_entered.recv().await;
        let interrupt = async {
            mark(&member).await;
            barrier.wait();
        };
        // The first poll proposes the command.
        tokio::join!(member.write(1), interrupt).0
    };
    let (read, written) = tokio::join!(read, write);
    assert_withheld(read);
    assert!(matches!(written, Err(Error::Unknown(_))), "{written:?}");
    member.clear_diverged().await.unwrap();
    assert_eq!(member.write(0).await.unwrap(), 2);
}

#[tokio::test]
async fn operators_can_use_the_only_voter_after_a_restart_with_its_mark() {
    let directory = tempdir().unwrap();
    let [mut settings] = founders(&directory);
    settings.insecure_admin = true;
    let member = start(&settings).await;
    member.write(1).await.unwrap();
    mark(&member).await;
    member.shutdown().await.unwrap();

    settings.founding = crate::Founding::Never;
    let member = start(&settings).await;
    assert_gives_no_answer(&member).await;
    assert_eq!(member.verify().await.unwrap(), []);
    let admin = Admin::new(reaching(std::slice::from_ref(&member))).unwrap();
    assert!(admin.status().await.unwrap().has_diverged);
    let forced = admin.download_forced(true).await.unwrap();
    forced.save(&directory.path().join("backup")).await.unwrap();
    let unknown = member.promote(NodeId(9)).await;
    assert!(matches!(unknown, Err(Error::Refused(_))), "{unknown:?}");

    let data = directory.path().join("second");
    let mut joining = Settings::new(NodeId(2), data, free_address().to_string());
    joining.join = vec![member.address()];
    joining.read_replica = true;
    joining.timeout = PATIENCE;
    let second = start(&joining).await;
    second.ready().await.unwrap();
    assert_eq!(second.write(1).await.unwrap(), 2);
    assert_eq!(*member.local().token.borrow(), None);
    member.promote(second.id()).await.unwrap();
    until("a hand-over", || {
        member.status().raft.leader == Some(second.id())
    })
    .await;

    second.shutdown().await.unwrap();
    until("no leader", || member.status().raft.leader.is_none()).await;
    member.recover(&[second.id()]).await.unwrap();
    assert_withheld(member.write(100).await);
    member.shutdown().await.unwrap();
    std::fs::remove_file(settings.data.join("diverged")).unwrap();
    assert_eq!(start(&settings).await.write(0).await.unwrap(), 2);
}

#[tokio::test]
async fn clients_get_only_right_answers_during_a_rollout_with_a_marked_member() {
    let directory = tempdir().unwrap();
    let mut settings = founders::<3>(&directory);
    settings[0].handles = Handles::default().with(1_000_000_u64);
    let mut members = Vec::new();
    for settings in &mut settings {
        settings.founding = crate::Founding::All;
        members.push(start(settings).await);
    }
    // A new client asks the marked member first.
    let addresses = reaching(&members);
    let client = || Client::<Sum>::new(addresses.clone()).unwrap();
    let transfer = async || members[0].transfer(Some(NodeId(2))).await.ok();
    eventually("a transfer", transfer).await;
    let mut feed = client().changes_after(None).await.unwrap();
    mark(&members[0]).await;
    assert_gives_no_answer(&members[0]).await;
    assert_eq!(client().write(1).await.unwrap(), 1);
    assert_eq!(feed.next().await.unwrap().response, 1);
    assert_eq!(client().changes(0).await.unwrap().0, 1);

    let informed_term = || {
        let mut statuses = members[1..].iter().map(|it| it.status());
        let leader = statuses.find(|it| it.raft.role == Role::Leader && !it.diverged.is_empty());
        leader.map(|it| it.raft.term)
    };
    let refused = eventually("the answer of a leader that knows the mark", async || {
        let term = informed_term()?;
        match members[0].transfer(Some(NodeId(1))).await {
            Err(Error::NotDone(_) | Error::Unknown(_)) => None,
            // A new leader may not know the mark yet.
            answer => (informed_term() == Some(term)).then_some(answer),
        }
    })
    .await;
    let is_clear = matches!(&refused, Err(Error::Refused(why)) if why.contains("different data"));
    assert!(is_clear, "{refused:?}");

    let mut sum = 1;
    let mut add = async || {
        sum += 1;
        assert_eq!(client().write(1).await.unwrap(), sum);
        assert_eq!(client().read(0).await.unwrap(), sum);
    };
    for (member, settings) in members.iter_mut().zip(&settings) {
        tokio::join!(member.shutdown(), add()).0.unwrap();
        add().await;
        (*member, ()) = tokio::join!(start(settings), add());
        eventually("a leader", async || member.leader().await.ok()).await;
    }
    assert_gives_no_answer(&members[0]).await;
    members[0].change(None, Some(NodeId(1))).await.unwrap();
    add().await;
}
