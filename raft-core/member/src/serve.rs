//! The requests of a [`Client`](crate::Client), and how a member answers them. The member makes one
//! attempt, and the client retries.

mod bundle;
mod probe;

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quorate_raft_node::health::Condition;
use quorate_raft_node::{Index, NodeId, ReadAt, ReadLevel, Thread};
use quorate_tcp::{CallError, Origin};
use serde::{Deserialize, Serialize};

pub(crate) use self::bundle::Clients;
pub(crate) use self::probe::Prober;
use crate::Error;
use crate::agreement::Question;
use crate::answer::{Effect, Failure, Outcome};
use crate::audience::Audience;
use crate::calls::{Boxed, Request, Topic, reply};
use crate::discovery::Card;
use crate::entry::{Command, Purpose, Session, Ticket};
use crate::history::Page;
use crate::leading::caught;
use crate::local::Local;
use crate::replica::Replica;
use crate::start::machine;
use crate::writer::{Missed, Route};

/// The longest answer to a call.
const MAX_ANSWER_BYTES: usize = 32 << 20;

#[derive(Clone, Deserialize, Serialize)]
pub(crate) enum Ask {
    /// The addresses of the members.
    Members,
    Open {
        key: u64,
    },
    Write {
        ticket: Ticket,
        since: u32,
        command: Bytes,
    },
    Read {
        since: u32,
        command: Bytes,
    },
    Card,
    /// One of the other requests, only for the cluster with this id. `None` accepts any cluster.
    /// Commands need a pin.
    Pinned(Option<u128>, Box<Self>),
    /// See [`Local::hash`].
    Hash(Option<Index>, Option<u64>),
    /// No quorum had the same hash at this marker.
    Tie(Index),
    Compare(Question),
    Snapshot,
    /// The changes after an index or after the current state, which also answers `query`. If there
    /// are none, the member waits for one.
    Changes {
        after: Option<Index>,
        query: Option<Bytes>,
        wait: Duration,
    },
    /// A pinned request with a query. The member drops it unless the query begins within this time.
    BeginWithin(Duration, Box<Self>),
    /// Whether a client should keep waiting for its query or its bundle. With a pin, the answer
    /// is [`Reply::Applying`].
    Ping,
    /// Like `Card`, with all that a start needs. A member answers it while it loads or waits, too.
    StartCard,
    /// [Packed](crate::packed) writes, or a [`probe`].
    Bundle(Bytes),
    /// The outcomes of these sequence numbers, which did not fit into the answer to their bundle.
    Outcomes(Session, Vec<u64>),
    /// Whether the client may move its writes to the leader. Fails unless the member takes writes.
    Leader,
    /// Frees the responses that the ticket acknowledges.
    Acknowledge(Ticket),
}

#[derive(Deserialize, Serialize)]
pub(crate) enum Reply {
    Members(Vec<String>),
    Answer(Effect),
    /// This member is older than the command, and has not proposed it.
    TooOld(NodeId),
    Card(Card),
    /// The answer to [`Ask::Pinned`], with the id of the cluster.
    Pinned(u128, Effect),
    /// This member belongs to the cluster with this id, and has ignored the request.
    OtherCluster(u128),
    /// The hash or the index of a state.
    Number(NodeId, u64),
    /// With the id of the cluster, and the answer to the query.
    Changes(u128, Page, Option<Outcome>),
    /// Every member would refuse the request.
    Refused(String),
    /// This member cannot answer, also later. Another one may.
    Unable(String),
    Pong,
    StartCard(Box<machine::Card>),
    /// The id of the cluster, the leader if that is another member, and the
    /// [packed](crate::packed) results.
    Bundle(Option<u128>, Option<NodeId>, Bytes),
    /// This many packed results, for the first sequence numbers.
    Outcomes(usize, Bytes),
    /// The address of the leader, if that is another member and has room for the client.
    Leader(Option<String>),
    /// In place of `Pong`: this member, and the last command that it has begun.
    Applying(NodeId, Index),
}

