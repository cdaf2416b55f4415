//! The peers, which can change at run time.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, ready};

use quorate_clocks::NodeId;
use quorate_clocks::internal::lock;
use quorate_transport::LaneGroup;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::{debug, error};

use crate::dial::Dialer;
use crate::peer::{Known, Peer};
use crate::peers_file::PeersFile;
use crate::setup::Setup;

/// More than any cluster needs. Each peer has two connections in each direction.
pub(crate) const MAX_PEERS: usize = 4_096;

/// More than the longest host name with a port.
const MAX_ADDRESS_BYTES: usize = 300;

/// Adds, moves and removes peers while the transport works. Cheap to clone.
///
/// Two nodes can talk when each has the other among its peers. The address of a peer comes from one
/// of three sources. The first one that has the peer wins:
///
/// 1. [`set`](Self::set), called by you. A [`peers_file`](crate::TcpOptions::peers_file) saves
///    these addresses.
/// 2. [`Transport::connect`](quorate_transport::Transport::connect), called by the protocol.
/// 3. [`TcpOptions::peers`](crate::TcpOptions::peers). If the protocol knows another address, both
///    are tried in turn.
///
/// **With `quorate-raft-node`, the membership contains the addresses of the members**, and the node
/// tells them to the transport. Call `set` only if the membership is wrong, and no leader can
/// correct it. Once it can, [`remove`](Self::remove) the address again.
///
/// **With a protocol that does not know addresses**, call `set` for a new node on every running
/// node, and then add the node to the protocol. To remove a node, remove it from the protocol
/// first. Use a `peers_file`, because a restarted node knows only the peers in its options and in
/// this file.
///
/// ```
/// # use quorate_tcp::{TcpOptions, TcpTransport};
/// # use quorate_transport::bulk::BulkMessage;
/// use quorate_clocks::NodeId;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// # let data = directory.path();
/// # let mut options = TcpOptions::new(NodeId(1), 1, "127.0.0.1:0".parse()?, [].into());
/// options.peers_file = Some(data.join("peers")); // `bind` reads it, each change writes it
/// let transport = TcpTransport::<BulkMessage>::bind(options).await?;
/// let peers = transport.peers();
/// tokio::spawn(async move { transport.close().await }); // usually your driver
///
/// peers.set(NodeId(4), "quorate-4.internal:4000")?;
/// assert_eq!(peers.addresses()[&NodeId(4)], "quorate-4.internal:4000");
/// assert!(peers.remove(NodeId(4)));
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct TcpPeers(Arc<Shared>);

struct Shared {
    setup: Arc<Setup>,
    runtime: Handle,
    known: watch::Sender<Known>,
    /// The tasks that dial the peers.
    dialers: Mutex<JoinSet<()>>,
    /// Locked during each change, and always before `dialers`.
    addresses: Mutex<Addresses>,
}

/// The addresses of the peers, by their source.
struct Addresses {
    /// From [`TcpPeers::set`].
    set: BTreeMap<NodeId, String>,
    /// From [`Transport::connect`](quorate_transport::Transport::connect).
    connected: BTreeMap<NodeId, String>,
    /// From [`TcpOptions::peers`](crate::TcpOptions::peers).
    options: BTreeMap<NodeId, String>,
    /// Saves what [`TcpPeers::set`] and [`TcpPeers::remove`] change.
    file: Option<PeersFile>,
}

impl Addresses {
    /// The address to dial.
    fn of(&self, peer: NodeId) -> Option<&String> {
        let sources = [&self.set, &self.connected, &self.options];
        sources.into_iter().find_map(|source| source.get(&peer))
    }

    /// The address from the options, if the protocol has another one for the peer.
    fn other_than(&self, peer: NodeId, address: &String) -> Option<&String> {
        let is_set = self.set.contains_key(&peer);
        let options = self.options.get(&peer).filter(|_| !is_set);
        options.filter(|options| *options != address)
    }

    /// Whether a restarted node knows that address without the protocol.
    fn is_saved(&self, peer: NodeId, address: &String) -> bool {
        let saved = self.set.get(&peer).or_else(|| self.options.get(&peer));
        saved == Some(address)
    }
}

