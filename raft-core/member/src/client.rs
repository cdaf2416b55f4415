//! Calls a cluster from a process that is not a member.

mod feed;
mod progress;
mod query;
mod writes;

use std::collections::BTreeSet;
use std::fmt;
use std::marker::PhantomData;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::Instant;
use quorate_raft_node::small::SmallMap;
use quorate_raft_node::{ClusterId, GroupId, Index, NodeId};
use quorate_tcp::{CallError, TcpCalls};

pub(crate) use self::feed::Feed;
use crate::address::{cluster_number, host_and_port};
use crate::answer::{Effect, Outcome};
use crate::calls::{self, Link, Topic};
use crate::entry::{Command, Purpose};
use crate::serve::{Ask, Reply};
use crate::settings::{CLUSTER, TIMEOUT};
use crate::writer::{self, Missed, Retries, Writer, error_of, read_response};
use crate::{App, Changes, Connections, Error, lock, standby};

/// How often a client that is in use asks for the addresses of the members.
const REFRESH: Duration = Duration::from_secs(10);
/// The timeout of a request for the addresses. A member answers it from memory.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);

const OTHER_ANSWER: &str = "the member has sent another kind of answer";

/// Calls a cluster from a process that is no member. Clones share their connections and their
/// session.
///
/// A client uses one member until that fails, and then the next one. While it is in use, it learns
/// the addresses of new members. Its writes go straight to the leader if it can reach that, and
/// concurrent ones share a request.
///
/// A client stays with the first cluster that answers it, or with
/// [`ClientSettings::cluster_id`]. It passes over the members of any other cluster. It follows a
/// [recovery](crate::Roster::recover), but not two between its calls.
///
/// ```
/// # use quorate_raft::{App, Client, ClientSettings, Error, StoreError};
/// # struct Counter(u64);
/// # impl App for Counter {
/// #     type Command = u64;
/// #     type Response = u64;
/// #     fn apply(&mut self, more: u64) -> Result<u64, StoreError> { self.0 += more; Ok(self.0) }
/// # }
/// async fn add_five() -> Result<u64, Error> {
///     let settings = ClientSettings::new(["n1.example:7000", "n2.example:7000"]);
///     Client::<Counter>::new(settings)?.write(5).await
/// }
/// ```
pub struct Client<A> {
    remote: Arc<Remote>,
    timeout: Duration,
    app: PhantomData<fn() -> A>,
}

/// The settings of a [`Client`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ClientSettings {
    /// `host:port` of one or more members.
    pub addresses: Vec<String>,
    /// As in [`Settings::cluster`](crate::Settings::cluster).
    pub cluster: String,
    /// The only cluster to use, from `member.status().raft.cluster`. The default is the first one
    /// that answers. Each group has its own id, so [`Client::group`] ignores this.
    pub cluster_id: Option<ClusterId>,
    /// Required if the members use TLS. A certificate for the name `client.<domain>` allows
    /// commands and [`Client::changes`], but no changes of the members.
    #[cfg(feature = "tls-no-provider")]
    pub tls: Option<crate::TlsOptions>,
    /// Streams of your program, for members with
    /// [`Settings::connections`](crate::Settings::connections). They exclude `tls`. The default is
    /// `None`.
    pub connections: Option<Connections>,
    /// How long a call retries. The default is 30 s.
    pub timeout: Duration,
}

impl ClientSettings {
    /// The default settings.
    pub fn new(addresses: impl IntoIterator<Item: ToString>) -> Self {
        Self {
            addresses: Vec::from_iter(addresses.into_iter().map(|address| address.to_string())),
            cluster: CLUSTER.to_owned(),
            cluster_id: None,
            #[cfg(feature = "tls-no-provider")]
            tls: None,
            connections: None,
            timeout: TIMEOUT,
        }
    }

