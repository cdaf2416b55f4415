//! What a process knows about the programs of the other members. The groups of a host share it.
//!
//! It is only in memory. So processes pass it on as [`News`], and one that restarts while a member
//! is silent still learns what that member ran and accepted.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft_node::NodeId;
use quorate_raft_node::small::SmallMap;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::format::Readers;

/// A further shape replaces the oldest one.
const MAX_SHAPES: usize = 1_024;
/// News about further members are ignored.
const MAX_PEERS: usize = 4_096;
/// A write does not wait for the version of a member that was seen within this time. After half of
/// it, the member is asked again.
const FRESH: Duration = Duration::from_secs(1);
/// Writes do not wait again for a question that has needed this long to fail.
const SLOW: Duration = Duration::from_millis(250);
const WARN_EVERY: Duration = Duration::from_secs(10);

/// A version, and the [shape](crate::codec::shape) of a command that its program has accepted.
type Accepted = (u32, u64);

/// What one process tells another.
#[derive(Debug, Deserialize, PartialEq, Serialize)]
pub(crate) struct News {
    pub(crate) from: NodeId,
    /// The [`App::VERSION`](crate::App::VERSION) of its program.
    pub(crate) version: u32,
    /// The versions of other members, and how long ago they were seen.
    seen: Vec<(NodeId, u32, Duration)>,
    accepted: Vec<Accepted>,
}

impl News {
    /// Nothing about others.
    pub(crate) const fn of(from: NodeId, version: u32) -> Self {
        Self {
            from,
            version,
            seen: Vec::new(),
            accepted: Vec::new(),
        }
    }
}

/// Clones share the knowledge.
#[derive(Clone, Default)]
pub(crate) struct Programs(watch::Sender<Known>);

#[derive(Default)]
struct Known {
    peers: SmallMap<NodeId, Peer>,
    /// The last member that has checked commands.
    checker: Option<NodeId>,
    accepted: BTreeSet<Accepted>,
    /// The same, from the oldest to the newest.
    order: VecDeque<Accepted>,
    greeted: BTreeSet<String>,
    warn_at: Instant,
    readers: Arc<Readers>,
}

#[derive(Default)]
struct Peer {
    seen: Option<Sighting>,
    is_asked: bool,
    /// Whether a question has failed slowly since its last answer.
    is_slow: bool,
}

#[derive(Clone, Copy)]
struct Sighting {
    version: u32,
    /// The age that it had at `heard_at`. It can be older than the clock of this process.
    age: Duration,
    heard_at: Instant,
}

impl Peer {
    fn age(&self, now: Instant) -> Duration {
        let age = |seen: Sighting| seen.age.saturating_add(now.since(seen.heard_at));
        self.seen.map_or(Duration::MAX, age)
    }
}

/// The only open question to a member about its version.
pub(super) struct Question {
    programs: Programs,
    id: NodeId,
    began: Instant,
    /// Whether writes skip the member until it answers.
    pub(super) is_slow: bool,
}

impl Question {
    pub(super) fn end(self, has_answered: bool, now: Instant) {
        self.programs.0.send_modify(|known| {
            let peer = known.peers.get_or_default(self.id);
            peer.is_slow = !has_answered && (peer.is_slow || now.since(self.began) >= SLOW);
        });
    }
}

/// The group that asks can end first.
impl Drop for Question {
    fn drop(&mut self) {
        (self.programs.0).send_modify(|it| it.peers.get_or_default(self.id).is_asked = false);
    }
}

impl Programs {
    pub(crate) fn readers(&self) -> Arc<Readers> {
        Arc::clone(&self.0.borrow().readers)
    }

    /// Adds all that this process knows about others.
    pub(crate) fn tell(&self, own: News, now: Instant) -> News {
        let known = self.0.borrow();
        let seen = |(id, peer): (&NodeId, &Peer)| Some((*id, peer.seen?.version, peer.age(now)));
        News {
            seen: known.peers.iter().filter_map(seen).collect(),
            accepted: known.order.iter().copied().collect(),
            ..own
        }
    }

    /// The newest sighting of each member wins, because a program can be rolled back.
    pub(crate) fn hear(&self, news: &News, now: Instant) {
        self.0.send_modify(|known| {
            let sender = (news.from, news.version, Duration::ZERO);
            for &(id, version, age) in news.seen.iter().chain([&sender]) {
                if known.peers.len() >= MAX_PEERS && !known.peers.contains_key(&id) {
                    continue;
                }
                let peer = known.peers.get_or_default(id);
                if age <= peer.age(now) {
                    peer.seen = Some(Sighting {
                        version,
                        age,
                        heard_at: now,
                    });
                }
            }
            // Two full processes would otherwise push out each other's shapes.
            for &accepted in &news.accepted {
                if known.order.len() < MAX_SHAPES {
                    known.accept(accepted);
                }
            }
        });
    }

    /// `None` if the member is being asked, or was seen just now.
    pub(super) fn begin_question(&self, id: NodeId, now: Instant) -> Option<Question> {
        let is_due = self.0.send_if_modified(|known| {
            let peer = known.peers.get_or_default(id);
            let is_due = !peer.is_asked && (peer.is_slow || peer.age(now) >= FRESH / 2);
            peer.is_asked |= is_due;
            is_due
        });
        is_due.then(|| Question {
            programs: self.clone(),
            id,
            began: now,
            is_slow: self.0.borrow().peers[&id].is_slow,
        })
    }

