//! Members that run over TCP, while a test holds up one of their parts.

use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use quorate_tcp::TcpCalls;
use quorate_test_kit::{block_until, eventually, free_address, soon, until};
use tempfile::{TempDir, tempdir};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::*;
use crate::address::cluster_number;
use crate::calls::Topic;
use crate::serve::{Ask, Reply};
use crate::{Index, Member, NodeId, ReadLevel, Role, Settings, Stored, Term};

pub(super) fn founders<const N: usize>(directory: &TempDir) -> [Settings; N] {
    let seats: [_; N] = std::array::from_fn(|at| (NodeId(at as u64 + 1), free_address()));
    seats.map(|(id, address)| {
        let data = directory.path().join(id.to_string());
        let mut settings = Settings::new(id, data, address.to_string());
        settings.founders = seats.map(|(id, at)| (id, at.to_string())).into();
        settings.timeout = PATIENCE;
        settings.tune(|options| {
            options.raft.election_timeout = Duration::from_millis(500);
            options.raft.heartbeat_interval = Duration::from_millis(50);
        });
        settings
    })
}

/// Its tasks run only during `block_on`.
fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

fn led_term<A: Stored>(member: &Member<A>) -> Option<Term> {
    let raft = member.status().raft;
    (raft.role == Role::Leader).then_some(raft.term)
}

/// A task that never returns.
struct Task {
    member: NodeId,
    token: u64,
    dropped: oneshot::Receiver<()>,
}

fn report_tasks(members: &[Member<Counter>]) -> mpsc::UnboundedReceiver<Task> {
    let (sender, tasks) = mpsc::unbounded_channel();
    for member in members {
        let sender = sender.clone();
        member.while_leading(move |member, token| {
            let member = member.id();
            let (running, dropped) = oneshot::channel();
            let _ = sender.send(Task {
                member,
                token,
                dropped,
            });
            async move {
                let _running = running;
                pending().await
            }
        });
    }
    tasks
}

#[test]
fn a_task_starts_again_if_the_leadership_ends_and_returns_between_two_looks() {
    let directory = tempdir().unwrap();
    let paused = runtime();
    let start = |settings| paused.block_on(Member::<Counter>::start(settings)).unwrap();
    let members = founders::<2>(&directory).map(start);
    let mut tasks = report_tasks(&members);
    let old = paused.block_on(soon("a task", tasks.recv())).unwrap();

    // Only the threads of Raft run during the transfers.
    let at = old.member.0 as usize - 1;
    runtime().block_on(async {
        for (from, to) in [(at, 1 - at), (1 - at, at)] {
            let from = &members[from].local().node;
            let to = &members[to];
            eventually("a transfer", async || {
                let _ = from.transfer_leadership(to.id()).await;
                led_term(to)
            })
            .await;
        }
    });
    paused.block_on(async {
        let _ = soon("the end of the task", old.dropped).await;
        assert!(soon("a new task", tasks.recv()).await.unwrap().token > old.token);
    });
}

#[tokio::test]
async fn a_task_starts_again_if_its_token_is_replaced_between_two_looks() {
    let directory = tempdir().unwrap();
    let [settings] = founders(&directory);
    let members = [Member::start(settings).await.unwrap()];
    let mut tasks = report_tasks(&members);
    let mut old = soon("a task", tasks.recv()).await.unwrap();
    for token in [None, Some(old.token + 1)] {
        members[0].local().token.send_replace(token);
    }
    let new = soon("a new task", tasks.recv()).await.unwrap();
    assert_eq!(new.token, old.token + 1);
    let closed = Err(oneshot::error::TryRecvError::Closed);
    assert_eq!(old.dropped.try_recv(), closed);
}

/// Runs `round` with the leader and the follower of a new cluster, until the leader has kept its
/// term. A busy machine can cause an election too. Each member has its own runtime, and a write
/// needs both members.
fn without_election<A: Stored<Command = Bytes>>(round: impl Fn(&Settings, &Member<A>)) {
    block_until("a round without an election", || {
        let directory = tempdir().unwrap();
        let runtimes = [(); 2].map(|()| {
            let mut builder = Builder::new_multi_thread();
            builder.worker_threads(1).enable_all().build().unwrap()
        });
        let settings = founders::<2>(&directory);
        let start = |at: usize| runtimes[at].block_on(Member::<A>::start(settings[at].clone()));
        let members = [0, 1].map(|at| start(at).unwrap());
        // The founding and a member's first write need the runtimes of both.
        for (runtime, member) in runtimes.iter().zip(&members) {
            runtime.block_on(member.write(Bytes::new())).unwrap();
        }
        let leader = async || (0..2).find_map(|at| Some((at, led_term(&members[at])?)));
        let (at, term) = runtimes[0].block_on(eventually("a leader", leader));
        round(&settings[at], &members[1 - at]);
        let is_kept = led_term(&members[at]) == Some(term);
        for (runtime, member) in runtimes.iter().zip(&members) {
            runtime.block_on(member.shutdown()).unwrap();
        }
        is_kept
    });
}

