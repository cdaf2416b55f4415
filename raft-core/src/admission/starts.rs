//! The counts of starts that reveal an [older copy](super::copies), and their formats.
//!
//! Both formats are lists of numbers. They take the place of the removed members in the records of
//! the initial members.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_clocks::NodeId;

use crate::membership::Records;
use crate::{DiskId, Introduction, Membership};

/// The high bits of each first number of a pair. A list that 0.1.1 has saved lacks them: it
/// has pairs of a node id and a count.
const MARK: u64 = 0xC09F << 48;
const MAX_COUNT: u64 = (1 << 48) - 1;

/// The most rows that a saved list has. A list to which 0.1.1 has added a pair is invalid.
const MAX_PEERS: usize = Records::MAX_REMOVED / 4 - 2;

/// More starts than a copy can have missed.
const GAP: u64 = 1 << 20;

/// What a disk remembers of its own starts, and of those of its peers.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Starts {
    /// Random. A rollback drops the counts, so only those of one series can be compared.
    pub(super) series: u64,
    /// A peer has shown that this disk is an older copy, and no leader has repaired it yet.
    pub(super) is_copy: bool,
    /// The count for a peer without an entry. It is at least that of every dropped entry.
    floor: u64,
    peers: BTreeMap<NodeId, Counts>,
}

crate::saved::saved!(struct Starts {
    series, is_copy, floor, peers
});

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct Counts {
    /// The starts of this disk in which it has met the peer.
    pub(super) own: u64,
    /// The highest count that the peer has told.
    pub(super) seen: Count,
}

crate::saved::saved!(struct Counts {
    own, seen
});

#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Count {
    pub(super) series: u64,
    /// Zero tells nothing.
    pub(super) starts: u64,
}

crate::saved::saved!(struct Count {
    series, starts
});

impl Counts {
    pub(super) fn count_start(&mut self) {
        self.own = (self.own + 1).min(MAX_COUNT);
    }
}

impl Starts {
    pub(super) const fn new(disk: DiskId, random: u64) -> Self {
        Self {
            series: fold(disk) ^ random,
            is_copy: false,
            floor: 0,
            peers: BTreeMap::new(),
        }
    }

    pub(super) fn get(&self, id: NodeId) -> Counts {
        self.peers.get(&id).copied().unwrap_or_else(|| Counts {
            own: self.floor,
            seen: Count::default(),
        })
    }

    /// At the limit, this drops another peer: a former member, if there is one.
    pub(super) fn set(&mut self, id: NodeId, counts: Counts, members: &Membership) {
        self.peers.insert(id, counts);
        let others = self.peers.keys().copied().filter(|other| *other != id);
        if self.peers.len() > MAX_PEERS
            && let Some(other) = others.min_by_key(|other| members.contains(*other))
            && let Some(dropped) = self.peers.remove(&other)
        {
            self.floor = self.floor.max(dropped.own);
        }
    }

    /// Notes that a peer has `seen` more starts than this disk. All counts skip those of the
    /// original, or each peer that returns later would report the repaired copy again.
    pub(super) fn note_copy(&mut self, seen: u64) {
        let counts = self.peers.values().map(|counts| counts.own);
        let highest = counts.fold(self.floor.max(seen), u64::max);
        self.floor = (highest + GAP).min(MAX_COUNT);
        for counts in self.peers.values_mut() {
            counts.own = self.floor;
        }
        self.is_copy = true;
    }

    /// See [`DiskRecord::encode`](super::DiskRecord::encode).
    pub(super) fn to_list(&self, disk: DiskId) -> Vec<NodeId> {
        let peers = self.peers.iter();
        let rows = peers.map(|(id, it)| [it.own, id.0, it.seen.starts, it.seen.series]);
        let last = [self.floor, fold(disk), self.is_copy.into(), self.series];
        let mark = |row: [u64; 4]| [MARK | row[0], row[1], MARK | row[2], row[3]];
        rows.chain([last]).flat_map(mark).map(NodeId).collect()
    }

    /// `None` if an earlier release has written the list.
    pub(super) fn from_list(list: &[NodeId], disk: DiskId) -> Option<Self> {
        let mut rows = list.chunks(4).map(|row| {
            let row = <[NodeId; 4]>::try_from(row).ok()?;
            Some([unmark(row[0])?, row[1].0, unmark(row[2])?, row[3].0])
        });
        let [floor, owner, is_copy, series] = rows.next_back()??;
        let peers = rows.map(|row| {
            let [own, id, starts, series] = row?;
            let seen = Count { series, starts };
            Some((NodeId(id), Counts { own, seen }))
        });
        let starts = Self {
            series,
            is_copy: is_copy != 0,
            floor,
            peers: peers.collect::<Option<_>>()?,
        };
        (owner == fold(disk)).then_some(starts)
    }
}

/// The row for the length of a disk's promises, unless that is unknown. It goes first, so that
/// 0.1.4 prefers the row of a real peer with the same id.
pub(super) fn promise_row(millis: u64) -> Option<[NodeId; 4]> {
    (millis > 0).then_some([MARK, u64::MAX, MARK, millis].map(NodeId))
}

