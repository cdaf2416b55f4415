//! Finds members that differ: by their responses as they go, and by their whole states.
//!
//! The node compares a hash of the responses in each window of entries. A hash over all time would
//! depend on which program has replayed which entries. The upper half of that digest names the
//! [type](Type) of the responses, and the node compares only digests of one type.
//!
//! | for whole states | file |
//! |---|---|
//! | when a leader compares them | `schedule` |
//! | how the hashes are collected and judged | `verify` |
//! | how a member hashes its state | `states` |

mod schedule;
mod states;
mod verify;

use std::time::Duration;

use quorate_raft_node::Index;
use serde::{Deserialize, Serialize};

pub(crate) use self::schedule::{HOUR, Routine};
use self::states::Markers;
pub(crate) use self::states::{Comparable, Question};
use crate::App;
use crate::codec::Type;
use crate::entry::Entry;

/// The entries in a window. All members must have the same number.
const WINDOW: u64 = 1_024;
/// An entry without an effect, in every format.
pub(crate) const MARKER: Entry = Entry::Tick {
    elapsed: Duration::ZERO,
};

/// The node must ask at the end of each window.
pub(crate) fn digest_every(wanted: u64) -> u64 {
    match wanted {
        0 => 0,
        _ => wanted.min(WINDOW).next_power_of_two(),
    }
}

/// The number of a window, and its digest so far. Format 2 saves it with the state, so that a
/// member can vouch for its first responses after a restart.
///
/// It is saved where 0.1.4 does not look, which would continue it with responses of any type.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(from = "(u64, u64)", into = "(u64, u64)")] // The format has no field names.
pub(crate) struct Window {
    number: u64,
    digest: u64,
}

impl From<(u64, u64)> for Window {
    fn from((number, digest): (u64, u64)) -> Self {
        Self { number, digest }
    }
}

impl From<Window> for (u64, u64) {
    fn from(window: Window) -> Self {
        (window.number, window.digest)
    }
}

/// The hashes of one member.
pub(crate) struct Hashes {
    /// The number of the current window. `None` before the first entry.
    window: Option<u64>,
    /// `None` if the window has an entry that this member cannot vouch for.
    sum: Option<u64>,
    /// That of the responses in the current window.
    pub(crate) of_type: Type,
    pub(crate) markers: Markers,
}

impl Hashes {
    pub(crate) fn of<A: App>() -> Self {
        Self {
            window: None,
            sum: None,
            of_type: Type::of::<A::Response>(),
            markers: Markers::default(),
        }
    }

    /// Starts the sum again, at an entry at which all members do so.
    pub(crate) fn restart(&mut self) {
        self.sum = Some(0);
        self.of_type.forget_values();
    }

    pub(crate) fn saved(&self) -> Option<Window> {
        Some(Window {
            number: self.window?,
            digest: self.digest()?,
        })
    }

    /// Continues the window only if its responses had this program's type.
    pub(crate) fn restore(&mut self, saved: Option<Window>) {
        self.of_type.forget_values();
        self.markers.forget_results();
        let own = u64::from(self.of_type.id().short());
        // The window 0 has no entries.
        let continued = saved.filter(|it| it.digest >> 32 == own || it.number == 0);
        self.window = saved.map(|window| window.number);
        self.sum = continued.map(|window| window.digest);
    }

    pub(crate) fn digest(&self) -> Option<u64> {
        let of_type = u64::from(self.of_type.id().short());
        self.sum.map(|sum| of_type << 32 | u64::from(sum as u32))
    }

    #[inline]
    pub(crate) fn reach(&mut self, index: Index) {
        let window = index.0.div_ceil(WINDOW);
        if self
            .window
            .replace(window)
            .is_some_and(|last| last != window)
        {
            self.restart();
        }
    }

    pub(crate) fn add(&mut self, hash: Option<u64>) {
        debug_assert!(self.window.is_some());
        self.sum = self.sum.zip(hash).map(|(sum, hash)| sum.wrapping_add(hash));
    }
}