impl TcpPeers {
    /// Starts to dial the peers from the options and the file. Must be called within a tokio
    /// runtime.
    pub(crate) fn new(
        setup: Arc<Setup>,
        mut options: BTreeMap<NodeId, String>,
        file: Option<PeersFile>,
    ) -> Result<Self, PeerError> {
        let set = file.as_ref().map(|file| file.apply(&mut options));
        let mut set = set.unwrap_or_default();
        set.remove(&setup.id());
        options.remove(&setup.id());
        let peers = Self(Arc::new(Shared {
            setup,
            runtime: Handle::current(),
            known: watch::Sender::default(),
            dialers: Mutex::default(),
            addresses: Mutex::new(Addresses {
                set,
                connected: BTreeMap::new(),
                options,
                file,
            }),
        }));
        let addresses = peers.lock();
        for peer in addresses.set.keys().chain(addresses.options.keys()) {
            peers.check_room(*peer)?;
            peers.follow(*peer, &addresses);
        }
        drop(addresses);
        Ok(peers)
    }

    /// Adds `peer`, or moves it to a new address. `address` is `host:port`.
    ///
    /// The node dials the peer at once. If the address of a known peer changes, its old connections
    /// end and the messages on them may be lost. This node itself is ignored, so you can pass the
    /// same list to all nodes.
    ///
    /// With a [`peers_file`](crate::TcpOptions::peers_file), this waits until the change is
    /// durable.
    ///
    /// # Errors
    ///
    /// The address is invalid, there are already 4,096 peers, or the file cannot be written. Then
    /// nothing changes.
    pub fn set(&self, peer: NodeId, address: impl Into<String>) -> Result<(), PeerError> {
        let address = address.into();
        check(peer, &address)?;
        if peer == self.0.setup.id() {
            return Ok(());
        }
        let mut addresses = self.lock();
        self.check_room(peer)?;
        let is_saved = addresses.is_saved(peer, &address);
        if let Some(file) = &mut addresses.file
            && !is_saved
        {
            file.set(peer, &address)?;
        }
        addresses.set.insert(peer, address);
        self.follow(peer, &addresses);
        Ok(())
    }

    /// Removes `peer`. Returns `false` if it was unknown.
    ///
    /// Its connections end, and messages that wait to be sent to it are lost. Messages that have
    /// arrived can still be received. Removing a peer also forgets its
    /// [incarnation](crate::TcpOptions::incarnation).
    ///
    /// If the protocol has [connected](quorate_transport::Transport::connect) the peer, this only
    /// removes the address that you have [`set`](Self::set): the node dials the peer again, at the
    /// address from the protocol. Otherwise the peer is refused from then on.
    ///
    /// With a [`peers_file`](crate::TcpOptions::peers_file), this waits until the change is
    /// durable. If the file cannot be written, the log contains an error, and the next change
    /// writes the file again. A node that restarts before that knows the peer again.
    pub fn remove(&self, peer: NodeId) -> bool {
        let mut addresses = self.lock();
        let is_connected = addresses.connected.contains_key(&peer);
        addresses.set.remove(&peer);
        if !is_connected {
            addresses.options.remove(&peer);
        }
        if !self.replace(peer, &addresses) {
            return false;
        }
        let Some(file) = &mut addresses.file else {
            return true;
        };
        let saved = if is_connected {
            file.forget(peer)
        } else {
            file.remove(peer)
        };
        if let Err(reason) = saved {
            let path = file.path().display();
            error!(
                %peer, %path, %reason,
                "cannot save that a peer was removed; this node knows it again after a restart, \
                 unless a later change is saved"
            );
        }
        true
    }

    /// Adds or moves a peer for the protocol. The address has no effect while the peer has one from
    /// [`set`](Self::set).
    pub(crate) fn connect(&self, peer: NodeId, address: &str) -> Result<(), PeerError> {
        check(peer, address)?;
        if peer == self.0.setup.id() {
            return Ok(());
        }
        let mut addresses = self.lock();
        self.check_room(peer)?;
        addresses.connected.insert(peer, address.to_owned());
        self.follow(peer, &addresses);
        Ok(())
    }

    /// Removes a peer for the protocol, unless it has an address from [`set`](Self::set).
    pub(crate) fn disconnect(&self, peer: NodeId) {
        let mut addresses = self.lock();
        addresses.connected.remove(&peer);
        addresses.options.remove(&peer);
        if let Some(address) = addresses.set.get(&peer) {
            debug!(
                %peer,
                address,
                "the protocol has disconnected a peer; it stays until TcpPeers::remove is called"
            );
        }
        self.follow(peer, &addresses);
    }

