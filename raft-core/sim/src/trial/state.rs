//! Compares the states of two instances.

use bytes::Bytes;
use quorate_consistency::Model;
use quorate_raft_core::Position;
use quorate_raft_node::Replicated;

use super::Trial;
use super::instance::Machine;

/// The number of times that a snapshot is restored to see whether its bytes depend on the state
/// alone.
const TIMES: u32 = 32;
/// The number of bytes that a message shows before and after a difference.
const SHOWN: usize = 100;

/// The state of an instance.
#[derive(Clone, Debug)]
pub(super) struct State {
    pub(super) position: Position,
    pub(super) digest: Option<u64>,
    pub(super) snapshot: Bytes,
}

impl State {
    /// The state of an instance that has applied everything up to `position`.
    pub(super) fn of(machine: &mut Machine, position: Position) -> Result<Self, String> {
        Ok(Self {
            position,
            digest: machine.digest(),
            snapshot: machine.freeze()?.into_bytes().map_err(cannot_write)?,
        })
    }

    /// Whether two states certainly differ: their digests do, or without digests their snapshots.
    ///
    /// Equal states can have different snapshots, for example if a hash map writes its entries in
    /// the order in which it finds them. So snapshots only count if
    ///
    /// - they do not have the same bytes in another order, and
    /// - all are stable: each new instance that restores one returns exactly the same bytes.
    pub(super) fn differs<S: Replicated, M: Model>(
        &self,
        other: &Self,
        trial: &Trial<S, M>,
    ) -> bool {
        if let (Some(one), Some(other)) = (self.digest, other.digest) {
            return one != other;
        }
        if !trial.has_stable_snapshots.get() || has_same_bytes(&self.snapshot, &other.snapshot) {
            return false;
        }
        let again = |state: &Self| {
            let mut machine = (trial.create)()?;
            machine.restore(state.position, &state.snapshot)?;
            Self::of(&mut machine, state.position)
        };
        let is_stable = |state: &Self| {
            (0..TIMES).all(|_| again(state).is_ok_and(|again| again.snapshot == state.snapshot))
        };
        let are_stable = is_stable(self) && is_stable(other);
        trial.has_stable_snapshots.set(are_stable);
        are_stable
    }

    /// Describes the state, where it first differs from another one.
    pub(super) fn beside(&self, other: &Self) -> String {
        let both = self.snapshot.iter().zip(&other.snapshot);
        let same = both.take_while(|(one, other)| one == other).count();
        let len = self.snapshot.len();
        let from = same.saturating_sub(SHOWN);
        let to = len.min(same + SHOWN);
        let shown = self.snapshot.slice(from..to);
        let digest = self.digest.map(|digest| format!("digest {digest:#x}, "));
        let digest = digest.unwrap_or_default();
        if to - from == len {
            format!("{digest}snapshot {shown:?}")
        } else {
            format!("{digest}bytes {from} to {to} of the snapshot {shown:?}")
        }
    }
}

/// Describes an error of [`Frozen`](quorate_raft_node::Frozen).
pub(super) fn cannot_write(error: std::io::Error) -> String {
    format!("snapshot: cannot write it: {error}")
}

/// Whether two texts have the same bytes, in any order.
pub(super) fn has_same_bytes(one: &[u8], other: &[u8]) -> bool {
    let counts = |bytes: &[u8]| {
        let mut counts = [0_usize; 256];
        for byte in bytes {
            counts[usize::from(*byte)] += 1;
        }
        counts
    };
    one.len() == other.len() && counts(one) == counts(other)
}
