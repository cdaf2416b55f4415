//! The names of the owners. Each is stored once, however many leases the owner has.

use alloc::boxed::Box;

use super::hash::Secret;
use super::places::Places;
use super::slab::Slab;

/// The index of an owner. Valid as long as the owner is in use.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct OwnerId(u32);

#[derive(Clone)]
pub(super) struct Owners {
    secret: Secret,
    places: Places,
    /// Each name with its reference count.
    names: Slab<(Box<str>, u32)>,
}

impl Owners {
    pub(super) const fn new(secret: Secret) -> Self {
        Self {
            secret,
            places: Places::new(),
            names: Slab::new(),
        }
    }

    pub(super) fn find(&self, owner: &str) -> Option<OwnerId> {
        let names = &self.names;
        let is_it = |at| names.get(at).is_some_and(|(name, _)| **name == *owner);
        let hash = self.secret.hash(owner.as_bytes());
        self.places.find(hash, is_it).map(OwnerId)
    }

    /// Adds a use of an owner.
    pub(super) fn retain(&mut self, owner: &str) -> OwnerId {
        if let Some(id) = self.find(owner) {
            self.retain_id(id);
            return id;
        }
        let at = self.names.insert((owner.into(), 1));
        let secret = self.secret;
        let names = &self.names;
        let hash = |at| match names.get(at) {
            Some((name, _)) => secret.hash(name.as_bytes()),
            None => 0,
        };
        self.places.insert(hash(at), at, hash);
        OwnerId(at)
    }

    /// Adds a use of an owner that is in use.
    pub(super) fn retain_id(&mut self, OwnerId(at): OwnerId) {
        if let Some((_, uses)) = self.names.get_mut(at) {
            *uses += 1;
        }
    }

    /// Removes a use. The last one removes the owner.
    pub(super) fn release(&mut self, OwnerId(at): OwnerId) {
        debug_assert!(self.names.get(at).is_some_and(|(_, uses)| *uses > 0));
        let Some((name, uses)) = self.names.get_mut(at) else {
            return;
        };
        *uses = uses.saturating_sub(1);
        if *uses == 0 {
            let hash = self.secret.hash(name.as_bytes());
            self.places.remove(hash, at);
            self.names.remove(at);
            debug_assert_eq!(self.places.len(), self.names.len());
        }
    }

    pub(super) fn name(&self, OwnerId(at): OwnerId) -> &str {
        self.names.get(at).map_or("", |(name, _)| name)
    }
}
