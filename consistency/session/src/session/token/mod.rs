//! What a session has seen, small enough to travel with every request.

// First, because rustdoc lists the methods of `Token` in the order of the modules.
mod merge;

mod bytes;
mod coarsen;
mod error;
mod requirement;
mod seal;
mod service;
mod text;
mod watermarks;

pub use coarsen::Coarsened;
pub(super) use error::ADVICE;
pub use error::{MergeError, TokenError};
pub use requirement::Requirement;
pub use seal::{OpenError, Seal, SealedToken, TagError};

use alloc::collections::BTreeMap;
use alloc::collections::btree_map::Entry;

use self::service::Service;
use self::watermarks::{SeenByEpoch, Watermarks};
use super::{Guarantees, Position};

/// How far a session has read and written in each shard. The token travels with every request and
/// comes back with every answer.
///
/// A [`Session`](super::Session) keeps one and decides with it. Elsewhere, treat a token as opaque:
/// forward it, merge it or shrink it.
///
/// A **service** is a number that distinguishes stores whose shards have the same numbers. Clients
/// of a single store use 0. A session that uses several services carries one token for all of them,
/// and each service reads only its own entries.
///
/// # Merging
///
/// [`merge`](Self::merge) keeps the higher index for each shard and epoch. It is commutative,
/// associative and idempotent (tokens are a join semilattice). So the connections of one client can
/// update their own copies and merge them in any order. Whoever merges another session's token sees
/// at least what that session saw.
///
/// # Size
///
/// A token has one entry for each shard that the session used. The number of replicas and regions
/// does not matter. With indexes up to a million, and writes to one shard in four:
///
/// | Shards | 1 | 10 | 100 | 1,000 |
/// |---|---|---|---|---|
/// | bytes | 10 | 57 | 528 | 5,237 |
/// | characters, as text | 14 | 77 | 705 | 6,984 |
///
/// Timestamps also work as indexes: those of one busy minute, in nanoseconds, take at most 8 bytes
/// for each shard. There are three ways to keep a token small:
///
/// - [`drop_stable`](Self::drop_stable) removes entries that every replica has reached.
/// - [`Session::follow`](super::Session::follow) merges the entries of ended epochs into one.
/// - [`fit`](Self::fit) shrinks the token to a size limit. The token may then require more than the
///   session saw, so that a replica waits unnecessarily. It never requires less.
///
/// # Trust
///
/// Clients can forge a token that is not [sealed](SealedToken). A forged token makes the forger's
/// own reads stale, or makes them wait. Limit how long a request waits, and do not let it hold
/// resources that others need.
///
/// ```
/// use quorate_session::session::{Session, Token};
///
/// let mut session = Session::default();
/// session.observe_write(0, 17);
/// session.observe_read(0, 19);
/// let header = session.token().to_string();
/// assert_eq!(header, "2.AgAEAAMmAg");
/// assert_eq!(header.parse().as_ref(), Ok(session.token()));
///
/// // Merge what another session saw in another shard.
/// let mut theirs = Session::default();
/// theirs.observe_read(4, 9);
/// let mut both = session.token().clone();
/// both.merge(theirs.token())?;
/// assert_eq!((both.len(), both.is_coarsened()), (2, false));
/// # Ok::<(), quorate_session::session::MergeError>(())
/// ```
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub struct Token {
    /// The services that differ from `default_service`.
    services: BTreeMap<u64, Service>,
    /// Whether the session may have seen anything of the unlisted services. Otherwise it has seen
    /// nothing of them.
    others_unknown: bool,
}

impl Token {
    /// The maximum number of entries, over all services, shards and epochs. If a session observes
    /// more, its token is [coarsened](Self::is_coarsened).
    pub const MAX_ENTRIES: usize = 1_024;

    /// The positions that must come before a write, recorded as reads.
    pub(super) fn prerequisites(&self, guarantees: Guarantees) -> Self {
        if guarantees.by_store().is_empty() {
            return Self::new();
        }
        let services = self.services.iter();
        let mut prerequisites = Self {
            services: services
                .map(|(&id, service)| (id, service.prerequisites(guarantees)))
                .collect(),
            others_unknown: self.others_unknown,
        };
        prerequisites.drop_redundant();
        prerequisites
    }

