//! Reads that need a confirmation by the leader.

use std::collections::BTreeMap;

use quorate_clocks::Instant;
use quorate_raft_core::{Index, ReadError, ReadTicket};

use super::Driver;
use crate::apply::{ApplyJob, Read};
use crate::confirmation::Confirm;
use crate::read::{ReadReply, ReadWork};
use crate::staleness::{Proof, confirms_state};
use crate::{ReadFailed, ReadLevel, Replicated};

/// The reads that the state machine does not have yet.
pub(super) struct Reads<V> {
    pub(super) unconfirmed: BTreeMap<ReadTicket, WaitingRead<V>>,
    /// Confirmed reads of entries that are not yet known to be committed here.
    pub(super) ahead: BTreeMap<(Index, ReadTicket), Read<V>>,
}

impl<V> Default for Reads<V> {
    fn default() -> Self {
        Self {
            unconfirmed: BTreeMap::new(),
            ahead: BTreeMap::new(),
        }
    }
}

/// A read that waits for a confirmation.
pub(super) enum WaitingRead<V> {
    /// The closure runs after the confirmation.
    Run {
        work: Box<dyn ReadWork<V>>,
        /// [`ReadLevel::Linearizable`] or [`ReadLevel::Anywhere`].
        level: ReadLevel,
        asked_at: Instant,
    },
    /// The closure has run, but the lease expired meanwhile. The result is valid if this node is
    /// still confirmed as the leader: then no other leader has committed anything before.
    Tell(ReadReply),
    /// The callers have the closures.
    Shared {
        confirm: Confirm<V>,
        asked_at: Instant,
    },
}

impl<V> WaitingRead<V> {
    const fn level(&self) -> ReadLevel {
        match self {
            Self::Run { level, .. } => *level,
            Self::Tell(_) | Self::Shared { .. } => ReadLevel::Linearizable,
        }
    }

    pub(super) fn fail(self, error: ReadFailed) {
        match self {
            Self::Run { work, .. } => work.fail(error),
            Self::Tell(answer) => answer(Err(error)),
            Self::Shared { confirm, .. } => confirm.end(Err(error)),
        }
    }
}

impl<S: Replicated> Driver<'_, S> {
    pub(super) fn read(&mut self, level: ReadLevel, work: Box<dyn ReadWork<S::View>>) {
        match level {
            ReadLevel::Local => self.serve(Read::local(work, Proof::of(self.raft))),
            ReadLevel::Lease => self.read_on_lease(work),
            ReadLevel::Linearizable | ReadLevel::Anywhere => self.confirm_and_run(work, level),
        }
    }

    fn read_on_lease(&mut self, work: Box<dyn ReadWork<S::View>>) {
        let level = ReadLevel::Lease;
        // `self.now` can be too old to check a lease.
        match self.raft.lease_read(self.common.env().now()) {
            Ok(_) if !confirms_state(self.raft) => {
                self.confirm_and_run(work, ReadLevel::Linearizable);
            }
            Ok(permit) => self.serve(Read {
                level,
                after: permit.index,
                until: Some(permit.until),
                proof: Proof::of(self.raft),
                work,
            }),
            Err(ReadError::NoLease) => {
                self.member.counters.lease_fallbacks += 1;
                self.confirm_and_run(work, ReadLevel::Linearizable);
            }
            Err(error) => work.fail(failed(error, level)),
        }
    }

    pub(super) fn confirm_and_run(&mut self, work: Box<dyn ReadWork<S::View>>, level: ReadLevel) {
        let asked_at = self.now;
        self.confirm(WaitingRead::Run {
            work,
            level,
            asked_at,
        });
    }

    /// Asks a majority, or the leader, to confirm the read.
    pub(super) fn confirm(&mut self, read: WaitingRead<S::View>) {
        let level = read.level();
        let taken = match level {
            ReadLevel::Anywhere if self.raft.is_witness() => {
                let leader = self.raft.leader();
                return read.fail(ReadFailed::NotLeader { leader });
            }
            ReadLevel::Anywhere => self.raft.read_anywhere(self.now),
            _ => self.raft.read(self.now),
        };
        match taken {
            Ok(ticket) => {
                self.member.reads.unconfirmed.insert(ticket, read);
            }
            Err(error) => read.fail(failed(error, level)),
        }
    }

    pub(super) fn read_ready(&mut self, ticket: ReadTicket, index: Index) {
        match self.member.reads.unconfirmed.remove(&ticket) {
            None => {}
            Some(WaitingRead::Run {
                work,
                level,
                asked_at,
            }) => {
                self.member.counters.reads_confirmed += 1;
                self.note_round_trip(asked_at);
                let proof = Proof {
                    at: asked_at,
                    commit: index,
                };
                let read = Read::confirmed(work, level, proof);
                if self.will_apply(index) {
                    self.serve(read);
                } else {
                    self.member.reads.ahead.insert((index, ticket), read);
                }
            }
            // Only a forced change makes such a member the leader, and then it stops.
            Some(read) if !confirms_state(self.raft) => read.fail(ReadFailed::NoLeader),
            Some(WaitingRead::Shared { confirm, asked_at }) => {
                debug_assert!(self.will_apply(index), "only a leader confirms these");
                self.member.counters.reads_confirmed += confirm.callers() as u64;
                self.note_round_trip(asked_at);
                confirm.end(Ok(Proof {
                    at: asked_at,
                    commit: index,
                }));
            }
            Some(WaitingRead::Tell(answer)) => {
                self.member.counters.reads_confirmed += 1;
                answer(Ok(()));
            }
        }
    }

    /// Serves the reads whose entry is now committed here. Fails them if there is no leader,
    /// because this member may have been removed.
    pub(super) fn settle_reads_ahead(&mut self) {
        while let Some((&(index, _), _)) = self.member.reads.ahead.first_key_value()
            && (self.will_apply(index) || self.raft.leader().is_none())
            && let Some((_, read)) = self.member.reads.ahead.pop_first()
        {
            if self.will_apply(index) {
                self.serve(read);
            } else {
                read.work.fail(ReadFailed::NoLeader);
            }
        }
    }

    /// Whether the state reaches this entry without another message.
    fn will_apply(&self, index: Index) -> bool {
        index <= self.raft.commit() && self.member.standing.has_state() && confirms_state(self.raft)
    }

    pub(super) fn read_lost(&mut self, ticket: ReadTicket) {
        if let Some(read) = self.member.reads.unconfirmed.remove(&ticket) {
            let leader = self.raft.leader();
            let error = ReadError::NotLeader { leader };
            let failed = failed(error, read.level());
            read.fail(failed);
        }
    }

    fn serve(&mut self, read: Read<S::View>) {
        self.member.apply.ask(ApplyJob::Read(read));
    }
}

fn failed(error: ReadError, level: ReadLevel) -> ReadFailed {
    match error {
        ReadError::NotLeader { .. } if level == ReadLevel::Anywhere => ReadFailed::NoLeader,
        ReadError::NotLeader { leader } => ReadFailed::NotLeader { leader },
        ReadError::Full { .. } => ReadFailed::Overloaded,
        other => unreachable!("the driver handles every refusal of a read, but not this: {other}"),
    }
}
