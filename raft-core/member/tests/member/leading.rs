//! The leader, and its tasks.

use std::future::pending;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::thread;

use quorate_test_kit::block_until;
use tokio::runtime::Builder;
use tokio::sync::{mpsc, oneshot};

use super::*;

/// A task that holds its handle and never returns.
struct Task {
    handle: Member<Counter>,
    token: u64,
    dropped: oneshot::Receiver<()>,
}

fn report_tasks(member: &Member<Counter>, tasks: &mpsc::UnboundedSender<Task>) {
    let tasks = tasks.clone();
    member.while_leading(move |handle, token| {
        let (running, dropped) = oneshot::channel();
        let held = (handle.clone(), running);
        let _ = tasks.send(Task {
            handle,
            token,
            dropped,
        });
        async move {
            let _held = held;
            pending().await
        }
    });
}

#[tokio::test]
async fn a_task_starts_after_the_commands_of_earlier_terms_and_with_a_higher_token() {
    static APPLIED: AtomicU64 = AtomicU64::new(0);
    #[derive(Default, Deserialize, Serialize)]
    struct Slow;
    impl App for Slow {
        type Command = u64;
        type Response = ();

        fn apply(&mut self, value: u64) -> Result<(), StoreError> {
            thread::sleep(Duration::from_millis(100));
            APPLIED.store(value, SeqCst);
            Ok(())
        }
    }

    let cluster = Cluster::of(1);
    let mut last_token = 0;
    for round in 0..3 {
        APPLIED.store(0, SeqCst);
        let member = cluster.start::<Slow>(1).await;
        let (sender, mut starts) = mpsc::unbounded_channel();
        member.while_leading(move |_, token| {
            let _ = sender.send((token, APPLIED.load(SeqCst)));
            pending()
        });
        let (token, applied) = soon("a task", starts.recv()).await.unwrap();
        assert_eq!(applied, round);
        assert!(token > last_token);
        last_token = token;
        member.write(round + 1).await.unwrap();
        stop(&member).await;
    }
}

#[tokio::test]
async fn a_task_ends_with_its_term_and_its_handle_is_fenced_by_the_next_one() {
    let cluster = Cluster::of(2);
    let (sender, mut tasks) = mpsc::unbounded_channel();
    let mut members = cluster.found::<Counter>().await;
    for member in &members {
        report_tasks(member, &sender);
    }
    let old = soon("a task", tasks.recv()).await.unwrap();
    let other = 3 - old.handle.id().0;
    stop(&members[other as usize - 1]).await;
    let _ = soon("the end of the task", old.dropped).await;

    members.push(cluster.start(other).await);
    report_tasks(&members[2], &sender);
    let written = eventually("a write of a newer task", async || {
        let new = tasks.recv().await.filter(|new| new.token > old.token)?;
        new.handle.write(Command::Add(1)).await.ok()
    });
    assert_eq!(written.await, 1);
    assert_refused(old.handle.write(Command::Add(1)).await, "a newer leader");
    assert_eq!(sum(&old.handle).await, 1);
}

#[tokio::test]
async fn a_task_with_a_handle_prevents_neither_a_shutdown_nor_the_stop_at_the_last_drop() {
    let cluster = Cluster::of(1);
    let (sender, mut tasks) = mpsc::unbounded_channel();
    let member = cluster.start(1).await;
    report_tasks(&member, &sender);
    let task = soon("a task", tasks.recv()).await.unwrap();
    stop(&member).await;
    let _ = soon("the end of the task", task.dropped).await;

    let member = cluster.start(1).await;
    report_tasks(&member, &sender);
    let task = soon("a task", tasks.recv()).await.unwrap();
    member.write(Command::Add(5)).await.unwrap();
    drop(member);
    let _ = soon("the end of the task", task.dropped).await;
    let start = async || Member::start(cluster.settings(1)).await.ok();
    assert_eq!(sum(&eventually("a free directory", start).await).await, 5);
}

#[test]
fn a_caller_that_blocks_the_runtime_of_the_leader_causes_no_election() {
    let runtimes = [(); 3].map(|()| {
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(1).enable_all().build().unwrap()
    });
    let cluster = Cluster::of(3);
    let members = [0, 1, 2].map(|at| runtimes[at].block_on(cluster.start(at as u64 + 1)));
    let terms = || {
        for (runtime, member) in runtimes.iter().zip(&members) {
            runtime.block_on(sum(member));
        }
        members.each_ref().map(|member| member.status().raft.term)
    };
    // A busy machine can cause an election too. Then the round is repeated.
    block_until("a round without an election", || {
        let before = terms();
        let runtime = &runtimes[runtimes[0].block_on(leader(&members))];
        let blocked = runtime.spawn(async { thread::sleep(ELECTION_TIMEOUT * 4) });
        runtime.block_on(blocked).unwrap();
        terms() == before
    });
}

#[tokio::test]
async fn a_task_that_panics_starts_again_in_the_same_term() {
    let cluster = Cluster::of(1);
    let (sender, mut tokens) = mpsc::unbounded_channel();
    let member = cluster.start::<Counter>(1).await;
    let mut runs = 0;
    member.while_leading(move |_, token| {
        sender.send(token).unwrap();
        runs += 1;
        assert!(runs > 1, "in the closure");
        async move { assert!(runs > 2, "in its future") }
    });
    let first = soon("a task", tokens.recv()).await.unwrap();
    for _ in 0..2 {
        assert_eq!(soon("another run", tokens.recv()).await, Some(first));
    }
}

#[tokio::test]
async fn a_task_whose_destructor_panics_starts_again_in_the_next_term() {
    struct Guard;
    impl Drop for Guard {
        fn drop(&mut self) {
            panic!("in a destructor");
        }
    }

    let cluster = Cluster::of(2);
    let (sender, mut leaders) = mpsc::unbounded_channel();
    let members = cluster.found::<Counter>().await;
    for member in &members {
        let sender = sender.clone();
        member.while_leading(move |handle, _| {
            let _ = sender.send(handle);
            async {
                let _guard = Guard;
                pending().await
            }
        });
    }
    // Three terms of two members include a second term of one.
    for _ in 0..3 {
        let leader = soon("a task", leaders.recv()).await.unwrap();
        let other = NodeId(3 - leader.id().0);
        let transfer = async || leader.transfer(Some(other)).await.ok();
        eventually("a transfer", transfer).await;
    }
}

#[tokio::test]
async fn a_panic_in_the_background_work_stops_the_member() {
    #[derive(Default, Deserialize)]
    struct Unwritable;
    impl Serialize for Unwritable {
        fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            // The first leader encodes its state there, to share it.
            let is_running = thread::current()
                .name()
                .is_some_and(|it| it.contains("apply"));
            assert!(!is_running, "a bug in the encoding");
            serializer.serialize_unit_struct("Unwritable")
        }
    }
    impl App for Unwritable {
        type Command = ();
        type Response = ();

        fn apply(&mut self, (): ()) -> Result<(), StoreError> {
            Ok(())
        }
    }

    let cluster = Cluster::of(1);
    let mut settings = cluster.settings(1);
    // The check at the start would encode the state first.
    settings.max_read_back_bytes = Some(0);
    let member = Member::<Unwritable>::start(settings).await.unwrap();
    let end = soon("the end", member.run_until(pending::<()>())).await;
    let Err(Error::Fault(fault)) = end else {
        panic!("{end:?}");
    };
    assert_eq!(
        fault.to_string(),
        "the background thread panicked: a bug in the encoding"
    );
}
