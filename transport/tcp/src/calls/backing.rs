//! Outgoing connections that go on when the runtime of their task stands still or ends.
//!
//! A steady runtime then polls the task. It always has the timers, so the next probe wakes the task
//! at the latest. It also watches the socket, but that costs a thread switch for each answer. So
//! while a single working runtime uses the connection of a client, that runtime has the socket.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::mem;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use quorate_clocks::internal::lock;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::runtime::{self, Handle};
use tokio::time::Instant;

use super::Origin;
use crate::own::OwnStream;
use crate::panics::Task;
use crate::stream::Stream;

/// How long the steady runtime keeps a socket after it had to poll the task.
const KEEP_SOCKET: Duration = Duration::from_secs(1);

/// Runs the outgoing connections of [`TcpCalls`](super::TcpCalls).
#[derive(Clone, Copy, Debug)]
pub struct Backing {
    /// A runtime that never ends. Without one, a connection is an ordinary task.
    pub steady: fn() -> Option<&'static Handle>,
    /// Spawns a task on the current runtime, and polls it on the steady one when that is late. The
    /// task [yields by waking](yield_by_waking).
    pub spawn: fn(Task),
}

/// Lets other tasks run. Unlike tokio's `yield_now`, it leaves no waker with the current runtime.
pub async fn yield_by_waking() {
    let mut has_yielded = false;
    poll_fn(|cx| {
        if mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Chooses the runtime that watches the socket of one connection.
pub(super) struct Placement {
    steady: &'static Handle,
    spawn: fn(Task),
    /// The runtime of the task, if it may have the socket.
    own: Option<Handle>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    has_other_callers: bool,
    /// The last poll by the steady runtime, for [`KEEP_SOCKET`].
    helped_at: Option<Instant>,
    /// It changes only between two polls, so that the reader and the writer wait on one runtime.
    is_on_own: bool,
}

impl Placement {
    /// The callers of a node may have runtimes without I/O, so they get no socket.
    pub(super) fn new(backing: Backing, origin: Origin) -> Option<Arc<Self>> {
        Some(Arc::new(Self {
            steady: (backing.steady)()?,
            spawn: backing.spawn,
            own: Handle::try_current()
                .ok()
                .filter(|_| origin != Origin::Node),
            state: Mutex::default(),
        }))
    }

    /// Call it before the request wakes the task.
    pub(super) fn note_caller(&self) {
        let caller = current_id();
        if caller != self.own.as_ref().map(Handle::id) && caller != Some(self.steady.id()) {
            lock(&self.state).has_other_callers = true;
        }
    }

    pub(super) fn spawn(self: Arc<Self>, mut task: Task) {
        (self.spawn)(Box::pin(poll_fn(move |cx| {
            let is_helped = current_id() == Some(self.steady.id());
            let _inside = self.steady.enter();
            self.choose(is_helped);
            task.as_mut().poll(cx)
        })));
    }

    fn choose(&self, is_helped: bool) {
        let mut state = lock(&self.state);
        if is_helped {
            state.helped_at = Some(Instant::now());
        } else {
            state.helped_at.take_if(|at| at.elapsed() >= KEEP_SOCKET);
        }
        state.is_on_own = !state.has_other_callers && state.helped_at.is_none();
    }

    /// Lets a stream of the steady runtime follow the choices.
    pub(super) fn attach(self: Arc<Self>, stream: Stream) -> Stream {
        Stream::Own(OwnStream {
            bytes: Box::pin(Placed {
                stream,
                watcher: self.steady.id(),
                placement: self,
            }),
            origin: Origin::Node,
        })
    }
}

fn current_id() -> Option<runtime::Id> {
    Handle::try_current().ok().map(|runtime| runtime.id())
}

struct Placed {
    stream: Stream,
    watcher: runtime::Id,
    placement: Arc<Placement>,
}

impl Placed {
    fn stream(&mut self) -> Pin<&mut Stream> {
        let placement = &self.placement;
        let is_on_own = lock(&placement.state).is_on_own;
        let own = placement.own.as_ref().filter(|_| is_on_own);
        let chosen = own.unwrap_or(placement.steady);
        if chosen.id() != self.watcher {
            let _inside = chosen.enter();
            // Without a free file descriptor, the socket stays where it is until the next poll.
            if self.stream.move_to_this_runtime().is_ok() {
                self.watcher = chosen.id();
            }
        }
        Pin::new(&mut self.stream)
    }
}

impl AsyncRead for Placed {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.stream().poll_read(cx, buffer)
    }
}

impl AsyncWrite for Placed {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.stream().poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream().poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream().poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream().poll_shutdown(cx)
    }
}