    pub(super) fn observe_read(&mut self, service: u64, shard: u64, at: Position) {
        self.observe(service, shard, at, Watermarks::read(at.index));
    }

    pub(super) fn observe_write(&mut self, service: u64, shard: u64, at: Position) {
        self.observe(service, shard, at, Watermarks::written(at.index));
    }

    fn observe(&mut self, service: u64, shard: u64, at: Position, seen: Watermarks) {
        if at.is_beginning() {
            return;
        }
        let may_have_grown = self.update(service, |service| service.observe(shard, at.epoch, seen));
        // Counting the entries takes longer than the rest of this function.
        if may_have_grown {
            self.enforce_limit();
        }
    }

    /// Removes what was seen in one epoch of a shard.
    pub(super) fn forget(&mut self, service: u64, shard: u64, epoch: u64) {
        self.update(service, |service| {
            if let Some(seen) = service.seen(shard) {
                let mut seen = seen.clone();
                seen.update(|other, seen| {
                    if other == epoch {
                        Watermarks::NOTHING
                    } else {
                        seen
                    }
                });
                service.set(shard, seen);
            }
        });
        self.enforce_limit();
    }

    /// Adds what was seen of shard `from` to shard `to`, at the positions that `place` returns.
    /// Both can be the same shard: then the new positions replace the old ones, except where
    /// `place` returns `None`.
    pub(super) fn carry(
        &mut self,
        service: u64,
        from: u64,
        to: u64,
        place: impl Fn(Position) -> Option<Position>,
    ) {
        self.update(service, |service| {
            let Some(mut left) = service.shards.get(&from).cloned() else {
                return;
            };
            let mut carried = SeenByEpoch::default();
            left.update(|epoch, seen| {
                // The epoch may have ended between the read index and the written index, so each is
                // placed alone.
                let mut carry = |index: Option<u64>, seen: fn(u64) -> Watermarks| {
                    let index = index?;
                    let Some(at) = place(Position { epoch, index }) else {
                        return Some(index);
                    };
                    carried.observe(at.epoch, seen(at.index));
                    None
                };
                Watermarks {
                    read: carry(seen.read, Watermarks::read),
                    written: carry(seen.written, Watermarks::written),
                }
            });
            if from == to {
                left.join(&carried);
                service.set(from, left);
            } else if let Some(seen) = service.seen(to) {
                carried.join(seen);
                service.set(to, carried);
            }
        });
        self.enforce_limit();
    }

    /// Coarsens the token if it has too many entries. It shrinks to three quarters, so that the
    /// next few entries fit.
    fn enforce_limit(&mut self) {
        if self.entries() > Self::MAX_ENTRIES {
            self.fit_entries(Self::MAX_ENTRIES / 4 * 3);
        }
    }

    /// Updates what was seen of a service.
    fn update<T>(&mut self, id: u64, update: impl FnOnce(&mut Service) -> T) -> T {
        let default = self.default_service();
        let service = self.services.entry(id).or_insert_with(|| default.clone());
        let result = update(service);
        if *service == default {
            self.services.remove(&id);
        }
        result
    }

    fn join(&mut self, other: &Self) {
        let ours = self.default_service();
        let theirs = other.default_service();
        for (id, service) in &mut self.services {
            service.join(other.services.get(id).unwrap_or(&theirs));
        }
        for (&id, service) in &other.services {
            if let Entry::Vacant(place) = self.services.entry(id) {
                place.insert(ours.clone()).join(service);
            }
        }
        self.others_unknown |= other.others_unknown;
        self.drop_redundant();
    }

    /// Removes services that say the same as an unlisted one, so that equal tokens have equal
    /// bytes.
    fn drop_redundant(&mut self) {
        let default = self.default_service();
        self.services.retain(|_, service| *service != default);
    }

    /// What was seen of an unlisted service.
    fn default_service(&self) -> Service {
        if self.others_unknown {
            Service::UNKNOWN
        } else {
            Service::default()
        }
    }

    fn entries(&self) -> usize {
        let services = self.services.values().map(Service::entries);
        services.fold(0, usize::saturating_add)
    }
}