pub(crate) fn answer<'a>(
    local: &'a Local,
    request: &'a Request,
) -> Boxed<'a, Result<Bytes, CallError>> {
    Box::pin(async move {
        debug_assert_eq!(request.group, local.link.group);
        let (begin_within, ask) = match request.body()? {
            Ask::BeginWithin(limit, ask) => (Some(limit), *ask),
            ask => (None, ask),
        };
        let (pin, ask) = match ask {
            Ask::Pinned(pin, ask) => (Some(pin), *ask),
            ask => (None, ask),
        };
        // Before the session: another cluster would call it expired, and open a new one.
        if let Some(Some(pin)) = pin {
            match local.roster.clusters() {
                ours if ours.contains(&Some(pin)) => {}
                [Some(other), _] => return reply(&Reply::OtherCluster(other)),
                [None, _] => Err(CallError::NotSent("it has no cluster yet".to_owned()))?,
            }
        }
        if let Ask::Bundle(writes) = &ask {
            let answer = bundle::answer(local, writes, request.origin);
            return reply(&answer.await.map_err(call_error)?);
        }
        if pin.is_none() {
            refuse_old_client(&ask)?;
        }
        let is_write = matches!(ask, Ask::Write { .. });
        let send = |answer| match answer {
            Reply::Answer(answer) => reply(&match local.roster.clusters()[0] {
                Some(cluster) => Reply::Pinned(cluster, answer),
                None => Reply::Answer(answer),
            }),
            Reply::Applying(..) if pin.is_none() => reply(&Reply::Pong),
            other => reply(&other),
        };
        let handled = handle(local, ask, request.origin, begin_within);
        // The application's code runs here only before a command is proposed.
        let bytes = match caught(handled).await {
            Ok(Ok(answer)) => send(answer),
            Ok(Err(Missed::Final(Error::Refused(why)))) => send(Reply::Refused(why)),
            Ok(Err(Missed::Final(Error::NeedsUpgrade(_)))) => {
                send(Reply::TooOld(local.roster.id()))
            }
            Ok(Err(missed)) => Err(call_error(missed)),
            Err(panic) => send(Reply::Refused(format!("the program has panicked: {panic}"))),
        }?;
        if bytes.len() <= MAX_ANSWER_BYTES {
            return Ok(bytes);
        }
        let why = too_long(bytes.len());
        send(if is_write {
            settled(Failure::ResponseNotEncoded(why).into())
        } else {
            Reply::Refused(why)
        })
    })
}

/// A client that sends its commands without a pin cannot read all responses.
fn refuse_old_client(ask: &Ask) -> Result<(), CallError> {
    let why = || "this client runs a release of Quorate before 0.1.4; upgrade it".to_owned();
    match ask {
        Ask::Open { .. } | Ask::Read { .. } => Err(CallError::Refused(why())),
        // An earlier attempt may have run. After a refusal, that client would report that none has.
        Ask::Write { .. } => Err(CallError::NotSent(why())),
        _ => Ok(()),
    }
}

fn call_error(missed: Missed) -> CallError {
    match missed {
        Missed::Unknown(why) => CallError::Unanswered(why),
        Missed::NotDone(why) => CallError::NotSent(why),
        // This member has stopped, but another one may answer.
        Missed::Final(error) => CallError::NotSent(error.to_string()),
    }
}

fn too_long(bytes: usize) -> String {
    format!("the answer has {bytes} bytes, and the limit is {MAX_ANSWER_BYTES}. Ask for less")
}

/// The client of a stalled follower would wait for its timeout, although other members can answer.
fn check_stall(local: &Local) -> Result<(), Missed> {
    match local.roster.stall_of_follower() {
        Some(stall) => Err(Missed::NotDone(format!("{} {stall}", local.roster.id()))),
        None => Ok(()),
    }
}