/// A client with its own connection, which sends reads of a given size and never retries.
fn reader(
    of: &Settings,
) -> impl Fn(usize) -> Boxed<'static, Result<(), CallError>> + Clone + use<> {
    let link = Link {
        calls: Arc::new(TcpCalls::new(cluster_number(&of.cluster))),
        ..link()
    };
    let address = of.listen.clone();
    move |bytes| {
        let link = link.clone();
        let address = address.clone();
        let command = crate::codec::write_own(Vec::new(), &Bytes::from(vec![0; bytes])).into();
        Box::pin(async move {
            let ask = Ask::Pinned(None, Box::new(Ask::Read { since: 1, command }));
            let reply = link.ask::<_, Reply>(&address, Topic::Commands, &ask, PATIENCE);
            reply.await.map(drop)
        })
    }
}

#[test]
fn a_flood_of_calls_is_refused_while_the_leader_keeps_its_term_and_commits() {
    static QUERIES: Mutex<()> = Mutex::new(());
    #[derive(Default, Deserialize, Serialize)]
    struct Held;
    impl App for Held {
        type Command = Bytes;
        type Response = ();

        fn apply(&mut self, _: Bytes) -> Result<(), StoreError> {
            Ok(())
        }

        fn query(&self, _: &Bytes) -> Result<Option<()>, StoreError> {
            drop(QUERIES.lock());
            Ok(Some(()))
        }
    }

    const LARGE: usize = 1_000_000;
    let is_busy =
        |error| matches!(error, CallError::NotSent(why) if why.contains("the node is busy"));
    without_election::<Held>(|leader, follower| {
        let held = QUERIES.lock().unwrap();
        let runtime = runtime();
        runtime.block_on(async {
            // A small call counts as 32 KiB. Each client stays below its own 64 MiB, and together
            // they exceed the member's 256 MiB.
            let mut flood = JoinSet::new();
            for read in [(); 5].map(|()| reader(leader)) {
                for bytes in [LARGE; 4].into_iter().chain([1; 1_800]) {
                    let read = read.clone();
                    // On a busy machine, a connection can fail.
                    flood.spawn(async move { while !read(bytes).await.is_err_and(is_busy) {} });
                }
            }
            soon("a refusal", flood.join_next()).await.unwrap().unwrap();
            follower.write(Bytes::new()).await.unwrap();
        });
        drop(held);
        let read = reader(leader);
        runtime.block_on(eventually("room", async || read(LARGE).await.ok()));
    });
}

#[test]
fn a_call_that_blocks_its_thread_on_the_leader_delays_no_message_of_raft() {
    static CHECKS: Mutex<()> = Mutex::new(());
    static HAS_ARRIVED: AtomicBool = AtomicBool::new(false);
    #[derive(Default, Deserialize, Serialize)]
    struct Held;
    impl App for Held {
        type Command = Bytes;
        type Response = ();

        fn apply(&mut self, _: Bytes) -> Result<(), StoreError> {
            Ok(())
        }

        /// The task of a call runs this.
        fn since(command: &Bytes) -> u32 {
            if !command.is_empty() {
                HAS_ARRIVED.store(true, SeqCst);
                drop(CHECKS.lock());
            }
            1
        }
    }

    without_election::<Held>(|leader, follower| {
        let _held = CHECKS.lock().unwrap();
        runtime().block_on(async {
            tokio::spawn(reader(leader)(1));
            until("the call", || HAS_ARRIVED.swap(false, SeqCst)).await;
            follower.write(Bytes::new()).await.unwrap();
        });
    });
}

#[tokio::test]
async fn a_snapshot_that_cannot_be_read_back_does_not_replace_the_log() {
    static WAS_READ: AtomicBool = AtomicBool::new(false);
    #[derive(Default, Serialize)]
    struct Unreadable(u64);
    impl<'de> Deserialize<'de> for Unreadable {
        fn deserialize<D: serde::Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
            WAS_READ.store(true, SeqCst);
            Err(serde::de::Error::custom("unreadable"))
        }
    }
    impl App for Unreadable {
        type Command = ();
        type Response = u64;

        fn apply(&mut self, (): ()) -> Result<u64, StoreError> {
            self.0 += 1;
            Ok(self.0)
        }
    }

    let directory = tempdir().unwrap();
    let [mut settings] = founders(&directory);
    settings.tune(|options| (options.snapshot_every, options.keep_entries) = (8, 0));
    let member = Member::<Unreadable>::start(settings.clone()).await.unwrap();
    // A second attempt shows that the member has survived the first one.
    for _ in 0..2 {
        eventually("an attempt at a snapshot", async || {
            member.write(()).await.unwrap();
            assert_eq!(member.status().snapshot, Index::ZERO);
            WAS_READ.swap(false, SeqCst).then_some(())
        })
        .await;
    }
    let written = member.write(()).await.unwrap();
    member.shutdown().await.unwrap();
    let member = Member::<Unreadable>::start(settings).await.unwrap();
    let read = member.read(ReadLevel::Linearizable, |state, _| state.0);
    assert_eq!(read.await.unwrap(), written);
}
