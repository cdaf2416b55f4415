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
///
/// A peer can also move, with any incarnation. So when nothing answers at its address, and its
/// connections have ended, the next process is admitted. The exception is a [`Rival`].
#[derive(Default)]
pub(crate) struct Registry(Mutex<State>);

#[derive(Default)]
struct State {
    /// The peer was removed or moved, or a stranger became a peer.
    is_closed: bool,
    incarnation: Incarnation,
    /// The incarnation of another process with this id, which is not at the peer's address.
    elsewhere: Option<Incarnation>,
    /// The last process that was refused, and how often the peer had been heard at its first
    /// refusal.
    refused: Option<(Incarnation, u64)>,
    rival: Option<Rival>,
    connections: BTreeMap<LaneGroup, Connection>,
    /// The serial number of the last connection.
    serial: u64,
}

/// A refused process that has run at the same time as the peer, so it is not the peer after a move.
#[derive(Clone, Copy, Eq, PartialEq)]
struct Rival(Incarnation);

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

impl State {
    fn refusal_of(&self, incarnation: Incarnation) -> Option<NotAdmitted> {
        let known = self.incarnation;
        if incarnation < known {
            return Some(NotAdmitted::Older { known });
        }
        let is_elsewhere = self.elsewhere.is_some_and(|other| incarnation >= other)
            || self.rival == Some(Rival(incarnation));
        is_elsewhere.then_some(NotAdmitted::Elsewhere { known })
    }

    /// The refused process is a rival if the peer was heard after the refusal.
    fn find_rival(&mut self, heard: u64) {
        if let Some((incarnation, _)) = self.refused.take().filter(|(_, then)| heard > *then) {
            self.rival = Some(Rival(incarnation));
        }
    }
}

impl Registry {
    /// Admits a connection, unless it comes from an old or a second process. `heard` counts the
    /// reads on the admitted connections.
    pub(crate) fn admit(
        self: &Arc<Self>,
        incarnation: Incarnation,
        group: LaneGroup,
        heard: u64,
    ) -> Result<Admission, NotAdmitted> {
        let mut state = lock(&self.0);
        if state.is_closed {
            return Err(NotAdmitted::Removed);
        }
        if let Some(refusal) = state.refusal_of(incarnation) {
            if state.refused.is_none_or(|(last, _)| last != incarnation) {
                state.find_rival(heard);
                state.refused = Some((incarnation, heard));
            }
            return Err(refusal);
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
        state.refused.take_if(|(other, _)| *other == incarnation);
        state.rival.take_if(|other| *other == Rival(incarnation));
        if incarnation < state.incarnation {
            state.elsewhere = Some(state.incarnation);
            state.incarnation = incarnation;
            state.connections.clear();
        } else if state.elsewhere.is_some_and(|other| incarnation >= other) {
            state.elsewhere = None;
        }
    }

    /// The peer has not answered at its address. `heard` is as for [`admit`](Self::admit).
    pub(crate) fn unanswered(&self, heard: u64) {
        let mut state = lock(&self.0);
        if state.connections.is_empty() {
            state.find_rival(heard);
            state.incarnation = Incarnation::default();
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
        let admit = |group| registry.admit(Incarnation(1), group, 0).ok().unwrap();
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
        let admit = |incarnation, group| registry.admit(Incarnation(incarnation), group, 0);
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
        let admit = |incarnation| registry.admit(Incarnation(incarnation), LaneGroup::Prompt, 0);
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

    /// The first disk of the node had more starts than its replacement.
    #[test]
    fn a_peer_that_has_moved_is_admitted_with_any_incarnation() {
        for moved in [1, 3, 7, 8] {
            let registry = Arc::new(Registry::default());
            let admit = |it| registry.admit(Incarnation(it), LaneGroup::Prompt, 0);
            drop(admit(7));
            registry.answered(Incarnation(2));
            let replacement = admit(2).ok().unwrap();
            registry.unanswered(0);
            assert!(admit(1).is_err() && admit(8).is_err());
            // The end of the connection is noticed only after the first attempt from elsewhere.
            drop(admit(moved));
            drop(replacement);
            registry.unanswered(0);
            assert!(admit(moved).is_ok(), "{moved}");
        }
    }

    #[test]
    fn a_removed_node_that_runs_is_refused_while_its_replacement_restarts_or_moves() {
        for removed in [1, 7] {
            let registry = Arc::new(Registry::default());
            let admit = |it, heard| registry.admit(Incarnation(it), LaneGroup::Prompt, heard);
            drop(admit(removed, 0));
            registry.answered(Incarnation(2));
            let replacement = admit(2, 0).ok().unwrap();
            assert!(admit(removed, 1).is_err());
            drop(replacement);
            for heard in [2, 2, 3] {
                registry.unanswered(heard);
                assert!(admit(removed, heard).is_err(), "{removed}");
            }
            let mut restarted = admit(3, 3).ok().unwrap();
            assert!(admit(removed, 4).is_err() && is_open(&mut restarted));
            // Only the address can make it the peer.
            registry.answered(Incarnation(removed));
            assert!(admit(removed, 4).is_ok());
        }
    }

    #[test]
    fn a_removed_peer_loses_its_connections_and_cannot_connect() {
        let registry = Arc::new(Registry::default());
        let admit = || registry.admit(Incarnation(1), LaneGroup::Bulk, 0);
        let mut admission = admit().ok().unwrap();
        registry.close();
        assert!(!is_open(&mut admission));
        assert_eq!(admit().err(), Some(NotAdmitted::Removed));
    }
}