/// `begin_within` is the limit for a query.
fn handle(
    local: &Local,
    ask: Ask,
    origin: Origin,
    begin_within: Option<Duration>,
) -> Boxed<'_, Result<Reply, Missed>> {
    Box::pin(async move {
        let patience = local.link.timeout;
        if matches!(
            ask,
            Ask::Open { .. }
                | Ask::Write { .. }
                | Ask::Read { .. }
                | Ask::Changes { .. }
                | Ask::Leader
        ) {
            check_stall(local)?;
        }
        Ok(match ask {
            Ask::Pinned(..) => Reply::Refused("the request has two pins".to_owned()),
            Ask::BeginWithin(..) => {
                Reply::Refused("the request has a misplaced time limit".to_owned())
            }
            Ask::Bundle(_) => unreachable!("a bundle has its own answer"),
            Ask::Outcomes(session, sequences) => local.clients.page(session, &sequences),
            Ask::Leader => Reply::Leader(bundle::address_of_leader(local).await?),
            // A query may hang with the disk. A state machine also stalls while a slow query runs.
            Ask::Ping => match local.roster.stall_of_follower() {
                Some(stall @ Condition::DiskStalls) => {
                    return Err(Missed::NotDone(format!("it {stall}")));
                }
                _ => Reply::Applying(local.roster.id(), local.node.applying()),
            },
            Ask::StartCard => match local.roster.desk() {
                Some(desk) => Reply::StartCard(desk.card().into()),
                None => Reply::Card(Card::of(local).await),
            },
            Ask::Card => Reply::Card(Card::of(local).await),
            Ask::Members => Reply::Members(addresses(local)),
            Ask::Hash(..) | Ask::Tie(_) | Ask::Compare(_) | Ask::Snapshot
                if origin != Origin::Node =>
            {
                Reply::Refused("only a member may ask for that".to_owned())
            }
            Ask::Snapshot => Reply::Number(local.roster.id(), local.snapshot(patience).await?),
            Ask::Hash(at, usual) => {
                Reply::Number(local.roster.id(), local.hash(at, usual, patience).await?)
            }
            Ask::Compare(question) => {
                Reply::Number(local.roster.id(), local.answer(question, patience).await?)
            }
            Ask::Tie(at) => {
                local.note_comparison(at, true).await?;
                Reply::Number(local.roster.id(), at.0)
            }
            Ask::Read { since, .. } if since > local.program.version => {
                Reply::TooOld(local.roster.id())
            }
            Ask::Open { key } => Reply::Answer(local.open_session(key, patience).await?),
            Ask::Write {
                ticket,
                since,
                command,
            } => {
                let write = (ticket, bundle::check(local, since, command)?);
                let mut effects = local.propose_writes(vec![write], patience).await?;
                Reply::Answer(effects.remove(0)?)
            }
            Ask::Acknowledge(ticket) => {
                let write = (ticket, Command::never_run());
                let mut effects = local.propose_writes(vec![write], patience).await?;
                Reply::Answer(effects.remove(0)?)
            }
            Ask::Read { command, .. } => {
                let command = (local.program.check)(command, Purpose::Read);
                let command = command
                    .map_err(|why| Missed::Final(Error::Refused(why)))?
                    .bytes;
                let view = Arc::new(move |replica: &Replica, _| query(replica, &command));
                let read = read_for_client(local, view, begin_within);
                read.await?.map_or_else(|failed| failed, settled)
            }
            Ask::Changes { after, query, wait } => {
                changes(local, after, query, wait.min(patience), begin_within).await?
            }
        })
    })
}

impl Local {
    /// Like [`ask_each`](Self::ask_each), for all members.
    pub(crate) async fn ask_all(
        &self,
        ask: Ask,
        patience: Duration,
    ) -> Result<BTreeMap<NodeId, u64>, Missed> {
        let (members, _) = self.members();
        self.ask_each(members.members(), ask, patience).await
    }

    /// Asks one member after the other for a [`Reply::Number`], all within `patience`.
    pub(crate) async fn ask_each(
        &self,
        ids: &[NodeId],
        ask: Ask,
        patience: Duration,
    ) -> Result<BTreeMap<NodeId, u64>, Missed> {
        debug_assert!(matches!(
            ask,
            Ask::Hash(..) | Ask::Tie(_) | Ask::Compare(_) | Ask::Snapshot
        ));
        let env = &self.link.env;
        let (_, places) = self.members();
        let deadline = env.now().saturating_add(patience);
        let mut numbers = BTreeMap::new();
        let pinned = Ask::Pinned(self.roster.clusters()[0], Box::new(ask.clone()));
        for &id in ids {
            let failed = |why: &str| Missed::NotDone(format!("cannot ask {id}: {why}"));
            let left = deadline.since(env.now());
            let reply = if id == self.roster.id() {
                let own = handle(self, ask.clone(), Origin::Node, None);
                Ok(env
                    .timeout(left, own)
                    .await
                    .map_err(|_| failed("it is busy"))??)
            } else {
                let address = places.get(&id).ok_or_else(|| failed("it has no address"))?;
                self.link.ask(address, Topic::Commands, &pinned, left).await
            };
            match reply {
                Ok(Reply::Number(found, number)) if found == id => numbers.insert(id, number),
                Ok(Reply::Refused(why))
                | Err(CallError::Refused(why) | CallError::Unsupported(why)) => {
                    return Err(Missed::Final(Error::Refused(format!("on {id}, {why}"))));
                }
                Ok(_) => return Err(failed("another member has its address")),
                Err(error) => return Err(failed(&error.to_string())),
            };
        }
        Ok(numbers)
    }
}

