//! The cell `schedule-offsets/ZONE/NAME` of a cron job, which says at which local time its slots
//! began. It is kept for ever.
//!
//! Machines can have different rules for one time zone, and then disagree on the instant of 03:00.
//! So a process notes its offset from UTC before it opens a slot. The others then know which of
//! their own slots that one is.
//!
//! ```text
//! version u8 = 1 | for each slot: start u64 | offset i32
//! ```
//!
//! The numbers are little-endian. A start is in nanoseconds since 1970, and an offset in seconds.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes};
use quorate_cells::driver::{Machine, Time};
use quorate_clocks::Instant;

use crate::OnceError;

const VERSION: u8 = 1;
const ENTRY_BYTES: usize = 12;

pub(super) struct OffsetsCell(pub(super) Bytes);

/// The current slot, and those that processes have tried to open after it.
pub(super) type Offsets = BTreeSet<(Instant, i32)>;

impl Machine for OffsetsCell {
    type State = Offsets;
    type Error = OnceError;

    fn key(&self) -> &Bytes {
        &self.0
    }

    fn restore(&self, value: Option<&Bytes>) -> Result<Offsets, OnceError> {
        match value.map(|value| &value[..]) {
            None => Ok(Offsets::new()),
            Some([VERSION, entries @ ..]) if entries.len().is_multiple_of(ENTRY_BYTES) => {
                let read = |mut it: &[u8]| (Instant::from_nanos(it.get_u64_le()), it.get_i32_le());
                Ok(entries.chunks(ENTRY_BYTES).map(read).collect())
            }
            Some(_) => {
                let cause = "it is damaged, or a newer version of this program wrote it";
                Err(OnceError::unreadable(&self.0, cause))
            }
        }
    }

    fn snapshot(offsets: &Offsets) -> Bytes {
        let mut bytes = vec![VERSION];
        for (start, offset) in offsets {
            bytes.put_u64_le(start.as_nanos());
            bytes.put_i32_le(*offset);
        }
        bytes.into()
    }

    fn now(offsets: &Offsets) -> Instant {
        offsets.last().map_or(Instant::ORIGIN, |(start, _)| *start)
    }

    fn keep(_: &Offsets, _: Time) -> Option<Duration> {
        None
    }

    fn skip_tokens_to(_: &mut Offsets, _: u64) {}
}