    fn check_room(&self, peer: NodeId) -> Result<(), PeerError> {
        let known = self.0.known.borrow();
        if known.len() < MAX_PEERS || known.contains_key(&peer) {
            return Ok(());
        }
        Err(PeerError::TooMany {
            peer,
            limit: MAX_PEERS,
        })
    }

    /// Dials the peer at its current address, if that has changed.
    fn follow(&self, peer: NodeId, addresses: &Addresses) {
        let address = addresses.of(peer);
        let has_changed = {
            let known = self.0.known.borrow();
            known.get(&peer).map(|known| &known.address) != address
        };
        if has_changed {
            self.replace(peer, addresses);
        }
    }

    /// Forgets the state of `peer`, and begins anew if there is an address. Returns whether the
    /// peer was known.
    fn replace(&self, peer: NodeId, addresses: &Addresses) -> bool {
        let new = addresses.of(peer).map(|address| {
            let other = addresses.other_than(peer, address).cloned();
            Arc::new(Peer::new(&self.0.setup, peer, address.clone(), other))
        });
        let mut old = None;
        self.0.known.send_if_modified(|known| {
            if new.is_none() && !known.contains_key(&peer) {
                return false;
            }
            let known = Arc::make_mut(known);
            old = match &new {
                Some(new) => known.insert(peer, Arc::clone(new)),
                None => known.remove(&peer),
            };
            true
        });
        if let Some(old) = &old {
            old.dismiss();
        }
        if let Some(new) = new {
            self.0.setup.strangers.forget(peer);
            self.dial(&new);
        }
        old.is_some()
    }

    fn dial(&self, peer: &Arc<Peer>) {
        let mut dialers = self.dialers();
        // Forget the tasks of removed peers.
        while dialers.try_join_next().is_some() {}
        for group in LaneGroup::ALL {
            let dialer = Dialer::new(Arc::clone(&self.0.setup), Arc::clone(peer), group);
            dialers.spawn_on(dialer.run(), &self.0.runtime);
        }
    }

    /// Returns the address of each peer.
    pub fn addresses(&self) -> BTreeMap<NodeId, String> {
        let known = self.known();
        let address = |(id, peer): (&NodeId, &Arc<Peer>)| (*id, peer.address.clone());
        known.iter().map(address).collect()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Known> {
        self.0.known.subscribe()
    }

    pub(crate) fn known(&self) -> Known {
        Arc::clone(&self.0.known.borrow())
    }

    /// Ready when no task dials any more. Call it after the transport has begun to close.
    pub(crate) fn poll_end(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut dialers = self.dialers();
        while ready!(dialers.poll_join_next(cx)).is_some() {}
        Poll::Ready(())
    }

    /// Stops all tasks that dial.
    pub(crate) fn abort(&self) {
        self.dialers().abort_all();
    }

    /// Prevents other changes of the peers. No foreign code runs under these locks.
    fn lock(&self) -> MutexGuard<'_, Addresses> {
        lock(&self.0.addresses)
    }

    fn dialers(&self) -> MutexGuard<'_, JoinSet<()>> {
        lock(&self.0.dialers)
    }
}

impl fmt::Debug for TcpPeers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TcpPeers").field(&self.addresses()).finish()
    }
}

/// Checks that `address` is `host:port`.
pub(crate) fn check(peer: NodeId, address: &str) -> Result<(), PeerError> {
    let port = address.rsplit_once(':').map(|(_, port)| port.parse());
    let is_one_word = !address.contains(|char: char| char.is_whitespace() || char.is_control());
    match port {
        Some(Ok(1..=u16::MAX)) if is_one_word && address.len() <= MAX_ADDRESS_BYTES => Ok(()),
        _ => Err(PeerError::Address {
            peer,
            address: address.to_owned(),
        }),
    }
}

/// Why [`TcpPeers::set`] failed.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum PeerError {
    /// The address is not `host:port`.
    #[error(
        "the address of {peer} is \"{address}\"; it must be host:port with a port from 1 to 65535"
    )]
    Address { peer: NodeId, address: String },
    /// There are too many peers.
    #[error(
        "cannot add {peer}: the limit is {limit} peers; remove those that are gone with \
         TcpPeers::remove"
    )]
    TooMany { peer: NodeId, limit: usize },
    /// The address cannot be saved, so the peer was not changed.
    #[error(
        "cannot save the address of {peer} to {}: {reason}; the peer was not changed",
        path.display()
    )]
    NotStored {
        peer: NodeId,
        /// The [`peers_file`](crate::TcpOptions::peers_file).
        path: PathBuf,
        reason: io::ErrorKind,
    },
}
