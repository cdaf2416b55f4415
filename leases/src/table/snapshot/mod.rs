//! A lease table as bytes.
//!
//! All numbers are little-endian. Instants and durations are nanoseconds in a u64. A text is its
//! length in a u16 and its bytes.
//!
//! ```text
//! version u8 = 4, or 3 without limits
//! limits, in the order of their fields and with their sizes. Here a duration is seconds u64 and
//!   nanoseconds u32. The steal policy is a u8: 0 nobody, 1 the same owner, 2 anybody
//! now | last token u64 | last session u64 | last alarm number u64
//! sessions u32, by id:
//!   id u64 | time to live | ends at | closed 1 + reported 2 u8 | watched names u32, texts in order
//! names u32, by their bytes:
//!   text | asked to yield up to token u64 | delayed until | alarm number of the delay u64
//!   grants u32, by token:
//!     owner text | request u128 | token u64 | kind u8 | ends at, session u64, or forget at | lock delay
//!     kind: 0 held, 1 held in a session, 2 expired, 3 released; + 4 shared; + 8 beside the main entry
//!   waiting requests u32, by alarm number:
//!     number u64 | owner text | request u128 | shared 1 + in a session 2 u8
//!       | time to live or session u64 | lock delay | waits until
//! tokens u64 of the ended grants, in the order in which they are forgotten
//! ```

mod limits;
mod restore;
#[cfg(all(test, not(loom)))]
mod tests;

use alloc::vec::Vec;
use core::time::Duration;

use quorate_clocks::Instant;
use quorate_clocks::internal::nanos;

use super::LeaseTable;
use super::contention::{Contention, RequestState, Waiter};
use super::entry::Lifetime;
use super::entry::{Entry, Hold};
use crate::Mode;
pub use restore::RestoreError;

const VERSION: u8 = 4;
const WITHOUT_LIMITS: u8 = 3;
/// The approximate size of a name with a grant, without the texts.
const RECORD_BYTES: usize = 80;

/// # Saving
impl LeaseTable {
    /// The replicated state as bytes: everything but the events.
    ///
    /// Equal tables have equal bytes, on every machine. The layout is stable within its version,
    /// which is the first byte.
    pub fn snapshot(&self) -> Vec<u8> {
        self.write(VERSION)
    }

    /// Like [`snapshot`](Self::snapshot), but without the limits. Read it with
    /// [`restore_assuming`](Self::restore_assuming).
    ///
    /// Use this if the limits follow from other saved state, or while release 0.1.4 must read the
    /// bytes.
    pub fn snapshot_without_limits(&self) -> Vec<u8> {
        self.write(WITHOUT_LIMITS)
    }

    fn write(&self, version: u8) -> Vec<u8> {
        let names = self.records.by_name();
        let limit_bytes = if version == VERSION { limits::BYTES } else { 0 };
        let capacity = limit_bytes + (names.len() + 1) * RECORD_BYTES;
        let mut out = Output(Vec::with_capacity(capacity));
        out.u8(version);
        if version == VERSION {
            limits::write(&self.limits, &mut out.0);
        }
        out.instant(self.now);
        out.u64(self.last_token.0);
        out.u64(self.last_session.0);
        out.u64(self.last_number);
        let mut sessions: Vec<_> = self.records.sessions.unordered().collect();
        sessions.sort_unstable_by_key(|(_, session)| session.id);
        out.count(sessions.len());
        for (_, session) in sessions {
            out.u64(session.id.0);
            out.duration(session.ttl);
            out.instant(session.deadline);
            out.u8(u8::from(session.closed) + 2 * u8::from(session.reported));
            out.count(session.watched.len());
            for name in &session.watched {
                out.text(name);
            }
        }
        out.count(names.len());
        for (main, entry) in names {
            self.write_name(&mut out, main, entry);
        }
        for entry in self.records.ended() {
            out.u64(entry.token.0);
        }
        out.0
    }

    fn write_name(&self, out: &mut Output, main: u32, entry: &Entry) {
        let none = Contention::default();
        let contention = self.records.contention.get(&main);
        let contention = contention.map_or(&none, |contention| contention);
        out.text(entry.name.as_str());
        out.u64(contention.asked_to_yield.0);
        let (until, number) = contention.delayed.unwrap_or_default();
        out.instant(until);
        out.u64(number);
        let beside = contention
            .requests
            .values()
            .filter_map(|state| match state {
                RequestState::Granted(at) => Some((self.records.entries.get(*at)?, true)),
                RequestState::Waiting(_) => None,
            });
        let mut grants: Vec<_> = beside.collect();
        if entry.owner().is_some() {
            grants.push((entry, false));
        }
        grants.sort_unstable_by_key(|(entry, _)| entry.token);
        out.count(grants.len());
        for (entry, is_beside) in grants {
            self.write_grant(out, entry, is_beside);
            let lock_delay = contention.lock_delays.get(&entry.token);
            out.duration(lock_delay.copied().unwrap_or_default());
        }
        out.count(contention.queue.len());
        for (number, waiter) in &contention.queue {
            out.u64(*number);
            self.write_waiter(out, waiter);
        }
    }

    fn write_grant(&self, out: &mut Output, entry: &Entry, is_beside: bool) {
        out.text(self.records.owner(entry));
        out.u128(entry.request());
        out.u64(entry.token.0);
        let (kind, end) = match entry.hold {
            Hold::Until { until, .. } => (0, until.as_nanos()),
            Hold::Session { session, .. } => (1, self.session_id(session)),
            Hold::Ended {
                released,
                forget_at,
                ..
            } => (2 + u8::from(released), forget_at.as_nanos()),
            Hold::Vacant => (2, 0),
        };
        let shared = u8::from(entry.mode() == Mode::Shared);
        out.u8(kind + 4 * shared + 8 * u8::from(is_beside));
        out.u64(end);
    }

    fn write_waiter(&self, out: &mut Output, waiter: &Waiter) {
        out.text(self.records.owners.name(waiter.owner));
        out.u128(waiter.request);
        let (in_session, lifetime) = match waiter.lifetime {
            Lifetime::Ttl(ttl) => (0, nanos(ttl)),
            Lifetime::Session(session) => (2, self.session_id(session)),
        };
        out.u8(u8::from(waiter.mode == Mode::Shared) + in_session);
        out.u64(lifetime);
        out.duration(waiter.lock_delay);
        out.instant(waiter.until);
    }

    fn session_id(&self, at: u32) -> u64 {
        let session = self.records.sessions.get(at);
        session.map_or(0, |session| session.id.0)
    }
}

struct Output(Vec<u8>);

impl Output {
    fn u8(&mut self, number: u8) {
        self.0.push(number);
    }

    fn u64(&mut self, number: u64) {
        self.0.extend(number.to_le_bytes());
    }

    fn u128(&mut self, number: u128) {
        self.0.extend(number.to_le_bytes());
    }

    /// The limits keep all counts below 2³².
    fn count(&mut self, count: usize) {
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        self.0.extend(count.to_le_bytes());
    }

    fn instant(&mut self, instant: Instant) {
        self.u64(instant.as_nanos());
    }

    fn duration(&mut self, duration: Duration) {
        self.u64(nanos(duration));
    }

    /// The limits keep all texts below 2¹⁶ bytes.
    fn text(&mut self, text: &str) {
        let length = u16::try_from(text.len()).unwrap_or(u16::MAX);
        self.0.extend(length.to_le_bytes());
        self.0.extend_from_slice(text.as_bytes());
    }
}
