//! Decides which incoming connections of a node are valid.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use quorate_clocks::Incarnation;
use quorate_clocks::internal::lock;
use quorate_transport::LaneGroup;
use tokio::sync::oneshot;

/// Keeps one incoming connection of a node for each lane group.
///
/// If a host crashes, its old connections look alive. So a new connection replaces the old one of
/// its group, and a newer incarnation replaces all of them. An older incarnation is refused.
///
/// A process with a newer incarnation may be the wrong one: a removed node that still runs, while a
/// new node has its id. So the process that answers at the peer's address wins, whatever its
/// incarnation.
#[derive(Default)]
pub(crate) struct Registry(Mutex<State>);

#[derive(Default)]
struct State {
    /// The peer was removed or moved, or a stranger became a peer.
    is_closed: bool,
    incarnation: Incarnation,
    /// The incarnation of another process with this id, which is not at the peer's address.
    elsewhere: Option<Incarnation>,
    connections: BTreeMap<LaneGroup, Connection>,
    /// The serial number of the last connection.
    serial: u64,
}

struct Connection {
    serial: u64,
    /// Dropping this ends the connection.
    _alive: oneshot::Sender<()>,
}

/// Why a connection is refused.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum NotAdmitted {
    /// The peer was removed during the handshake.
    Removed,
    /// The peer has already connected with this newer incarnation.
    Older { known: Incarnation },
    /// At the peer's address, there is a process with this older incarnation.
    Elsewhere { known: Incarnation },
}

impl Registry {
    /// Admits a connection, unless its incarnation is too old.
    pub(crate) fn admit(
        self: &Arc<Self>,
        incarnation: Incarnation,
        group: LaneGroup,
    ) -> Result<Admission, NotAdmitted> {
        let mut state = lock(&self.0);
        if state.is_closed {
            return Err(NotAdmitted::Removed);
        }
        let known = state.incarnation;
        if incarnation < known {
            return Err(NotAdmitted::Older { known });
        }
        if state.elsewhere.is_some_and(|other| incarnation >= other) {
            return Err(NotAdmitted::Elsewhere { known });
        }
        if incarnation > state.incarnation {
            state.incarnation = incarnation;
            state.connections.clear();
        }
        state.serial += 1;
        let serial = state.serial;
        let (alive, ended) = oneshot::channel();
        let connection = Connection {
            serial,
            _alive: alive,
        };
        state.connections.insert(group, connection);
        Ok(Admission {
            registry: Arc::clone(self),
            group,
            serial,
            ended,
        })
    }

    /// A process with that incarnation answered at the peer's address. Ends the connections of
    /// another process with a newer one, and refuses it until it answers there.
    pub(crate) fn answered(&self, incarnation: Incarnation) {
        let mut state = lock(&self.0);
        if incarnation < state.incarnation {
            state.elsewhere = Some(state.incarnation);
            state.incarnation = incarnation;
            state.connections.clear();
        } else if state.elsewhere.is_some_and(|other| incarnation >= other) {
            state.elsewhere = None;
        }
    }

    /// Ends all connections, and refuses new ones.
    pub(crate) fn close(&self) {
        let mut state = lock(&self.0);
        state.is_closed = true;
        state.connections.clear();
    }
}

/// The permission of a connection to deliver messages, until it is dropped.
pub(crate) struct Admission {
    registry: Arc<Registry>,
    group: LaneGroup,
    serial: u64,
    ended: oneshot::Receiver<()>,
}

impl Admission {
    /// Returns the reason when this node ends the connection.
    pub(crate) async fn ended(&mut self) -> &'static str {
        // The sender never sends anything. It is dropped.
        let _ = (&mut self.ended).await;
        let state = lock(&self.registry.0);
        if state.is_closed {
            "the peer was added, moved or removed"
        } else if state.connections.is_empty() {
            "another process answers at the address of the peer"
        } else {
            "the peer opened a new connection"
        }
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        let mut state = lock(&self.registry.0);
        let current = state.connections.get(&self.group);
        if current.is_some_and(|connection| connection.serial == self.serial) {
            state.connections.remove(&self.group);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;

    fn is_open(admission: &mut Admission) -> bool {
        admission.ended.try_recv() == Err(TryRecvError::Empty)
    }

    #[test]
    fn a_new_connection_replaces_the_one_of_its_group_only() {
        let registry = Arc::new(Registry::default());
        let admit = |group| registry.admit(Incarnation(1), group).ok().unwrap();
        let mut first = admit(LaneGroup::Prompt);
        let mut bulk = admit(LaneGroup::Bulk);
        let mut second = admit(LaneGroup::Prompt);
        assert!(!is_open(&mut first) && is_open(&mut bulk) && is_open(&mut second));
        // The end of a replaced connection does not end its successor.
        drop(first);
        assert!(is_open(&mut second));
    }

    #[test]
    fn a_newer_incarnation_ends_the_older_one_which_cannot_come_back() {
        let registry = Arc::new(Registry::default());
        let admit = |incarnation, group| registry.admit(Incarnation(incarnation), group);
        let mut old = admit(1, LaneGroup::Bulk).ok().unwrap();
        let new = admit(2, LaneGroup::Prompt).ok().unwrap();
        assert!(!is_open(&mut old));
        drop(new);
        let known = Incarnation(2);
        let refused = admit(1, LaneGroup::Prompt).err();
        assert_eq!(refused, Some(NotAdmitted::Older { known }));
    }

    /// For example, a removed node still runs, and a new node has its id.
    #[test]
    fn the_process_at_the_address_of_the_peer_is_the_right_one() {
        let registry = Arc::new(Registry::default());
        let admit = |incarnation| registry.admit(Incarnation(incarnation), LaneGroup::Prompt);
        let mut new = admit(1).ok().unwrap();
        let mut removed = admit(7).ok().unwrap();
        assert!(!is_open(&mut new) && is_open(&mut removed));
        registry.answered(Incarnation(1));
        assert!(!is_open(&mut removed));
        let known = Incarnation(1);
        assert_eq!(admit(7).err(), Some(NotAdmitted::Elsewhere { known }));
        assert_eq!(admit(8).err(), Some(NotAdmitted::Elsewhere { known }));
        let mut new = admit(1).ok().unwrap();
        registry.answered(Incarnation(1));
        assert!(is_open(&mut new));

        // The right process can restart, and reach any incarnation.
        for incarnation in 2..9 {
            registry.answered(Incarnation(incarnation));
            assert!(
                is_open(&mut admit(incarnation).ok().unwrap()),
                "{incarnation}"
            );
        }
    }

    #[test]
    fn a_removed_peer_loses_its_connections_and_cannot_connect() {
        let registry = Arc::new(Registry::default());
        let admit = || registry.admit(Incarnation(1), LaneGroup::Bulk);
        let mut admission = admit().ok().unwrap();
        registry.close();
        assert!(!is_open(&mut admission));
        assert_eq!(admit().err(), Some(NotAdmitted::Removed));
    }
}