/// Removes the row of [`promise_row`] from a saved list, and returns the length. The row of a real
/// peer has a series only beside a count.
pub(super) fn take_promise_row(list: &mut Vec<NodeId>) -> Option<u64> {
    let (_, peers) = list.as_chunks().0.split_last()?;
    let is_promise = |row: &[NodeId; 4]| matches!(row.map(|it| it.0), [_, u64::MAX, MARK, (1..)]);
    let at = 4 * peers.iter().position(is_promise)?;
    list.drain(at..at + 4).next_back().map(|millis| millis.0)
}

/// The counts in a greeting.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct StartReport {
    /// See [`Starts::is_copy`].
    pub(super) is_copy: bool,
    pub(super) sender: Count,
    /// What the sender has seen of the receiver.
    pub(super) receiver: Count,
}

impl StartReport {
    pub(super) fn to_list(self) -> Vec<NodeId> {
        let counts = [self.sender, self.receiver].into_iter();
        let counts = counts.flat_map(|count| [MARK | count.starts, count.series]);
        counts.chain([self.is_copy.into()]).map(NodeId).collect()
    }

    /// `None` if the sender's release tells no counts.
    pub(super) fn of(told: &Introduction) -> Option<Self> {
        let [starts, series, seen, seen_series, is_copy, ..] = *told.founders.removed() else {
            return None;
        };
        let count = |starts, NodeId(series)| unmark(starts).map(|starts| Count { series, starts });
        Some(Self {
            is_copy: is_copy.0 == 1,
            sender: count(starts, series)?,
            receiver: count(seen, seen_series)?,
        })
    }

    /// The number of starts that the sender has seen in the series of this disk.
    pub(super) const fn seen_of(self, own: &Starts) -> u64 {
        if self.receiver.series == own.series {
            self.receiver.starts
        } else {
            0
        }
    }
}

fn unmark(number: NodeId) -> Option<u64> {
    (number.0 & !MAX_COUNT == MARK).then_some(number.0 & MAX_COUNT)
}

const fn fold(disk: DiskId) -> u64 {
    (disk.0 >> 64) as u64 ^ disk.0 as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    const DISK: DiskId = DiskId(0x10 << 64 | 0x0d);
    const SEEN: Count = Count {
        series: 0x77,
        starts: 5,
    };

    fn with_peers(last: u64) -> Starts {
        let members = Membership::of_voters([1, 2].map(NodeId)).unwrap();
        let mut starts = Starts::new(DISK, 0x100);
        for id in 2..=last {
            let own = id + 1;
            starts.set(NodeId(id), Counts { own, seen: SEEN }, &members);
        }
        starts
    }

    #[test]
    fn both_lists_have_their_released_form() {
        let mut starts = with_peers(2);
        starts.is_copy = true;
        let saved = [
            [0xC09F_0000_0000_0003, 2, 0xC09F_0000_0000_0005, 0x77],
            [0xC09F_0000_0000_0000, 0x1d, 0xC09F_0000_0000_0001, 0x11d],
        ];
        let saved = saved.map(|row| row.map(NodeId)).concat();
        assert_eq!(starts.to_list(DISK), saved);
        assert_eq!(Starts::from_list(&saved, DISK), Some(starts));
        assert_eq!(Starts::from_list(&saved, DiskId(1)), None);

        let report = StartReport {
            is_copy: true,
            sender: SEEN,
            receiver: Count::default(),
        };
        let sent = [0xC09F_0000_0000_0005, 0x77, 0xC09F_0000_0000_0000, 0, 1];
        assert_eq!(report.to_list(), sent.map(NodeId));
    }

    #[test]
    fn the_length_of_promises_survives_a_rollback() {
        let row = promise_row(2_000).unwrap();
        let saved = [0xC09F << 48, u64::MAX, 0xC09F << 48, 2_000];
        assert_eq!(row, saved.map(NodeId));
        let counts = with_peers(3);
        // 0.1.4 reads the row as that of a peer, and writes it in another place.
        let list = [&row[..], &counts.to_list(DISK)].concat();
        let mut rolled_back = Starts::from_list(&list, DISK).unwrap();
        let mut list = rolled_back.to_list(DISK);
        assert_eq!(take_promise_row(&mut list), Some(2_000));
        assert_eq!(take_promise_row(&mut list), None);
        assert_eq!(Starts::from_list(&list, DISK), Some(counts));
        rolled_back.note_copy(9);
        let mut list = rolled_back.to_list(DISK);
        assert_eq!(take_promise_row(&mut list), Some(2_000));
    }

    #[test]
    fn a_list_to_which_0_1_1_has_added_its_counts_is_dropped() {
        let mut list = with_peers(3).to_list(DISK);
        for id in 1..=3 {
            list = [&[id, 7 << 32].map(NodeId)[..], &list[..]].concat();
            assert_eq!(Starts::from_list(&list, DISK), None);
        }
    }

    #[test]
    fn a_full_list_keeps_the_members_and_lowers_no_count() {
        let starts = with_peers(100);
        // The length of the promises needs a row too.
        assert!(starts.to_list(DISK).len() + 4 <= Records::MAX_REMOVED);
        assert_eq!(starts.get(NodeId(2)).seen, SEEN);
        assert!((2..=100).all(|id| starts.get(NodeId(id)).own > id));
    }
}
