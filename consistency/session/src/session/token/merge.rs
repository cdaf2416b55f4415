//! Creates and merges tokens, and removes their stable entries.

use alloc::collections::BTreeMap;

use super::service::Unlisted;
use super::{MergeError, Token};
use crate::session::Position;

/// # Creating, merging and inspecting
impl Token {
    /// The token of a session that has seen nothing.
    pub const fn new() -> Self {
        Self {
            services: BTreeMap::new(),
            others_unknown: false,
        }
    }

    /// Adds everything that another token has seen.
    ///
    /// # Errors
    ///
    /// Fails if the result would have more than [`MAX_ENTRIES`](Self::MAX_ENTRIES) entries. The
    /// token is then unchanged.
    pub fn merge(&mut self, other: &Self) -> Result<(), MergeError> {
        if self.entries().saturating_add(other.entries()) <= Self::MAX_ENTRIES {
            self.join(other);
            return Ok(());
        }
        let mut both = self.clone();
        both.join(other);
        let entries = both.entries();
        if entries > Self::MAX_ENTRIES {
            return Err(MergeError { entries });
        }
        *self = both;
        Ok(())
    }

    /// Removes everything up to a position that **every** replica of the shard has applied, because
    /// no replica can miss it.
    ///
    /// Count all replicas that a session may ever ask: also those that are disconnected and have
    /// not heard of the epoch, and those of the shard's heirs if it was split or merged. Entries of
    /// other epochs stay.
    ///
    /// A replica that rebuilds its state later must not serve sessions until it has applied this
    /// position again.
    ///
    /// ```
    /// use quorate_session::session::Session;
    ///
    /// let mut session = Session::default();
    /// session.observe_read(0, 17);
    /// session.observe_read(1, 40);
    /// let mut token = session.into_token();
    /// // The slowest replica of shard 0 has applied index 20.
    /// token.drop_stable(0, 0, 20.into());
    /// assert_eq!(token.len(), 1);
    /// ```
    pub fn drop_stable(&mut self, service: u64, shard: u64, stable: Position) {
        self.update(service, |service| {
            if let Some(seen) = service.seen(shard) {
                let mut seen = seen.clone();
                seen.drop_stable(stable);
                service.set(shard, seen);
            }
        });
        self.enforce_limit();
    }

    /// Like [`drop_stable`](Self::drop_stable), for all shards of a service. Use it if a position
    /// means the same in every shard, such as a global timestamp. It can make a coarsened token
    /// exact again.
    pub fn drop_stable_everywhere(&mut self, service: u64, stable: Position) {
        self.update(service, |service| {
            for seen in service.shards.values_mut() {
                seen.drop_stable(stable);
            }
            if let Unlisted::AtMost(bound) = &mut service.unlisted {
                bound.drop_stable(stable);
            }
            service.drop_redundant();
        });
    }

    /// Whether the session has seen nothing.
    pub fn is_empty(&self) -> bool {
        self.services.is_empty() && !self.others_unknown
    }

    /// The number of shards with an entry of their own, over all services.
    pub fn len(&self) -> usize {
        self.services
            .values()
            .map(|service| service.shards.len())
            .sum()
    }

    /// Whether the token may require more than the session saw, because it was [shrunk](Self::fit)
    /// or had more than [`MAX_ENTRIES`](Self::MAX_ENTRIES) entries.
    pub fn is_coarsened(&self) -> bool {
        let exact = Unlisted::default();
        let mut services = self.services.values();
        self.others_unknown || services.any(|service| service.unlisted != exact)
    }
}