    /// Checks the settings.
    pub(crate) fn link(&self, is_operator: bool) -> Result<Link, Error> {
        let refused = |why| Error::Refused(format!("cannot create the client: {why}"));
        if self.addresses.is_empty() {
            return Err(refused("name the address of a member".to_owned()));
        }
        for address in &self.addresses {
            host_and_port(address).map_err(refused)?;
        }
        let cluster = cluster_number(&self.cluster);
        let calls = match self.connections.clone() {
            Some(connections) => TcpCalls::with_connections(cluster, connections),
            None => TcpCalls::new(cluster),
        };
        #[cfg(feature = "tls-no-provider")]
        let calls = match self.tls.clone() {
            Some(_) if self.connections.is_some() => {
                let why =
                    "`tls` has no effect on the program's own `connections`; unset one of them";
                return Err(refused(why.to_owned()));
            }
            Some(tls) => {
                TcpCalls::with_tls(cluster, tls).map_err(|why| refused(why.to_string()))?
            }
            None => calls,
        };
        let calls = if is_operator {
            calls.for_operator(format!(
                "is not named {:?}. Use the name that its members have in `cluster` \
                 (QUORATE_CLUSTER)",
                self.cluster
            ))
        } else {
            calls
        };
        Ok(Link {
            env: standby::env(None),
            calls: calls::shared(calls, self.connections.as_ref()),
            group: None,
            timeout: self.timeout,
        })
    }
}

impl<A: App> Client<A> {
    /// Creates a client of the cluster at the addresses in `settings`.
    ///
    /// Fails if an address or a certificate is unusable. The first call connects, and needs a tokio
    /// runtime with I/O and time.
    pub fn new(settings: ClientSettings) -> Result<Self, Error> {
        let link = settings.link(false)?;
        let client = client(settings.addresses, link);
        lock(&client.remote.known).cluster = settings.cluster_id.map(|id| id.0);
        Ok(client)
    }

    /// Runs a command exactly once, like [`Member::write`](crate::Member::write).
    ///
    /// The client waits while its member makes progress: bytes of the request or the answer are on
    /// their way, or the member applies commands. After 2 s without progress, it retries at the
    /// next member, which gets twice as long. It also leaves a member that would need over half of
    /// the remaining time to catch up with the others. The timeout always stays a deadline.
    pub fn write(
        &self,
        command: A::Command,
    ) -> impl Future<Output = Result<A::Response, Error>> + Send {
        let command = Command::of::<A>(&command, Purpose::Write).map_err(Error::Refused);
        async move { read_response(&writer::write(&self.remote, command?, self.timeout).await?) }
    }

    /// Runs each command exactly once, like [`Member::write_many`](crate::Member::write_many). It
    /// is no transaction.
    pub fn write_many(
        &self,
        commands: impl IntoIterator<Item = A::Command>,
    ) -> impl Future<Output = Vec<Result<A::Response, Error>>> + Send {
        let encode = |it| Command::of::<A>(&it, Purpose::Write).map_err(Error::Refused);
        let commands = Vec::from_iter(commands.into_iter().map(encode));
        async move {
            let results = writer::write_many(&self.remote, commands, self.timeout).await;
            results.into_iter().map(|it| read_response(&it?)).collect()
        }
    }

    /// Lets [`App::query`] answer a command, without the log. It sees every write that has returned
    /// before.
    ///
    /// A query that has begun may take the whole timeout, and runs again only if its member fails
    /// or misses a ping. A member that has not begun it within 2 s drops it, and the client asks
    /// the next one, for twice as long.
    pub fn read(
        &self,
        command: A::Command,
    ) -> impl Future<Output = Result<A::Response, Error>> + Send {
        let command = Command::of::<A>(&command, Purpose::Read).map_err(Error::Refused);
        async move { read_response(&Box::pin(self.remote.read(command?, self.timeout)).await?) }
    }

