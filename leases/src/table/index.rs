//! Finds entries by name and by token, and sessions by number.

use super::entry::Entry;
use super::hash::Secret;
use super::places::Places;
use super::slab::{NONE, Slab};

/// Entries by name.
///
/// Clients choose the names, so they are hashed with a secret. Without it nobody can choose names
/// that collide. The order of the hash table has no influence on any answer.
#[derive(Clone)]
pub(super) struct NameIndex {
    secret: Secret,
    places: Places,
}

impl NameIndex {
    pub(super) const fn new(secret: Secret) -> Self {
        Self {
            secret,
            places: Places::new(),
        }
    }

    pub(super) fn find(&self, entries: &Slab<Entry>, name: &str) -> Option<u32> {
        let is_it = |at| entries.get(at).is_some_and(|entry| entry.is_named(name));
        let hash = self.secret.hash(name.as_bytes());
        self.places.find(hash, is_it)
    }

    /// Adds an entry whose name is not in the index.
    pub(super) fn insert(&mut self, entries: &Slab<Entry>, at: u32) {
        let secret = self.secret;
        let hash = |at| match entries.get(at) {
            Some(entry) => secret.hash(entry.name.as_bytes()),
            None => 0,
        };
        self.places.insert(hash(at), at, hash);
    }

    pub(super) fn remove(&mut self, entry: &Entry, at: u32) {
        let hash = self.secret.hash(entry.name.as_bytes());
        self.places.remove(hash, at);
    }
}

/// Something with a unique number.
pub(super) trait Numbered {
    fn number(&self) -> u64;
}

impl Numbered for Entry {
    fn number(&self) -> u64 {
        self.token.0
    }
}

/// Entries by token, or sessions by id.
#[derive(Clone)]
pub(super) struct NumberIndex(Places);

impl NumberIndex {
    pub(super) const fn new() -> Self {
        Self(Places::new())
    }

    #[inline(always)]
    pub(super) fn find(&self, of: &Slab<impl Numbered>, number: u64) -> Option<u32> {
        let is_it = |at| of.get(at).is_some_and(|it| it.number() == number);
        self.0.find(spread(number), is_it)
    }

    pub(super) fn insert(&mut self, of: &Slab<impl Numbered>, number: u64, at: u32) {
        if at == NONE {
            return;
        }
        let hash = |at| of.get(at).map_or(0, |it| spread(it.number()));
        debug_assert_eq!(self.find(of, number), None);
        self.0.insert(spread(number), at, hash);
    }

    pub(super) fn remove(&mut self, number: u64, at: u32) {
        self.0.remove(spread(number), at);
    }
}

/// Hashes a number. Clients cannot choose the numbers, so no secret is needed.
///
/// Consecutive numbers stay neighbours, because leases are mostly renewed in the order in which
/// they were granted. The top seven bits are mixed: the hash table uses them to tell entries apart.
const fn spread(number: u64) -> u64 {
    let mixed = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    number & (u64::MAX >> 7) | mixed & !(u64::MAX >> 7)
}
