//! No caller holds up the write or the timeout of another one.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, RwLock};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

use quorate_raft::{GroupId, Groups, Handles};
use quorate_test_kit::block_until;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

use super::*;

/// Five open writes begin a bundle.
const WRITERS: usize = 8;
/// The limit of open writes, and the span of their sequence numbers.
const WINDOW: usize = 4_096;

/// Counts commands, and hangs while a test has the lock.
#[derive(Default, Deserialize, Serialize)]
struct Count {
    commands: usize,
    #[serde(skip)]
    gate: Arc<RwLock<()>>,
}

impl App for Count {
    type Command = ();
    type Response = usize;

    fn attach(&mut self, handles: &Handles) -> Result<(), StoreError> {
        self.gate = Arc::clone(handles.get()?);
        Ok(())
    }

    fn apply(&mut self, (): ()) -> Result<usize, StoreError> {
        drop(self.gate.read());
        self.commands += 1;
        Ok(self.commands)
    }
}

#[derive(Clone)]
enum Handle {
    Member(Member<Count>),
    Client(Client<Count>),
}

impl Handle {
    async fn write(&self, timeout: Duration) -> Result<usize, Error> {
        match self {
            Self::Member(member) => member.with_timeout(timeout).write(()).await,
            Self::Client(client) => client.with_timeout(timeout).write(()).await,
        }
    }

    async fn fill_window(&self) -> Result<Vec<usize>, Error> {
        let results = match self {
            Self::Member(member) => member.write_many([(); WINDOW]).await,
            Self::Client(client) => client.write_many([(); WINDOW]).await,
        };
        results.into_iter().collect()
    }
}

/// A handle that has not written yet, and the runtime of its callers.
struct Scene {
    handle: Handle,
    gate: Arc<RwLock<()>>,
    callers: tokio::runtime::Handle,
}

/// A failed test does not wait for its blocked workers.
struct Workers(Option<Runtime>);

impl Drop for Workers {
    fn drop(&mut self) {
        self.0.take().unwrap().shutdown_background();
    }
}

/// Runs `test` on a member, on a client and on a group.
fn on_each_handle(test: fn(&Scene)) {
    let run = |kind| {
        let [server, callers] = [1, 3].map(|workers| {
            let mut builder = Builder::new_multi_thread();
            builder
                .worker_threads(workers)
                .enable_all()
                .build()
                .unwrap()
        });
        let cluster = Cluster::of(1);
        let gate = Arc::<RwLock<()>>::default();
        let mut settings = cluster.settings(1);
        settings.handles = Handles::default().with(Arc::clone(&gate));
        let host;
        let member = if kind == "group" {
            host = callers.block_on(Groups::open(settings)).unwrap();
            callers.block_on(host.create(GroupId(1), &[NodeId(1)], Count::default()))
        } else {
            let runtime = if kind == "client" { &server } else { &callers };
            runtime.block_on(Member::start(settings))
        };
        let member = member.unwrap();
        callers.block_on(member.ready()).unwrap();
        let scene = Scene {
            handle: match kind {
                "client" => Handle::Client(cluster.client()),
                _ => Handle::Member(member.clone()),
            },
            gate,
            callers: callers.handle().clone(),
        };
        let _workers = Workers(Some(callers));
        test(&scene);
    };
    thread::scope(|scope| {
        for kind in ["member", "client", "group"] {
            #[allow(clippy::disallowed_types, reason = "a failure names its thread")]
            let thread = thread::Builder::new().name(kind.to_owned());
            thread.spawn_scoped(scope, move || run(kind)).unwrap();
        }
    });
}

impl Scene {
    fn spawn<F: Future<Output: Send> + Send + 'static>(
        &self,
        task: impl FnOnce(Handle) -> F,
    ) -> JoinHandle<F::Output> {
        self.callers.spawn(task(self.handle.clone()))
    }

    /// Runs `task` beside ordinary writers. It gets the number of writes of the slowest one.
    fn beside_writers<F: Future<Output = ()> + Send + 'static>(
        &self,
        task: impl FnOnce(Handle, Box<dyn Fn() -> usize + Send>) -> F,
    ) {
        let counts = Arc::new([const { AtomicUsize::new(0) }; WRITERS]);
        let seen = Arc::clone(&counts);
        let fewest = move || seen.iter().map(|it| it.load(SeqCst)).min().unwrap();
        let task = self.spawn(|handle| task(handle, Box::new(fewest)));
        let writers = Vec::from_iter((0..WRITERS).map(|writer| {
            let counts = Arc::clone(&counts);
            let task = task.abort_handle();
            self.spawn(async move |handle| {
                while !task.is_finished() {
                    handle.write(PATIENCE).await.unwrap();
                    counts[writer].fetch_add(1, SeqCst);
                }
            })
        }));
        join(task);
        writers.into_iter().for_each(join);
    }
}

/// Needs no timer of the task's runtime.
fn join<T>(task: JoinHandle<T>) -> T {
    block_until("the end of a task", || task.is_finished());
    block_on(task).unwrap()
}

