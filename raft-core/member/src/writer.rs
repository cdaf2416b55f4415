//! The writes of a [`Member`](crate::Member) or a [`Client`](crate::Client), which differ only in
//! their [`Route`].
//!
//! Writes travel in bundles, which share a timer, a stamp, a request and usually an entry. Each
//! command keeps its own [`Ticket`] and result. `bundles` gathers the writes of several callers,
//! `window` numbers them, and `attempts` retries them until each has run once. The
//! [standby](crate::standby) backs each delivery, so none depends on its caller.

mod attempts;
mod bundles;
mod retries;
mod window;

use std::iter;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use quorate_raft_node::NodeId;
use quorate_tcp::yield_by_waking;
use serde::de::DeserializeOwned;
use tokio::runtime;
use tokio::sync::oneshot;
use tokio::task::coop::unconstrained;

use self::attempts::{Answer, Results, Unclaimed, Write, deliver, deliver_call};
use self::bundles::{Bundle, Bundles, Caller, is_too_large_to_share};
pub(crate) use self::retries::{Missed, Retries};
use self::window::Window;
use crate::answer::{Effect, Failure};
use crate::calls::Link;
use crate::control::{MAX_WRITERS, WINDOW};
use crate::entry::{Command, Session, Ticket};
use crate::standby::{CallerJob, Standby};
use crate::{Error, codec, lock};

/// Further writes of a handle are refused at once.
pub(crate) const MAX_OPEN_WRITES: usize = 4_096;
/// The limits of each bundle. A larger command travels alone.
pub(crate) const MAX_BUNDLE_WRITES: usize = 1_024;
pub(crate) const MAX_BUNDLE_BYTES: usize = 1 << 20;

/// One result for each write of an attempt, in their order.
pub(crate) type Effects = Vec<Result<Effect, Missed>>;

/// How entries reach the log: through the local node, or through a call to a member.
pub(crate) trait Route: Send + Sync + 'static {
    fn writer(&self) -> &Writer;

    fn link(&self) -> &Link;

    fn standby(&self) -> &Arc<Standby> {
        (self.writer().standby).get_or_init(|| Standby::of(&self.link().env))
    }

    fn retries(&self, timeout: Duration) -> Retries<'_>;

    /// Whether a round trip is so short that a bundle should wait for the one before it.
    fn is_near(&self) -> bool;

    /// Proposes a session at most once, and waits for at most `patience`.
    fn open_session(
        &self,
        key: u64,
        patience: Duration,
    ) -> impl Future<Output = Result<Effect, Missed>> + Send;

    /// Likewise proposes each write. The outer error is that of all writes.
    fn attempt(
        self: &Arc<Self>,
        writes: Vec<(Ticket, Command)>,
        retries: &Retries<'_>,
    ) -> impl Future<Output = Result<Effects, Missed>> + Send;
}

/// The session of a handle, and its open writes.
#[derive(Default)]
pub(crate) struct Writer {
    /// The writes whose calls have not returned.
    open_writes: AtomicUsize,
    /// Those that have their result. The limit ignores them, because their callers may never be
    /// polled again.
    unclaimed: Unclaimed,
    standby: OnceLock<Arc<Standby>>,
    bundles: Arc<Bundles<Terms, Write>>,
    window: Window<WINDOW>,
    session: Mutex<Option<Session>>,
    /// Lets one bundle open the session for all.
    opening: tokio::sync::Mutex<()>,
}

/// What the callers of one bundle have in common.
#[derive(PartialEq)]
struct Terms {
    timeout: Duration,
    /// It runs the task of the bundle, which then wakes the callers without a thread switch.
    runtime: Option<runtime::Id>,
}

/// Counts the writes of one call as open.
struct Admission<'a> {
    writer: &'a Writer,
    count: usize,
    /// The writes that were open before.
    others: usize,
}

impl Drop for Admission<'_> {
    fn drop(&mut self) {
        (self.writer.open_writes).fetch_sub(self.count, Ordering::Relaxed);
    }
}

