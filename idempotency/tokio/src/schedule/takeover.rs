//! The cell `schedule-takeover/NAME`, in which processes share their wait for an overdue attempt.
//! The first such wait creates it, and it is kept for ever.
//!
//! A process that has just started cannot tell a crash from an outage of the store, so it gives the
//! holder a lease of time. If it exits sooner, a later process ends the wait, and also runs the
//! slots that the wait has postponed.
//!
//! ```text
//! version u8 = 1 | token u64 | renewed until u64 | tried at u64 | since u64 | suspicions u8
//!                | rests after u64 | for each postponed slot: start u64
//! ```
//!
//! The numbers are little-endian, and the instants are nanoseconds since 1970. Without a rest,
//! `rests after` is 0. If the holder has returned, the cell has only its version.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes};
use quorate_cells::driver::{Machine, Time};
use quorate_clocks::Instant;

use super::progress::Progress;
use crate::keys::Overdue;
use crate::{AttemptToken, OnceError};

const VERSION: u8 = 1;
const GRACE_BYTES: usize = 41;

/// Beyond this number, the oldest postponed slots are skipped.
const MAX_POSTPONED: usize = 64;
/// The number of postponed slots that outlast a further crash. A job that keeps crashing would
/// otherwise fall ever further behind.
const MAX_INHERITED: usize = 2;

pub(super) struct TakeoverCell(pub(super) Bytes);

#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Takeover {
    pub(super) grace: Option<Grace>,
    /// The starts of the postponed slots. Those that the progress has passed mean nothing.
    pub(super) postponed: BTreeSet<Instant>,
}

/// The time that an overdue attempt gets to renew its lease, or to report.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct Grace {
    pub(super) attempt: Overdue,
    /// As in the progress. It identifies the attempt after its key has expired.
    pub(super) tried_at: Instant,
    /// At this time of the store, the attempt was overdue and the store accepted writes.
    pub(super) since: Instant,
    /// How often a suspected outage has moved `since`.
    pub(super) suspicions: u8,
    /// The slot of the attempt, if catching up seems to be what gets the processes killed. Then no
    /// slot is postponed, and a process that has just started runs nothing after the retry.
    pub(super) rests_after: Option<Instant>,
}

/// A change of the cell. It can arrive late, because a [`Grace`] counts only while it matches the
/// key and its heartbeat.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) enum Note {
    Overdue {
        grace: Grace,
        postpones: Option<Instant>,
    },
    Postponed(Instant),
    /// One process has itself waited for a whole lease. As after a long run, only the latest slot
    /// follows.
    Outlasted,
    Returned,
}

impl Grace {
    /// Whether `later` is about the same attempt, and shows no renewal. A heartbeat can expire, so
    /// an earlier `renewed_until` matches too.
    pub(super) fn covers(&self, later: &Self) -> bool {
        self.tried_at == later.tried_at
            && self.attempt.token == later.attempt.token
            && self.attempt.renewed_until >= later.attempt.renewed_until
    }
}

impl Takeover {
    /// The wait for the latest attempt, if that attempt was seen overdue.
    pub(super) fn grace_of(&self, progress: Progress) -> Option<Grace> {
        self.grace.filter(|it| it.tried_at == progress.tried_at)
    }

    pub(super) fn apply(&mut self, note: Note) {
        match note {
            Note::Overdue { grace, postpones } => {
                if let Some(known) = self.grace.as_mut().filter(|it| it.covers(&grace)) {
                    known.since = known.since.max(grace.since);
                    known.suspicions = known.suspicions.max(grace.suspicions);
                } else {
                    self.grace = Some(grace);
                    self.keep_latest(MAX_INHERITED);
                }
                self.postponed.extend(postpones);
                if grace.rests_after.is_some() {
                    self.postponed.clear();
                }
            }
            Note::Postponed(slot) => self.postponed.extend(self.grace.map(|_| slot)),
            Note::Outlasted => self.postponed.clear(),
            Note::Returned => *self = Self::default(),
        }
        self.keep_latest(MAX_POSTPONED);
    }

    fn keep_latest(&mut self, count: usize) {
        while self.postponed.len() > count {
            self.postponed.pop_first();
        }
    }
}

impl Machine for TakeoverCell {
    type State = Takeover;
    type Error = OnceError;

    fn key(&self) -> &Bytes {
        &self.0
    }

    fn restore(&self, value: Option<&Bytes>) -> Result<Takeover, OnceError> {
        match value.map(|value| &value[..]) {
            None | Some([VERSION]) => Ok(Takeover::default()),
            Some([VERSION, rest @ ..])
                if rest.len() >= GRACE_BYTES && (rest.len() - GRACE_BYTES).is_multiple_of(8) =>
            {
                let mut rest = rest;
                let grace = Grace {
                    attempt: Overdue {
                        token: AttemptToken(rest.get_u64_le()),
                        renewed_until: Instant::from_nanos(rest.get_u64_le()),
                    },
                    tried_at: Instant::from_nanos(rest.get_u64_le()),
                    since: Instant::from_nanos(rest.get_u64_le()),
                    suspicions: rest.get_u8(),
                    rests_after: Some(Instant::from_nanos(rest.get_u64_le()))
                        .filter(|slot| *slot != Instant::ORIGIN),
                };
                let read = |mut it: &[u8]| Instant::from_nanos(it.get_u64_le());
                Ok(Takeover {
                    grace: Some(grace),
                    postponed: rest.chunks(8).map(read).collect(),
                })
            }
            Some(_) => {
                let cause = "it is damaged, or a newer version of this program wrote it";
                Err(OnceError::unreadable(&self.0, cause))
            }
        }
    }

    fn snapshot(takeover: &Takeover) -> Bytes {
        let mut bytes = vec![VERSION];
        if let Some(grace) = takeover.grace {
            bytes.put_u64_le(grace.attempt.token.0);
            bytes.put_u64_le(grace.attempt.renewed_until.as_nanos());
            bytes.put_u64_le(grace.tried_at.as_nanos());
            bytes.put_u64_le(grace.since.as_nanos());
            bytes.put_u8(grace.suspicions);
            bytes.put_u64_le(grace.rests_after.map_or(0, Instant::as_nanos));
            for start in &takeover.postponed {
                bytes.put_u64_le(start.as_nanos());
            }
        }
        bytes.into()
    }

    fn now(takeover: &Takeover) -> Instant {
        takeover.grace.map_or(Instant::ORIGIN, |grace| grace.since)
    }

    fn keep(_: &Takeover, _: Time) -> Option<Duration> {
        None
    }

    fn skip_tokens_to(_: &mut Takeover, _: u64) {}
}
