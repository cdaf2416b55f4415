//! Damaged bytes and disks.

use crate::{Draws, Knob};

const KIND: Knob = Knob::named("damage: kind");
const PLACE: Knob = Knob::named("damage: place");
const BYTE: Knob = Knob::named("damage: byte");

/// Damages bytes. The same damage changes the same bytes in the same way.
///
/// One bit flips, up to 32 bytes become random or zero, or everything up to the end becomes zero.
///
/// ```
/// use quorate_sim::Damage;
///
/// let mut bytes = *b"a message";
/// Damage::new(7).apply(&mut bytes);
/// assert_ne!(&bytes, b"a message");
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Damage(Draws);

impl Damage {
    /// Derives the damage from a seed.
    pub const fn new(seed: u64) -> Self {
        Self(Draws::new(seed))
    }

    /// Changes at least one byte, unless `bytes` is empty.
    pub fn apply(&self, bytes: &mut [u8]) {
        let len = bytes.len() as u64;
        if len == 0 {
            return;
        }
        let below = |what: u64, end: u64| self.0.below(PLACE, what, 0, 0, end);
        let at = below(0, len) as usize;
        let end = at + 1 + below(1, (len - at as u64).min(32)) as usize;
        let mut has_changed = false;
        let run = bytes.get_mut(at..end).unwrap_or_default();
        match self.0.below(KIND, 0, 0, 0, 4) {
            0 => {}
            1 => {
                for (offset, byte) in run.iter_mut().enumerate() {
                    let new = self.0.bits(BYTE, 0, 0, offset as u64) as u8;
                    has_changed |= *byte != new;
                    *byte = new;
                }
            }
            2 => has_changed = clear(run),
            _ => has_changed = clear(bytes.get_mut(at..).unwrap_or_default()),
        }
        if !has_changed && let Some(byte) = bytes.get_mut(at) {
            *byte ^= 1 << below(2, 8);
        }
    }

    /// A number below `end`, for a process that chooses the damage itself. 0 if `end` is 0.
    pub fn below(&self, end: u64) -> u64 {
        self.0.below(PLACE, 3, 0, 0, end)
    }
}

fn clear(bytes: &mut [u8]) -> bool {
    let had_some = bytes.iter().any(|byte| *byte != 0);
    bytes.fill(0);
    had_some
}

/// Damage to the disk of a node that is down. See [`Process::harm`](crate::Process::harm).
///
/// ```
/// use quorate_sim::Harm;
///
/// let torn = Harm::TornWrite(&"x = 1");
/// assert_ne!(torn, Harm::BitRot);
/// ```
#[derive(Debug, Eq, PartialEq)]
pub enum Harm<'a, W> {
    /// The node crashed during this write, and only a part of it is on the disk. The node was not
    /// told that the write is durable.
    TornWrite(&'a W),
    /// Bits of durable data have changed.
    BitRot,
    /// A durable write went to the wrong place. It is missing in its own place, and has overwritten
    /// something else.
    MisdirectedWrite,
}

// A derive would require that `W` is `Clone` and `Copy` too.
impl<W> Clone for Harm<'_, W> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<W> Copy for Harm<'_, W> {}

/// What a node does with a damaged disk.
///
/// ```
/// use quorate_sim::Recovery;
///
/// assert_ne!(Recovery::Starts, Recovery::Refuses);
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Recovery {
    /// The node starts from what [`Process::harm`](crate::Process::harm) has left on the disk.
    Starts,
    /// The node refuses to start. It stays down until its disk is
    /// [replaced](crate::World::replace_disk).
    Refuses,
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn damage_always_shows(seed in any::<u64>(), bytes in prop::collection::vec(any::<u8>(), 1..300)) {
            let mut damaged = bytes.clone();
            Damage::new(seed).apply(&mut damaged);
            prop_assert_ne!(&damaged, &bytes);
            prop_assert_eq!(damaged.len(), bytes.len());
        }
    }

    #[test]
    fn nothing_cannot_be_damaged() {
        Damage::new(1).apply(&mut []);
        let mut zeros = vec![0; 3];
        Damage::new(1).apply(&mut zeros);
        assert_ne!(zeros, [0; 3]);
    }
}