    /// The member has not checked the commands that it was shown.
    pub(super) fn note_failure(&self, id: NodeId, waited: Duration) {
        if waited >= SLOW {
            (self.0).send_modify(|known| known.peers.get_or_default(id).is_slow = true);
        }
    }

    /// One of the members that has `version`, and may answer. Without one, waits for the open
    /// questions.
    pub(super) async fn next_old(
        &self,
        ids: &BTreeSet<NodeId>,
        version: u32,
        now: Instant,
    ) -> Option<NodeId> {
        let mut found = None;
        let is_decided = |known: &Known| {
            let peers = ids.iter().filter_map(|id| Some((id, known.peers.get(id)?)));
            let mut peers = peers.filter(|(_, peer)| !peer.is_slow);
            let is_old = |peer: &Peer| peer.seen.is_some_and(|seen| seen.version <= version);
            let old = peers.clone().filter(|it| is_old(it.1)).map(|(id, _)| *id);
            found = old.min_by_key(|id| Some(*id) != known.checker);
            found.is_some() || !peers.any(|(_, peer)| peer.is_asked && peer.age(now) >= FRESH)
        };
        let _ = self.0.subscribe().wait_for(is_decided).await;
        found
    }

    /// The version with which a member was seen last.
    pub(super) fn version_of(&self, id: NodeId) -> Option<u32> {
        Some(self.0.borrow().peers.get(&id)?.seen?.version)
    }

    pub(super) fn note_accepted(&self, by: NodeId, version: u32, shapes: BTreeSet<u64>) {
        self.0.send_modify(|known| {
            known.checker = Some(by);
            for shape in shapes {
                known.accept((version, shape));
            }
        });
    }

    pub(super) fn has_accepted(&self, version: u32, shape: u64) -> bool {
        self.0.borrow().accepted.contains(&(version, shape))
    }

    /// Each address is returned only once.
    pub(super) fn not_greeted(&self, addresses: impl Iterator<Item = String>) -> Vec<String> {
        let mut new = Vec::new();
        (self.0).send_modify(|known| {
            new.extend(addresses.filter(|it| known.greeted.insert(it.clone())));
        });
        new
    }

    pub(super) fn is_warning_due(&self, now: Instant) -> bool {
        self.0.send_if_modified(|known| {
            let is_due = now >= known.warn_at;
            if is_due {
                known.warn_at = now.saturating_add(WARN_EVERY);
            }
            is_due
        })
    }
}

impl Known {
    fn accept(&mut self, accepted: Accepted) {
        if !self.accepted.insert(accepted) {
            return;
        }
        self.order.push_back(accepted);
        if self.order.len() > MAX_SHAPES
            && let Some(oldest) = self.order.pop_front()
        {
            self.accepted.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    const N1: NodeId = NodeId(1);
    const N2: NodeId = NodeId(2);

    fn at(seconds: u64) -> Instant {
        Instant::ORIGIN.saturating_add(Duration::from_secs(seconds))
    }

    #[test]
    fn the_oldest_shape_makes_room_but_not_for_news() {
        let [own, other] = [(); 2].map(|()| Programs::default());
        own.note_accepted(N1, 1, (0..=MAX_SHAPES as u64).collect());
        other.note_accepted(N1, 1, [0].into());
        own.hear(&other.tell(News::of(N2, 2), at(0)), at(0));
        assert!(!own.has_accepted(1, 0));
        assert!(own.has_accepted(1, 1));
        assert!(!own.has_accepted(2, 1));
        assert_eq!(own.0.borrow().accepted.len(), MAX_SHAPES);
    }

    #[test]
    fn the_newest_sighting_wins_whatever_its_version() {
        let [early, late] = [(); 2].map(|()| Programs::default());
        early.hear(&News::of(N1, 2), at(1));
        late.hear(&News::of(N1, 1), at(2));
        late.hear(&early.tell(News::of(N2, 2), at(3)), at(3));
        early.hear(&late.tell(News::of(N2, 2), at(3)), at(3));
        assert_eq!([early, late].map(|it| it.version_of(N1)), [Some(1); 2]);
    }

    #[test]
    fn writes_wait_for_a_member_that_hangs_only_once() {
        let programs = Programs::default();
        let ids = [N1].into();
        let next = |now| {
            pin!(programs.next_old(&ids, 1, now)).poll(&mut Context::from_waker(Waker::noop()))
        };
        let question = programs.begin_question(N1, at(0)).unwrap();
        assert!(programs.begin_question(N1, at(0)).is_none());
        assert_eq!(next(at(0)), Poll::Pending);
        question.end(false, at(1));

        let question = programs.begin_question(N1, at(1)).unwrap();
        assert_eq!(next(at(1)), Poll::Ready(None));
        programs.hear(&News::of(N1, 1), at(2));
        question.end(true, at(2));
        assert_eq!(next(at(2)), Poll::Ready(Some(N1)));
    }
}