    /// Lets the cluster forget the responses that it keeps for this client's retries. Call it at
    /// the end of a short-lived client whose responses are large.
    ///
    /// Without the call, the responses of the last writes stay in the state, and in its snapshots
    /// and backups, for about 10 minutes. Clones keep working.
    pub async fn close(self) -> Result<(), Error> {
        self.remote.acknowledge(self.timeout).await
    }

    /// A clone whose calls give up after `timeout` instead of [`ClientSettings::timeout`].
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self {
            timeout,
            ..self.clone()
        }
    }

    /// A client for one group of the hosts at the addresses. It shares the connections, and has a
    /// session of its own, so keep it.
    pub fn group(&self, group: GroupId) -> Self {
        let mut link = self.remote.link.clone();
        link.group = Some(group);
        link.timeout = self.timeout;
        client(self.remote.named.clone(), link)
    }

    /// Answers `query` like [`read`](Self::read), and follows all commands after that state.
    ///
    /// Each member keeps its [newest changes](crate::Settings::history_bytes) in memory, where a
    /// restart can lose them. The stream continues on another member if one fails. A member of a
    /// group keeps them only once a client has asked it. The [stream ends](Changes::next) if no
    /// member has the next change, and after a recovery.
    pub fn changes(
        &self,
        query: A::Command,
    ) -> impl Future<Output = Result<(A::Response, Changes<A>), Error>> + Send {
        let query = Command::of::<A>(&query, Purpose::Read).map_err(Error::Refused);
        async move {
            let begun = Feed::begin(&self.remote, self.timeout, None, Some(query?.bytes));
            let (feed, answer) = Box::pin(begun).await?;
            Ok((read_response(&response(answer)?)?, Changes::of(feed)))
        }
    }

    /// Like [`changes`](Self::changes) without a query: follows the commands after a
    /// [`Change::index`](crate::Change::index), or with `None`, from now on. Fails with
    /// [`Error::Refused`] if no member has them any more. A recovery or a restore gives old
    /// indexes to other commands. A silent member may have them, so that is [`Error::NotDone`].
    pub async fn changes_after(&self, index: Option<Index>) -> Result<Changes<A>, Error> {
        let (feed, _) = Box::pin(Feed::begin(&self.remote, self.timeout, index, None)).await?;
        Ok(Changes::of(feed))
    }
}

/// A client on any connections. `addresses` must not be empty.
pub fn client<A>(addresses: Vec<String>, link: Link) -> Client<A> {
    let known = Known {
        addresses: addresses.clone(),
        members: addresses.clone(),
        refresh_at: Instant::ORIGIN,
        cluster: None,
        leader: None,
        probed: None,
        stranger: None,
        excuses: SmallMap::new(),
        refused_at: SmallMap::new(),
    };
    let remote = Remote {
        link,
        named: addresses,
        known: Mutex::new(known),
        writer: Writer::default(),
    };
    Client {
        timeout: remote.link.timeout,
        remote: Arc::new(remote),
        app: PhantomData,
    }
}

struct Remote {
    link: Link,
    /// The addresses of the settings. They are never forgotten, because a name may lead to a new
    /// member.
    named: Vec<String>,
    known: Mutex<Known>,
    writer: Writer,
}

struct Known {
    /// All known addresses. Calls go to the first one.
    addresses: Vec<String>,
    /// The addresses of the members. A named address may be of one that has left.
    members: Vec<String>,
    refresh_at: Instant,
    /// The pin: the id of the only cluster that may answer.
    cluster: Option<u128>,
    /// The address for writes, after the leader has answered there.
    leader: Option<String>,
    /// The last leader that this client has tried to reach, and when.
    probed: Option<(NodeId, Instant)>,
    /// Describes the last address that was passed over, until a call succeeds.
    stranger: Option<String>,
    /// Why each address has not taken its last request, until a call succeeds.
    excuses: SmallMap<String, String>,
    /// When an address has refused a call, if that was its last answer.
    refused_at: SmallMap<String, Instant>,
}

