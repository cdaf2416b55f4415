//! The secret with which keys are hashed.

use core::hash::{Hash, Hasher};

use crate::Key;

/// SipHash (Aumasson and Bernstein, 2012) with a secret. Clients choose the keys, and without the
/// secret an attacker cannot choose keys that collide.
///
/// The order of the hashes must never show in an answer.
#[derive(Clone)]
pub(crate) enum Secret {
    /// SipHash-1-3 with a secret from the operating system.
    #[cfg(feature = "std")]
    #[allow(clippy::disallowed_types)]
    Own(std::hash::RandomState),
    /// SipHash-2-4 with the caller's secret.
    Given([u64; 2]),
}

impl Secret {
    /// A new secret from the operating system. Without the feature `std`, a public constant.
    pub(crate) fn random() -> Self {
        #[cfg(feature = "std")]
        #[allow(clippy::disallowed_types)]
        {
            Self::Own(std::hash::RandomState::new())
        }
        #[cfg(not(feature = "std"))]
        Self::Given([0x7175_6f72_6174_6521, 0x6964_656d_706f_7465])
    }

    /// The lower half of the hash, for an [`Index`](crate::index::Index).
    pub(super) fn hash(&self, name: &(impl Hash + ?Sized)) -> u32 {
        self.hash_whole(name) as u32
    }

    pub(crate) fn hash_whole(&self, name: &(impl Hash + ?Sized)) -> u64 {
        match self {
            #[cfg(feature = "std")]
            Self::Own(state) => core::hash::BuildHasher::hash_one(state, name),
            // `SipHasher` is deprecated in favour of a type that exists only in `std` and takes no
            // secret.
            #[allow(deprecated)]
            Self::Given([first, second]) => {
                let mut hasher = core::hash::SipHasher::new_with_keys(*first, *second);
                name.hash(&mut hasher);
                hasher.finish()
            }
        }
    }
}

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        // The length of the scope tells "ab" + "c" from "a" + "bc".
        let (text, scope_len) = self.text_and_scope_len();
        state.write(text);
        state.write_u8(scope_len);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many keys share a place with another key, in a table of 4,096 places.
    fn collisions(secret: &Secret, keys: &[Key]) -> usize {
        let places = keys.iter().map(|key| secret.hash(key) % 4_096);
        let places: alloc::collections::BTreeSet<_> = places.collect();
        keys.len() - places.len()
    }

    #[test]
    fn keys_that_collide_under_one_secret_do_not_under_another() {
        let known = Secret::Given([1, 2]);
        let chosen: alloc::vec::Vec<_> = (0..400_000)
            .map(|number| Key::new("tenant", &alloc::format!("{number}")).expect("a sound key"))
            .filter(|key| known.hash(key) % 4_096 == 7)
            .collect();
        assert!(chosen.len() > 50);
        assert_eq!(collisions(&known, &chosen), chosen.len() - 1);
        // Among 100 keys, about one pair collides by chance.
        assert!(collisions(&Secret::Given([3, 4]), &chosen) < 20);
        assert!(collisions(&Secret::random(), &chosen) < 20);
    }
}
