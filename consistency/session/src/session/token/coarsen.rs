//! Shrinks a token to a size limit.

use alloc::vec::Vec;

use super::Token;
use super::service::{Service, Unlisted};

/// What [`Token::fit`] gave up to shrink a token.
///
/// ```
/// use quorate_session::session::{Admit, Op, Session};
///
/// let mut session = Session::default();
/// for shard in 0..100 {
///     session.observe_read(shard, 1_000 + 10 * shard);
/// }
/// let mut token = session.token().clone();
/// assert_eq!(token.to_bytes().len(), 306);
/// let coarsened = token.fit(100);
/// assert!(token.to_bytes().len() <= 100 && token.is_coarsened());
/// assert_eq!((coarsened.shards, coarsened.services), (69, 0));
///
/// // The 69 shards with the lowest indexes share one entry: the highest index among them.
/// let coarse = Session::default().with_token(token);
/// assert_eq!(session.admit(Op::Read, 7, 1_500), Admit::Serve);
/// assert_eq!(coarse.admit(Op::Read, 7, 1_500), Admit::Wait { until_index: 1_680 });
/// // The shared entry also applies to shards that the session never used.
/// assert_eq!(coarse.admit(Op::Read, 555, 1_500), Admit::Wait { until_index: 1_680 });
/// // The other shards keep their exact entries.
/// assert_eq!(coarse.admit(Op::Read, 99, 1_990), Admit::Serve);
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
#[must_use = "a coarsened token can make sessions wait for writes that they have not seen"]
pub struct Coarsened {
    /// The number of shards that lost their own entry. They share one with all unlisted shards.
    pub shards: usize,
    /// The number of services of which the token no longer knows anything.
    pub services: usize,
}

impl Coarsened {
    /// Whether the token already fitted and is unchanged.
    pub const fn is_nothing(self) -> bool {
        self.shards == 0 && self.services == 0
    }
}

/// # Limiting the size
impl Token {
    /// The smallest size that [`fit`](Self::fit) can reach, in bytes.
    pub const MIN_BYTES: usize = 2;

    /// Shrinks the [encoded](Self::to_bytes) token to at most `bytes` bytes.
    ///
    /// The token may then require more than the session saw, and never less. Shards lose their own
    /// entries, those with the lowest indexes first, and share one entry with the highest index
    /// among them. If that is not enough, whole services become unknown: only a replica that is
    /// certain to be current can then serve the session.
    ///
    /// Limits below [`MIN_BYTES`](Self::MIN_BYTES) count as `MIN_BYTES`.
    ///
    /// If the indexes of your shards are unrelated, a quiet shard may never reach the shared index.
    /// Limit how long a session waits, and serve a linearizable read after that. Coarsening works
    /// best if indexes are timestamps.
    pub fn fit(&mut self, bytes: usize) -> Coarsened {
        self.coarsen(&|token| token.to_bytes().len() <= bytes.max(Self::MIN_BYTES))
    }

    /// Shrinks the text form to at most `bytes` bytes, like [`fit`](Self::fit).
    ///
    /// ```
    /// use quorate_session::session::Session;
    ///
    /// let mut session = Session::default();
    /// for shard in 0..200 {
    ///     session.observe_read(shard, 500 * shard);
    /// }
    /// let mut token = session.into_token();
    /// assert!(token.to_string().len() > 256);
    /// assert!(!token.fit_text(256).is_nothing());
    /// assert!(token.to_string().len() <= 256);
    /// ```
    pub fn fit_text(&mut self, bytes: usize) -> Coarsened {
        let enough = bytes.max(Self::text_bytes(Self::MIN_BYTES));
        self.coarsen(&|token| Self::text_bytes(token.to_bytes().len()) <= enough)
    }

    /// Shrinks the token to at most `entries` entries.
    pub(super) fn fit_entries(&mut self, entries: usize) {
        let _ = self.coarsen(&|token| token.entries() <= entries);
    }

    fn coarsen(&mut self, fits: &dyn Fn(&Self) -> bool) -> Coarsened {
        if fits(self) {
            return Coarsened::default();
        }
        let shards = self.shards_from_lowest();
        let fitting = least(shards.len(), |count| {
            let mut token = self.clone();
            token.unlist(shards.iter().take(count));
            fits(&token).then_some(token)
        });
        if let Some((shards, token)) = fitting {
            *self = token;
            return Coarsened {
                shards,
                services: 0,
            };
        }
        let mut token = self.clone();
        token.unlist(shards.iter());
        // Give up the services with the longest shared entry first.
        let mut by_size: Vec<_> = token.services.iter().collect();
        by_size.sort_by_key(|&(id, service)| (core::cmp::Reverse(service.entries()), *id));
        let by_size: Vec<u64> = by_size.into_iter().map(|(&id, _)| id).collect();
        let fitting = least(by_size.len(), |services| {
            let mut token = token.clone();
            for &id in by_size.iter().take(services) {
                token.update(id, |service| *service = Service::UNKNOWN);
            }
            fits(&token).then_some(token)
        });
        let (services, token) = fitting.unwrap_or_else(|| {
            let unknown = Self {
                others_unknown: true,
                ..Self::new()
            };
            (by_size.len(), unknown)
        });
        *self = token;
        Coarsened {
            shards: shards.len(),
            services,
        }
    }

    /// The listed shards, from the lowest position to the highest.
    ///
    /// Shards of a service whose unlisted shards are unknown come last: without its entry, such a
    /// shard is unknown too.
    fn shards_from_lowest(&self) -> Vec<(u64, u64)> {
        let mut sorted = Vec::new();
        for (&id, service) in &self.services {
            let is_last = service.unlisted == Unlisted::Unknown;
            let shards = service.shards.iter();
            sorted.extend(shards.map(|(&shard, seen)| (is_last, seen.last(), id, shard)));
        }
        sorted.sort_unstable();
        sorted
            .into_iter()
            .map(|(.., service, shard)| (service, shard))
            .collect()
    }

    fn unlist<'a>(&mut self, shards: impl Iterator<Item = &'a (u64, u64)>) {
        for &(id, shard) in shards {
            if let Some(service) = self.services.get_mut(&id) {
                service.unlist(shard);
            }
        }
        for service in self.services.values_mut() {
            service.drop_redundant();
        }
        self.drop_redundant();
    }
}

/// Finds the lowest number from 0 to `most` for which `attempt` succeeds, and its result. If a
/// number succeeds, all higher ones must succeed too.
fn least<T>(most: usize, attempt: impl Fn(usize) -> Option<T>) -> Option<(usize, T)> {
    let mut found = (most, attempt(most)?);
    let mut low = 0;
    while low < found.0 {
        let middle = usize::midpoint(low, found.0);
        match attempt(middle) {
            Some(result) => found = (middle, result),
            None => low = middle.saturating_add(1),
        }
    }
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_smallest_token_has_min_bytes() {
        let mut token = Token::new();
        assert_eq!(token.to_bytes().len(), Token::MIN_BYTES);
        token.others_unknown = true;
        assert_eq!(token.to_bytes().len(), Token::MIN_BYTES);
        assert_eq!(
            alloc::string::ToString::to_string(&token).len(),
            Token::text_bytes(Token::MIN_BYTES)
        );
    }

    #[test]
    fn least_finds_the_lowest_number() {
        for most in 0..20 {
            for enough in 0..25 {
                let does = |number| (number >= enough).then_some(number);
                let expected = (enough <= most).then_some((enough, enough));
                assert_eq!(least(most, does), expected);
            }
        }
    }
}
