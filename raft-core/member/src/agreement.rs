//! Finds members that differ: by their responses as they go, and by whole states on request.
//!
//! The node compares a hash of the responses in each window of entries. A hash over all time would
//! depend on which program has replayed which entries.
//!
//! For whole states, the caller asks each member to hash its state at the next [`MARKER`], writes
//! one, and collects the hashes. Nobody has asked a member that replays its log, so old markers
//! cost nothing. At last, all learn the usual hash. A member with another one salts its digests, so
//! that each leader lists it.

use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use quorate_raft_node::{Index, NodeId, ReadLevel};

use crate::Error;
use crate::entry::Entry;
use crate::error::list;
use crate::local::Local;
use crate::replica::Replica;
use crate::serve::Ask;
use crate::writer::{Missed, Retries};

/// The entries in a window. All members must have the same number.
const WINDOW: u64 = 1_024;
/// How many comparisons of whole states can run at once.
const MAX_COMPARISONS: usize = 8;
/// An entry without an effect, which 0.1.0 can read.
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

/// The number of a window, and its sum so far. Format 2 saves it with the state, so that a member
/// can vouch for its first responses after a restart.
pub(crate) type Window = (u64, u64);

/// The hashes of one member.
#[derive(Default)]
pub(crate) struct Hashes {
    /// The number of the current window. `None` before the first entry.
    window: Option<u64>,
    /// `None` if the window has an entry that this member cannot vouch for.
    sum: Option<u64>,
    /// 0 unless the last comparison of whole states has shown that this member differs.
    salt: Cell<u64>,
    /// At how many further markers to hash the state.
    wanted: Cell<usize>,
    states: VecDeque<(Index, Result<u64, String>)>,
}

impl Hashes {
    /// Starts the sum again, at an entry at which all members do so.
    pub(crate) const fn restart(&mut self) {
        self.sum = Some(0);
    }

    pub(crate) fn saved(&self) -> Option<Window> {
        self.window.zip(self.sum)
    }

    pub(crate) fn restore(&mut self, saved: Option<Window>) {
        (self.window, self.sum) = saved.unzip();
        self.salt.set(0);
        self.states.clear();
    }

    pub(crate) fn digest(&self) -> Option<u64> {
        self.sum.map(|sum| sum ^ self.salt.get())
    }

    pub(crate) fn reach(&mut self, index: Index) {
        let window = index.0.div_ceil(WINDOW);
        if self
            .window
            .replace(window)
            .is_some_and(|last| last != window)
        {
            self.sum = Some(0);
        }
    }

    pub(crate) fn add(&mut self, hash: Option<u64>) {
        debug_assert!(self.window.is_some());
        self.sum = self.sum.zip(hash).map(|(sum, hash)| sum.wrapping_add(hash));
    }

    pub(crate) fn mark(&mut self, index: Index, hash: impl FnOnce() -> Result<u64, String>) {
        let Some(left) = self.wanted.get().checked_sub(1) else {
            return;
        };
        self.wanted.set(left);
        self.states.push_front((index, hash()));
        self.states.truncate(MAX_COMPARISONS);
    }
}

impl Local {
    /// The hash of the state at a marker. Without one, asks for a hash at the next marker.
    pub(crate) async fn hash(
        &self,
        at: Option<Index>,
        usual: Option<u64>,
        patience: Duration,
    ) -> Result<u64, Missed> {
        let view = Arc::new(move |replica: &Replica, _| {
            let refused = |why| Missed::Final(Error::Refused(why));
            replica.check_comparable().map_err(refused)?;
            let Hashes {
                wanted,
                states,
                salt,
                ..
            } = &replica.hashes;
            let Some(at) = at else {
                wanted.set(MAX_COMPARISONS.min(wanted.get() + 1));
                return Ok(0);
            };
            let Some((_, hash)) = states.iter().find(|(index, _)| *index == at) else {
                return Err(Missed::NotDone(format!("it has no hash for entry {at}")));
            };
            let hash = hash.clone().map_err(refused)?;
            if let Some(usual) = usual {
                salt.set(hash ^ usual);
            }
            Ok(hash)
        });
        self.attempt_read(ReadLevel::Anywhere, view, patience)
            .await?
    }

    /// The members outside the largest group with equal states. Of two such groups, the leader's
    /// counts.
    pub(crate) async fn verify(&self, timeout: Duration) -> Result<Vec<NodeId>, Error> {
        let deadline = self.link.env.now().saturating_add(timeout);
        let left = move || deadline.since(self.link.env.now());
        let attempt = |patience| async move {
            self.learn(ReadLevel::Anywhere, patience).await?;
            self.ask_all(Ask::Hash(None, None), patience).await?;
            // A large state takes long, and a retry would hash it again.
            let at = Some(self.propose(&MARKER, None, left()).await?.position.index);
            Ok((at, self.ask_all(Ask::Hash(at, None), left()).await?))
        };
        let (at, hashes) = Retries::within(&self.link, timeout).repeat(attempt).await?;
        let leader = self.roster.status().raft.leader;
        let usual = hashes.iter().max_by_key(|(id, hash)| {
            let equal = hashes.values().filter(|other| other == hash);
            (equal.count(), Some(**id) == leader)
        });
        let usual = usual.map(|(_, hash)| *hash);
        // The result stands even if a member misses it.
        let _ = self.ask_all(Ask::Hash(at, usual), left() / 4).await;
        let differs = |id: &NodeId| Some(hashes[id]) != usual;
        let different = Vec::from_iter(hashes.keys().copied().filter(differs));
        if !different.is_empty() {
            let (members, group) = (list(&different), self.link.group.map(|group| group.0));
            tracing::error!(
                members,
                group,
                "these members have another state. Mend the cause, and replace them"
            );
        }
        Ok(different)
    }
}