const fn settled(outcome: Outcome) -> Reply {
    Reply::Answer(Effect::Settled(outcome))
}

fn query(replica: &Replica, command: &[u8]) -> Result<Outcome, Reply> {
    match replica.query(command) {
        Ok(Some(outcome)) => Ok(outcome),
        Ok(None) => Err(Reply::Refused(
            "`App::query` does not answer this command. Use `Client::write`".to_owned(),
        )),
        Err(error) => Err(Reply::Unable(format!("the query has failed: {error}"))),
    }
}

/// A linearizable read. If it has not begun within the limit, it never runs here, so the client can
/// ask another member. Once it has begun, only the client's timeout limits it.
async fn read_for_client<R: Send + 'static>(
    local: &Local,
    view: Arc<impl Fn(&Replica, ReadAt) -> R + Send + Sync + 'static>,
    begin_within: Option<Duration>,
) -> Result<R, Missed> {
    let level = ReadLevel::Linearizable;
    let Some(limit) = begin_within else {
        return local
            .attempt_read(Audience::User, level, view, local.link.timeout)
            .await;
    };
    // The apply thread and the timer race for the read. The first one to claim it decides.
    let is_claimed = Arc::new(AtomicBool::new(false));
    let claim = move || !is_claimed.swap(true, Ordering::Relaxed);
    let claim_to_run = claim.clone();
    let view = move |replica: &Replica, at| claim_to_run().then(|| view(replica, at));
    let view = Arc::new(view);
    let read = local.attempt_read_on(Thread::Apply, Audience::User, level, view, Duration::MAX);
    let mut read = pin!(read);
    let value = match local.link.env.timeout(limit, &mut read).await {
        Ok(value) => value?,
        Err(_) if claim() => None,
        Err(_) => read.await?,
    };
    let id = local.roster.id();
    value.ok_or_else(|| local.unanswered(format!("{id} has not begun a read within {limit:.1?}")))
}

async fn changes(
    local: &Local,
    after: Option<Index>,
    command: Option<Bytes>,
    wait: Duration,
    begin_within: Option<Duration>,
) -> Result<Reply, Missed> {
    let history_bytes = local.settings.history_bytes;
    let view = Arc::new(move |replica: &Replica, at: ReadAt| {
        let answer = command.as_ref().map(|it| query(replica, it));
        let mut history = replica.history.borrow_mut();
        history.max_bytes = Some(history_bytes);
        let last = replica.control.command_index(at.applied);
        let page = history.page(after.unwrap_or(last), last);
        Ok((
            page.map_err(Reply::Unable)?,
            answer.transpose()?,
            history.wait(),
        ))
    });
    // A member that is cut off must not say that nothing happens.
    let mut seen = read_for_client(local, Arc::clone(&view), begin_within).await?;
    if let Ok((page, _, changed)) = &mut seen
        && page.changes.is_empty()
        && !wait.is_zero()
        && local.link.env.timeout(wait, changed).await.is_ok()
    {
        let read = local.attempt_read(Audience::User, ReadLevel::Local, view, local.link.timeout);
        seen = read.await?;
    }
    let cluster = local.roster.clusters()[0];
    let cluster = cluster.ok_or_else(|| Missed::NotDone("it has no cluster yet".to_owned()))?;
    Ok(seen.map_or_else(
        |failed| failed,
        |(page, answer, _)| Reply::Changes(cluster, page, answer),
    ))
}

fn addresses(local: &Local) -> Vec<String> {
    let members = local.node.status().raft.membership;
    let addresses = members
        .contacts()
        .iter()
        .map(|(_, contact)| &contact.address);
    addresses
        .filter(|address| !address.is_empty())
        .cloned()
        .collect()
}