/// Whether a request can outlast the timeout of its attempt, and until which deadline.
#[derive(Clone, Copy)]
enum Wait {
    Fixed,
    /// See [`query`].
    ForQuery(Instant),
    /// See [`progress`].
    ForProgress(Instant),
}

impl Known {
    /// One stale address may lead to another cluster or program, so only a refusal by all is final.
    fn refused(&mut self, address: &str, why: String, now: Instant) -> Missed {
        self.refused_at.retain(|_, at| now.since(*at) < REFRESH);
        self.refused_at.insert(address.to_owned(), now);
        if self
            .addresses
            .iter()
            .all(|it| self.refused_at.contains_key(it))
        {
            return Missed::Final(Error::Refused(why));
        }
        self.stranger = Some(why);
        Missed::NotDone("an address has refused the call".to_owned())
    }

    fn leave(&mut self, address: &str) {
        self.leader.take_if(|it| it == address);
        // Concurrent calls fail together. Only the first failure switches to the next address.
        if self.addresses[0] == address {
            self.addresses.rotate_left(1);
        }
    }
}

fn response(answer: Option<Outcome>) -> Result<Bytes, Error> {
    let outcome = answer.ok_or_else(|| Error::NotDone(OTHER_ANSWER.to_owned()))?;
    outcome.open().map_err(Error::NotDone)?.map_err(error_of)
}

impl Remote {
    async fn read(&self, command: Command, timeout: Duration) -> Result<Bytes, Error> {
        let since = command.since;
        let command = command.bytes;
        response(
            match self.retry(&Ask::Read { since, command }, timeout).await? {
                Reply::Answer(Effect::Settled(outcome)) => Some(outcome),
                _ => None,
            },
        )
    }

    /// Repeats a request without an effect, until a member answers or each member is unable to.
    async fn retry(&self, ask: &Ask, timeout: Duration) -> Result<Reply, Error> {
        debug_assert!(matches!(ask, Ask::Read { .. } | Ask::Changes { .. }));
        let unable = &Mutex::new(BTreeSet::new());
        let mut retries = Retries::within(&self.link, timeout);
        let wait = match ask {
            Ask::Changes { query: None, .. } => Wait::Fixed,
            _ => Wait::ForQuery(retries.deadline()),
        };
        let attempt = |patience| async move {
            let address = lock(&self.known).addresses[0].clone();
            let why = match self.ask(&address, ask, patience, wait).await? {
                Reply::Unable(why) => why,
                reply => return Ok(reply),
            };
            let known = lock(&self.known);
            let mut unable = lock(unable);
            unable.insert(address);
            if known.members.iter().all(|it| unable.contains(it)) {
                return Err(Missed::Final(Error::Refused(why)));
            }
            Err(Missed::NotDone(why))
        };
        retries.repeat(attempt).await
    }

    /// Asks the member in use. After a failure, the next call asks another one.
    async fn ask(
        &self,
        address: &str,
        ask: &Ask,
        patience: Duration,
        wait: Wait,
    ) -> Result<Reply, Missed> {
        self.refresh(address, patience).await;
        let reply = self.call(address, ask, patience, wait).await;
        let mut known = lock(&self.known);
        let stranger = known.stranger.take();
        known.refused_at.remove(address);
        known.excuses.remove(address);
        let mut missed = match reply {
            Ok(reply @ (Reply::Answer(_) | Reply::Changes(..) | Reply::Bundle(..))) => {
                known.excuses.clear();
                return Ok(reply);
            }
            Ok(Reply::Unable(why)) => {
                known.leave(address);
                known.excuses.insert(address.to_owned(), why.clone());
                return Ok(Reply::Unable(why));
            }
            Ok(Reply::Refused(why)) => Missed::Final(Error::Refused(why)),
            Ok(Reply::OtherCluster(theirs)) => {
                let [theirs, ours] = [theirs, known.cluster.unwrap_or(0)].map(ClusterId);
                known.stranger = Some(format!(
                    "{address} belongs to the cluster {theirs}, but this client uses {ours}. \
                     Start the members of {ours}, or create a client for {theirs}"
                ));
                Missed::NotDone("another cluster has answered".to_owned())
            }
            Ok(Reply::TooOld(member)) => Missed::Final(Error::NeedsUpgrade(vec![member])),
            Ok(_) => Missed::Unknown(format!("{address} sent another answer")),
            Err(CallError::NotSent(why)) => {
                known.excuses.insert(address.to_owned(), why.clone());
                Missed::NotDone(why)
            }
            Err(CallError::Refused(why) | CallError::Unsupported(why)) => {
                known.refused(address, why, self.link.env.now())
            }
            Err(error) => Missed::Unknown(error.to_string()),
        };
        // The caller sees only the last failure, which may be that of another address.
        known.stranger = known.stranger.take().or(stranger);
        if let Missed::NotDone(why) | Missed::Unknown(why) = &mut missed {
            let excuses = known
                .addresses
                .iter()
                .filter_map(|it| known.excuses.get(it));
            for other in known.stranger.iter().chain(excuses) {
                if !why.contains(other) {
                    *why = format!("{why}; {other}");
                }
            }
        }
        known.leave(address);
        Err(missed)
    }

