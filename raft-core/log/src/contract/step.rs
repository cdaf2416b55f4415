//! Random calls that a node could make.

use std::fmt;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_clocks::{NodeId, SplitMix64};
use quorate_raft_core::wire::{decode_membership, encode_membership};
use quorate_raft_core::{
    DiskId, DiskRecord, DiskState, Entries, Entry, HardState, Index, Membership, Payload, Persist,
    Position, Snapshot, Term,
};

use super::content::{Content, outline, vote};
use crate::{LogStore, StoreError};

#[derive(Clone, Debug)]
pub(super) enum Step {
    Write(Persist),
    SaveSnapshot(Snapshot),
    Remember(DiskRecord),
    Purge(Index),
    Sync,
}

impl Step {
    /// A call that is legal for a store with this content. Depends only on `random`, the hard
    /// state, the snapshot and the entries after it.
    pub(super) fn draw(content: &Content, random: &mut SplitMix64) -> Self {
        let last = content.last().index;
        let snapshot = content.newest_snapshot().index;
        let after_snapshot = last.0.saturating_sub(snapshot.0);
        let term = content.hard_state.term;
        let next_term = HardState {
            term: term.next(),
            vote: Some(NodeId(1 + random.below(3))),
        };
        match random.below(26) {
            0..=5 if term > Term::ZERO => Self::Write(Persist {
                entries: entries(term, last.next(), 1 + random.below(5), random),
                ..Persist::default()
            }),
            // The entries of a new leader, which can replace others.
            0..=7 => {
                let first = Index(last.0 - random.below(after_snapshot + 1)).next();
                Self::Write(Persist {
                    hard_state: Some(next_term),
                    entries: entries(next_term.term, first, 1 + random.below(3), random),
                    ..Persist::default()
                })
            }
            8..=10 => Self::Write(Persist {
                hard_state: Some(next_term),
                ..Persist::default()
            }),
            11..=12 => {
                let position = Position {
                    term: next_term.term,
                    index: Index(snapshot.0 + 1 + random.below(after_snapshot + 5)),
                };
                Self::Write(Persist {
                    hard_state: Some(next_term),
                    snapshot: Some(snapshot_at(position, random)),
                    entries: entries(
                        position.term,
                        position.index.next(),
                        random.below(2),
                        random,
                    ),
                })
            }
            13..=14 if after_snapshot > 0 => {
                let index = Index(snapshot.0 + 1 + random.below(after_snapshot));
                let mut entries = content.entries.iter().map(|entry| entry.position);
                let position = entries.find(|position| position.index == index);
                Self::SaveSnapshot(snapshot_at(position.unwrap_or_default(), random))
            }
            15..=16 => Self::Purge(Index(snapshot.0 - random.below(snapshot.0.min(9) + 1))),
            17 => {
                let known = content.disk.clone();
                let mut disk = known.unwrap_or_else(|| DiskRecord::new(DiskId(1)));
                let since = Index(random.below(100));
                disk.state = DiskState::Admitted { since };
                Self::Remember(disk)
            }
            _ => Self::Sync,
        }
    }

    pub(super) fn run(&self, store: &mut dyn LogStore) -> Result<(), StoreError> {
        match self {
            Self::Write(persist) => store.write(persist),
            Self::SaveSnapshot(snapshot) => store.save_snapshot(snapshot),
            Self::Remember(disk) => store.remember(disk),
            Self::Purge(through) => {
                store.purge(*through)?;
                while store.free_space()? {}
                Ok(())
            }
            Self::Sync => store.sync(),
        }
    }

    /// Whether everything is durable after this call.
    pub(super) const fn syncs(&self) -> bool {
        matches!(self, Self::Remember(_) | Self::Sync)
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Write(persist) => {
                f.write_str("write(")?;
                if let Some(hard_state) = persist.hard_state {
                    write!(f, "{}, ", vote(hard_state))?;
                }
                if let Some(taken) = &persist.snapshot {
                    write!(f, "a snapshot at {}, ", taken.position)?;
                }
                write!(f, "{})", outline(&Vec::from(persist.entries.clone())))
            }
            Self::SaveSnapshot(taken) => write!(f, "save_snapshot({})", taken.position),
            Self::Remember(_) => f.write_str("save_identity and sync"),
            Self::Purge(through) => write!(f, "purge({through}) and free_space"),
            Self::Sync => f.write_str("sync"),
        }
    }
}

fn entries(term: Term, first: Index, count: u64, random: &mut SplitMix64) -> Entries {
    let entry = |index| {
        let position = Position {
            term,
            index: Index(index),
        };
        let payload = match random.below(16) {
            0 => Payload::Empty,
            1 => Payload::Membership(members(position)),
            2 => Payload::Command(bytes(position, 10_000)),
            _ => Payload::Command(bytes(position, random.below(300))),
        };
        Entry { position, payload }
    };
    (first.0..first.0 + count).map(entry).collect()
}

fn snapshot_at(position: Position, random: &mut SplitMix64) -> Snapshot {
    Snapshot {
        position,
        membership: members(position),
        data: bytes(position, random.below(5_000)),
    }
}

/// Different bytes for each position, so that a mix-up is detected.
fn bytes(position: Position, len: u64) -> Bytes {
    let text = format!("{position} ");
    let len = usize::try_from(len).unwrap_or_default();
    text.bytes().cycle().take(len).collect()
}

/// One voter and one removed member, which differ for each index.
fn members(position: Position) -> Membership {
    let voter = NodeId(1 + position.index.0);
    // A single voter is always valid.
    let plain = Membership::of_voters([voter]).unwrap_or_default();
    // Only a leader and the decoder can add records, so they are appended to the bytes: the flag,
    // no contacts, one removed member.
    let mut bytes = BytesMut::new();
    encode_membership(&plain, &mut bytes);
    bytes[0] |= 4;
    bytes.put_u32_le(0);
    bytes.put_u32_le(1);
    bytes.put_u64_le(voter.0 + 1);
    decode_membership(&mut bytes.freeze()).unwrap_or(plain)
}