impl Writer {
    /// A ticket that no write has. `None` without a session.
    pub(crate) fn unused_ticket(&self) -> Option<Ticket> {
        let session = (*lock(&self.session))?;
        let numbers = self.window.take(1);
        Some(Ticket {
            session,
            sequence: numbers.range.start,
            first_open: numbers.first_open(),
        })
    }

    fn admit(&self, count: usize) -> Result<Admission<'_>, Error> {
        if count > MAX_OPEN_WRITES {
            return Err(Error::Refused(format!(
                "the call has {count} commands, and the limit is {MAX_OPEN_WRITES}. Split it"
            )));
        }
        let add = |open| {
            let limit = MAX_OPEN_WRITES + self.unclaimed.count();
            Some(open + count).filter(|sum| *sum <= limit)
        };
        match (self.open_writes).try_update(Ordering::Relaxed, Ordering::Relaxed, add) {
            Ok(others) => Ok(Admission {
                writer: self,
                count,
                others,
            }),
            Err(open) => Err(Error::NotDone(format!(
                "{open} writes are open, and the limit is {MAX_OPEN_WRITES}. Retry later"
            ))),
        }
    }
}

/// Returns the encoded response.
pub(crate) async fn write(
    route: &Arc<impl Route>,
    command: Command,
    timeout: Duration,
) -> Result<Bytes, Error> {
    let admission = route.writer().admit(1)?;
    // The block keeps the write out of this future, of which thousands are open.
    let (mut sent, answer) = {
        let bytes = command.bytes.len();
        let (write, answer) = Write::new(command);
        (
            send(route, &admission, iter::once(write), bytes, timeout),
            answer,
        )
    };
    sent.drive().await;
    let (result, unclaimed) = receive(answer).await;
    drop((admission, unclaimed));
    if result.is_err() {
        yield_after_error().await;
    }
    result
}

/// A command that is an error keeps it as its result.
pub(crate) async fn write_many(
    route: &Arc<impl Route>,
    commands: Vec<Result<Command, Error>>,
    timeout: Duration,
) -> Vec<Result<Bytes, Error>> {
    let admission = match route.writer().admit(commands.len()) {
        Ok(admission) => admission,
        Err(error) => {
            let fail = |command: Result<_, _>| command.and_then(|_| Err(error.clone()));
            return commands.into_iter().map(fail).collect();
        }
    };
    let bytes = commands.iter().flatten().map(|it| it.bytes.len()).sum();
    let Results { all, unclaimed } = if is_too_large_to_share(commands.len(), bytes) {
        write_alone(route, commands, timeout).await
    } else {
        write_each(route, &admission, commands, bytes, timeout).await
    };
    drop((admission, unclaimed));
    if all.iter().all(Result::is_err) {
        yield_after_error().await;
    }
    all
}

/// Gives the commands bundles of their own, and one channel for all results.
async fn write_alone(
    route: &Arc<impl Route>,
    commands: Vec<Result<Command, Error>>,
    timeout: Duration,
) -> Results {
    let count = commands.len();
    let (caller, answer) = oneshot::channel();
    let delivery = deliver_call(Arc::clone(route), commands, timeout, caller);
    route.standby().back(Box::pin(delivery)).await;
    unconstrained(answer).await.unwrap_or_else(|_| Results {
        all: vec![Err(panicked()); count],
        unclaimed: Vec::new(),
    })
}

/// Gives each command a channel, so that it can join a shared bundle.
async fn write_each(
    route: &Arc<impl Route>,
    admission: &Admission<'_>,
    commands: Vec<Result<Command, Error>>,
    bytes: usize,
    timeout: Duration,
) -> Results {
    let mut writes = Vec::with_capacity(commands.len());
    let answers = Vec::from_iter(commands.into_iter().map(|command| {
        let (write, answer) = Write::new(command?);
        writes.push(write);
        Ok(answer)
    }));
    let mut sent = send(route, admission, writes.into_iter(), bytes, timeout);
    sent.drive().await;
    let mut results = Results::with_capacity(answers.len());
    for answer in answers {
        let (result, unclaimed) = match answer {
            Ok(answer) => receive(answer).await,
            Err(refused) => (Err(refused), None),
        };
        results.all.push(result);
        results.unclaimed.extend(unclaimed);
    }
    results
}

