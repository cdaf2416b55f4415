//! Lets members join and leave a causal broadcast.

use super::CausalBroadcast;
use crate::{Actor, Dot, MatrixJoinError, MatrixRemoveError, VersionVector};

/// # Changing the members
impl<P: AsRef<[u8]> + Clone> CausalBroadcast<P> {
    /// Adds a member that starts from the snapshot of another one. `start` is the vector that the
    /// other member had [delivered](Self::delivered) when it made the snapshot. Call this on every
    /// member, with the same `start`.
    ///
    /// `start` must include all messages that every member has delivered, because these are
    /// forgotten. So make the snapshot as late as possible. If a member refuses `start`, make a
    /// newer snapshot and use it on all members. Members that have accepted the older one call
    /// [`acknowledge`](Self::acknowledge) with the newer `start` instead. Only then may the new
    /// member take part.
    ///
    /// # Errors
    ///
    /// Those of [`MatrixClock::join`](crate::MatrixClock::join). Nothing is changed.
    pub fn join(&mut self, member: Actor, start: &VersionVector) -> Result<(), MatrixJoinError> {
        self.matrix.join(member, start)?;
        self.note_row_of(member);
        Ok(())
    }

    /// Removes a member after `last` of its messages. Returns how many buffered messages were
    /// dropped because they do not count.
    ///
    /// The group must agree on `last`. No member may have delivered more messages than that, and
    /// one member must have them all, to give them to the others. Members still request and deliver
    /// the missing ones. One way to agree:
    ///
    /// 1. Every remaining member reports how many messages it has [`held`](Self::held) of the
    ///    leaving one. After that it passes no message of that sender to
    ///    [`receive`](Self::receive), but continues with all others.
    /// 2. The largest number is `last`, and every member calls `leave` with it.
    ///
    /// If several members leave together, agree on all numbers before the first call. A message
    /// that depends on an uncounted message cannot count either, so its sender must end before it.
    ///
    /// Until all members have the counted messages, one more failure may destroy the only copy. To
    /// survive that, first let all members request what they miss, and agree when all have
    /// delivered the same.
    ///
    /// # Errors
    ///
    /// Those of [`MatrixClock::remove`](crate::MatrixClock::remove), especially if a member is
    /// known to have delivered more. Nothing is changed.
    pub fn leave(&mut self, member: Actor, last: u64) -> Result<u64, MatrixRemoveError> {
        // The matrix has no rows of senders that have left. Their buffered messages may depend on
        // later messages of `member`.
        if self.matrix.is_member(member)
            && let Some((seen_by, seen)) = self.seen_in_pending(member, last)
        {
            return Err(MatrixRemoveError::Behind {
                member,
                seen_by,
                seen,
                last,
            });
        }
        let mut final_row = VersionVector::new();
        if last > 0 {
            final_row.observe(Dot {
                actor: member,
                counter: last,
            });
        }
        self.matrix.remove(member, &final_row)?;
        self.announced = self.matrix.seen_by_others(self.me);
        let mut dropped = 0;
        if let Some(inbox) = self.inboxes.get_mut(&member) {
            dropped = inbox.end_after(last);
            if inbox.is_empty() {
                self.inboxes.remove(&member);
            }
        }
        self.counts.uncounted = self.counts.uncounted.saturating_add(dropped);
        self.forget_stable();
        Ok(dropped)
    }

    /// Finds another sender that had delivered more than `last` messages of `member`, and how many.
    fn seen_in_pending(&self, member: Actor, last: u64) -> Option<(Actor, u64)> {
        let others = self.inboxes.iter().filter(|(sender, _)| **sender != member);
        let mut seen = others.flat_map(|(sender, inbox)| {
            let messages = inbox.messages();
            messages.map(|message| (*sender, message.vector().get(member)))
        });
        seen.find(|(_, seen)| *seen > last)
    }
}