/// Blocks the thread without telling tokio, as a synchronous trait does.
fn block_on<F: Future>(future: F) -> F::Output {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }

    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}

/// Polls a call once. The result keeps it alive.
async fn begin<F: Future>(call: F) -> impl Sized {
    let mut call = Box::pin(call);
    poll_fn(|cx| Poll::Ready(call.as_mut().poll(cx).is_ready())).await;
    call
}

#[test]
fn a_caller_blocks_its_worker_in_each_write() {
    on_each_handle(|scene| {
        scene.beside_writers(async |handle, fewest| {
            // More writes than tokio's budget allows a task without yielding.
            for _ in 0..140 {
                block_on(handle.write(PATIENCE)).unwrap();
            }
            block_until("a write of each other caller", || fewest() > 0);
        });
    });
}

#[test]
fn a_caller_begins_a_write_and_then_blocks_its_worker() {
    on_each_handle(|scene| {
        scene.beside_writers(async |handle, fewest| {
            for _ in 0..20 {
                let write = begin(handle.write(PATIENCE)).await;
                let before = fewest();
                block_until("writes of each other caller", || fewest() > before + 1);
                drop(write);
                handle.write(PATIENCE).await.unwrap();
            }
        });
    });
}

#[test]
fn a_caller_drops_its_writes() {
    on_each_handle(|scene| {
        scene.beside_writers(async |handle, fewest| {
            while fewest() < 20 {
                drop(begin(handle.write(PATIENCE)).await);
                handle.write(PATIENCE).await.unwrap();
            }
        });
        join(scene.spawn(async |handle| handle.fill_window().await)).unwrap();
    });
}

/// The first call opens the session, takes the first numbers, and has all room for open writes.
#[test]
fn a_caller_is_never_polled_again() {
    on_each_handle(|scene| {
        let _forgotten = scene.callers.block_on(begin(scene.handle.fill_window()));
        let fill = async || scene.handle.fill_window().await.ok();
        let counts = scene.callers.block_on(eventually("room for writes", fill));
        assert_eq!(counts.last(), Some(&(2 * WINDOW)));
    });
}

/// That runtime has opened the session, and the connection of a client.
#[test]
fn the_runtime_of_other_callers_stands_still_and_then_ends() {
    on_each_handle(|scene| {
        let other = Builder::new_current_thread().enable_all().build().unwrap();
        other.block_on(scene.handle.write(PATIENCE)).unwrap();
        let begin_some =
            || [(); WRITERS].map(|()| other.block_on(begin(scene.handle.write(PATIENCE))));
        let write_some = || {
            scene.beside_writers(async |_, fewest| until("writes", move || fewest() > 2).await);
        };
        let _first = begin_some();
        write_some();
        let _second = begin_some();
        drop(other);
        write_some();
        let fill = async || scene.handle.fill_window().await.ok();
        scene.callers.block_on(eventually("room for writes", fill));
    });
}

#[test]
fn writes_time_out_in_the_bundle_of_a_blocking_caller() {
    const TIMEOUT: Duration = Duration::from_millis(200);
    on_each_handle(|scene| {
        let write = |timeout| scene.handle.write(timeout);
        scene.callers.block_on(write(PATIENCE)).unwrap();
        let _closed = scene.gate.write().unwrap();
        let _open = [(); WRITERS].map(|()| scene.callers.block_on(begin(write(PATIENCE))));
        let blocking = scene.spawn(async |handle| block_on(handle.write(TIMEOUT)));
        let others = [(); WRITERS].map(|()| scene.spawn(async |it| it.write(TIMEOUT).await));
        for result in others.into_iter().chain([blocking]).map(join) {
            let has_timed_out = matches!(result, Err(Error::Unknown(_) | Error::NotDone(_)));
            assert!(has_timed_out, "{result:?}");
        }
    });
}

#[test]
fn a_blocking_caller_gets_each_of_many_errors() {
    on_each_handle(|scene| {
        let _closed = scene.gate.write().unwrap();
        join(scene.spawn(async |handle| {
            for _ in 0..140 {
                block_on(handle.write(Duration::from_millis(1))).unwrap_err();
            }
        }));
    });
}

/// The first write of a member asks the others for the time.
#[test]
fn a_follower_writes_while_the_runtime_that_has_started_it_stands_still() {
    let cluster = Cluster::of(1);
    let working = Runtime::new().unwrap();
    let leader = working.block_on(cluster.start_first::<Counter>());
    working.block_on(leader.write(Command::Add(1))).unwrap();
    let mut settings = cluster.settings(2);
    settings.join = vec![cluster.address(1)];
    settings.read_replica = true;
    let idle = Builder::new_current_thread().enable_all().build().unwrap();
    let follower = idle.block_on(Member::<Counter>::start(settings)).unwrap();
    idle.block_on(follower.ready()).unwrap();
    assert_eq!(
        working.block_on(follower.write(Command::Add(1))).unwrap(),
        2
    );
}