/// A write ignores tokio's budget, which is never renewed for a caller that blocks. But an error
/// can come without any wait, and a loop of retries must let other tasks run.
async fn yield_after_error() {
    yield_by_waking().await;
}

/// Writes on their way. Keep it until their answers have arrived.
enum Sent {
    /// A shared bundle has its own task.
    Shared {
        _caller: Caller,
    },
    Alone(CallerJob),
}

impl Sent {
    async fn drive(&mut self) {
        if let Self::Alone(delivery) = self {
            delivery.await;
        }
    }
}

/// Adds the writes to a shared bundle, or gives them bundles of their own.
fn send(
    route: &Arc<impl Route>,
    admission: &Admission<'_>,
    mut writes: impl ExactSizeIterator<Item = Write>,
    bytes: usize,
    timeout: Duration,
) -> Sent {
    let standby = route.standby();
    if admission.others + 1 >= route.link().env.limits().many_callers as usize {
        let terms = Terms {
            timeout,
            runtime: standby.current_runtime().map(|it| it.id()),
        };
        if let Some((caller, begun)) = route.writer().bundles.join(terms, &mut writes, bytes) {
            if let Some(bundle) = begun {
                standby.spawn(Box::pin(carry(Arc::clone(route), bundle, timeout)));
            }
            return Sent::Shared { _caller: caller };
        }
    }
    let delivery = deliver(Arc::clone(route), writes.collect(), timeout);
    Sent::Alone(standby.back(Box::pin(delivery)))
}

/// The task of a shared bundle. It ends with its last caller.
async fn carry(route: Arc<impl Route>, mut bundle: Bundle<Terms, Write>, timeout: Duration) {
    let env = &route.link().env;
    let before = bundle.before.take().filter(|_| route.is_near());
    let wait = async {
        // Answered callers return one by one. Without this wait, they would split into groups, each
        // with its own sync.
        if let Some(before) = before {
            let limit = env.limits().max_hold.min(timeout / 16);
            let _ = env.timeout(limit, before.closed()).await;
        }
        yield_by_waking().await;
    };
    let writes = bundle.gather(wait).await;
    bundle
        .deliver(Box::pin(deliver(route, writes, timeout)))
        .await;
}

async fn receive(answer: Answer) -> (Result<Bytes, Error>, Option<Unclaimed>) {
    match unconstrained(answer).await {
        Ok((result, unclaimed)) => (result, Some(unclaimed)),
        Err(_) => (Err(panicked()), None),
    }
}

fn panicked() -> Error {
    Error::Unknown("the task that sent the command has panicked".to_owned())
}

pub(crate) fn read_response<R: DeserializeOwned>(response: &[u8]) -> Result<R, Error> {
    codec::read(response)
        .map_err(|error| Error::ResponseLost(format!("this program cannot read it: {error}")))
}

pub(crate) fn error_of(failure: Failure) -> Error {
    match failure {
        Failure::ResponseDropped => {
            Error::ResponseLost("it has over 4 KiB, so it was not kept for its writer".to_owned())
        }
        Failure::ResponseNotEncoded(why) => Error::ResponseLost(format!("cannot encode it: {why}")),
        Failure::Forgotten => {
            Error::Unknown("an answer was lost, and the session had no room to keep it".to_owned())
        }
        Failure::Fenced => {
            Error::Refused("the task's term has ended, and a newer leader has a token".to_owned())
        }
        Failure::NeedsUpgrade(older) => Error::NeedsUpgrade(ids(&older)),
        Failure::NumberUsed(newest) => Error::NumberUsed(newest),
        Failure::TooManyWriters => Error::Refused(format!(
            "`App::number` has named {MAX_WRITERS} writers, which is the limit. Use one of their \
             ids"
        )),
    }
}

fn ids(older: &[(NodeId, u32)]) -> Vec<NodeId> {
    older.iter().map(|(id, _)| *id).collect()
}