    /// Sends a request with the pin, and pins the cluster that answers.
    async fn call(
        &self,
        address: &str,
        ask: &Ask,
        patience: Duration,
        wait: Wait,
    ) -> Result<Reply, CallError> {
        debug_assert!(!matches!(ask, Ask::Pinned(..)));
        let pin = lock(&self.known).cluster;
        let pinned = Ask::Pinned(pin, Box::new(ask.clone()));
        let reply = match wait {
            Wait::ForQuery(deadline) => {
                Box::pin(self.query(address, &pinned, patience, deadline)).await
            }
            Wait::ForProgress(deadline) => {
                self.await_progress(address, &pinned, patience, deadline)
                    .await
            }
            Wait::Fixed => {
                self.link
                    .ask(address, Topic::Commands, &pinned, patience)
                    .await
            }
        };
        let (theirs, reply) = match reply {
            Ok(Reply::Pinned(theirs, answer)) => (theirs, Reply::Answer(answer)),
            Ok(reply @ Reply::Bundle(Some(theirs), ..)) => (theirs, reply),
            reply => return reply,
        };
        let ours = &mut lock(&self.known).cluster;
        // A concurrent call has pinned another cluster meanwhile.
        if *ours != pin && *ours != Some(theirs) {
            let why = format!("{address} has answered for another cluster");
            return Err(CallError::Unanswered(why));
        }
        *ours = Some(theirs);
        Ok(reply)
    }

    async fn refresh(&self, address: &str, patience: Duration) {
        let now = self.link.env.now();
        {
            let mut known = lock(&self.known);
            if now < known.refresh_at {
                return;
            }
            known.refresh_at = now.saturating_add(REFRESH);
        }
        let patience = patience.min(REFRESH_TIMEOUT);
        let reply = Box::pin(self.call(address, &Ask::Members, patience, Wait::Fixed)).await;
        let mut known = lock(&self.known);
        match reply {
            Ok(Reply::Members(members)) if !members.is_empty() => {
                let is_kept =
                    |known: &String| members.contains(known) || self.named.contains(known);
                known.addresses.retain(is_kept);
                known.members.clone_from(&members);
                for member in members {
                    if !known.addresses.contains(&member) {
                        known.addresses.push(member);
                    }
                }
            }
            // A new cluster has no addresses yet, or the member is down.
            _ => known.refresh_at = now.saturating_add(REFRESH_TIMEOUT),
        }
    }
}

impl<A> Clone for Client<A> {
    fn clone(&self) -> Self {
        Self {
            remote: Arc::clone(&self.remote),
            timeout: self.timeout,
            app: PhantomData,
        }
    }
}

impl<A> fmt::Debug for Client<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("addresses", &self.remote.named)
            .finish_non_exhaustive()
    }
}
