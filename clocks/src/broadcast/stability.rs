//! Forgets the messages that all members have delivered, without reading the whole matrix.
//!
//! Each sender has a column in the matrix. One member that lacks the sender's oldest kept message
//! shows that none of its messages can be forgotten. So each column remembers such a member, and is
//! read further only after that member has caught up.

use alloc::collections::btree_map::Entry;
use core::hash::{Hash, Hasher};

use super::CausalBroadcast;
use crate::small::SmallVec;
use crate::{Actor, MatrixClock, VersionVector};

/// The number of the row that was found to be furthest behind in a column.
///
/// It only says where to look first. So it may be out of date, and is no part of the state.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Laggard(usize);

impl PartialEq for Laggard {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Laggard {}

impl Hash for Laggard {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

/// What the rows that were read so far say about the messages of one sender.
#[derive(Clone, Copy, Default)]
struct Column {
    sender: Actor,
    /// The counter of the oldest kept message.
    oldest: u64,
    /// The lowest counter so far, which `laggard` has.
    lowest: u64,
    laggard: Laggard,
    /// The index of the sender's entry in the last row. Most rows have the same actors.
    entry: usize,
}

impl Column {
    /// Reads a row. Returns whether the oldest message may still be stable.
    #[inline]
    fn read(&mut self, number: usize, row: &VersionVector) -> bool {
        #[cfg(test)]
        tests::READS.set(tests::READS.get() + 1);
        let seen = row.get_near(self.sender, &mut self.entry);
        if seen < self.lowest {
            self.lowest = seen;
            self.laggard = Laggard(number);
        }
        seen >= self.oldest
    }
}

impl<P: AsRef<[u8]> + Clone> CausalBroadcast<P> {
    /// Forgets the messages that all members have delivered, and returns how many.
    pub(super) fn forget_stable(&mut self) -> usize {
        if self.kept.is_empty() {
            return 0;
        }
        let mut columns = SmallVec::new();
        self.ask_laggards(&mut columns);
        read_rows(&self.matrix, columns.as_mut_slice());
        let mut forgotten = 0;
        for column in columns.as_slice() {
            let Entry::Occupied(mut entry) = self.kept.entry(column.sender) else {
                continue;
            };
            let kept = entry.get_mut();
            // Invariant: either all rows were read, or `lowest` is below every kept message.
            forgotten += kept.forget(column.lowest);
            kept.laggard = column.laggard;
            if kept.is_empty() {
                entry.remove();
            }
        }
        forgotten
    }

    /// Collects the columns whose laggard has caught up.
    fn ask_laggards(&self, columns: &mut SmallVec<Column, 8>) {
        let mut entry = 0;
        for (sender, kept) in &self.kept {
            let mut column = Column {
                sender: *sender,
                oldest: kept.messages().next().map_or(0, |it| it.dot().counter),
                lowest: u64::MAX,
                laggard: kept.laggard,
                entry,
            };
            let Laggard(number) = kept.laggard;
            let row = self.matrix.numbered_rows().get(number);
            if row.is_none_or(|(_, row)| column.read(number, row)) {
                columns.push(column);
            }
            entry = column.entry + 1;
        }
    }
}

/// Reads each column until a row lacks its oldest message. The order of the columns changes.
///
/// It goes row by row, as the matrix lies in memory. It begins at a member that has just caught up,
/// because the rows before that one were often read by the last call.
fn read_rows(matrix: &MatrixClock, mut open: &mut [Column]) {
    let rows = matrix.numbered_rows();
    let first = open.first().map_or(0, |it| it.laggard.0.min(rows.len()));
    for number in (first..rows.len()).chain(0..first) {
        if open.is_empty() {
            return;
        }
        let mut still_open = 0;
        for at in 0..open.len() {
            if open[at].read(number, &rows[number].1) {
                if still_open < at {
                    open.swap(still_open, at);
                }
                still_open += 1;
            }
        }
        open = &mut open[..still_open];
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;
    use core::cell::Cell;

    use super::*;
    use crate::{BroadcastLimits, BroadcastMessage, Dot, Incarnation, NodeId, SplitMix64};

    std::thread_local! {
        /// Counts the counters that were read in the matrix.
        pub(super) static READS: Cell<u64> = const { Cell::new(0) };
    }

    fn actor(node: u64) -> Actor {
        Actor::new(NodeId(node), Incarnation(1))
    }

    /// Member 0, which has delivered and kept `each` messages of every other member.
    fn member(members: u64, each: u64) -> CausalBroadcast<&'static str> {
        let matrix = MatrixClock::with_members((0..members).map(actor)).unwrap();
        let mut me = CausalBroadcast::new(actor(0), matrix, BroadcastLimits::default()).unwrap();
        for node in 1..members {
            for counter in 1..=each {
                let dot = Dot::new(actor(node), counter);
                let message = BroadcastMessage::counted(dot, dot.into(), "text");
                me.receive(message).unwrap();
                assert!(me.poll_deliver().is_some());
            }
        }
        me
    }

    #[test]
    fn a_round_of_acknowledgements_reads_the_matrix_a_few_times() {
        const MEMBERS: u64 = 100;
        let orders: [fn(&u64) -> u64; 3] = [|it| *it, |it| !it, |it| crate::internal::mix(*it)];
        for order in orders {
            let mut me = member(MEMBERS, 1);
            let delivered = me.delivered().clone();
            let mut others = Vec::from_iter(1..MEMBERS);
            others.sort_by_key(order);
            READS.set(0);
            let acknowledge = |from| me.acknowledge(actor(from), &delivered).unwrap() as u64;
            let forgotten: u64 = others.into_iter().map(acknowledge).sum();
            assert_eq!(forgotten, MEMBERS - 1);
            let passes = READS.get() / MEMBERS.pow(2);
            assert!((1..=4).contains(&passes), "{passes}");
        }
    }

    #[test]
    fn exactly_the_unstable_messages_are_kept_and_the_announced_ones_missed() {
        for seed in 0..100 {
            let mut random = SplitMix64::new(seed);
            let members = 2 + random.below(11);
            let mut me = member(members, 4);
            let all = Vec::from_iter(me.all_kept().map(BroadcastMessage::dot));
            for step in 0..40 {
                let from = actor(1 + random.below(members - 1));
                let dot = |node| Dot::new(actor(node), random.below(6));
                let seen = VersionVector::from_iter((1..members).map(dot));
                let before = me.all_kept().count();
                // Both shift the numbers of the rows.
                let is_accepted = match step % 16 {
                    7 => me.leave(from, 5).is_ok(),
                    15 => {
                        let newcomer = Actor::new(from.node, Incarnation(step));
                        let _ = me.join(newcomer, &seen);
                        false
                    }
                    _ => me.acknowledge(from, &seen).is_ok_and(|forgotten| {
                        assert_eq!(forgotten, before - me.all_kept().count());
                        true
                    }),
                };
                let stable = me.matrix().stable();
                let unstable = all.iter().copied().filter(|dot| !stable.contains(*dot));
                let kept = me.all_kept().map(BroadcastMessage::dot);
                assert!(!is_accepted || kept.eq(unstable), "{seed} {step}");

                let anew = CausalBroadcast::<&str>::new(me.me, me.matrix.clone(), *me.limits());
                assert_eq!(me.missing(), anew.unwrap().missing(), "{seed} {step}");
            }
        }
    }
}
