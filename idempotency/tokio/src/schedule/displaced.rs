//! The cell `schedule-displaced/NAME`, which names a schedule that is still in use although the
//! history has another one. The first such schedule creates it, and it is kept for ever.
//!
//! The history has the schedule of the process that started last, which can be a canary that was
//! rolled back. This cell tells the next process that the older schedule is no change.
//!
//! ```text
//! version u8 = 1 | since u64 | slot u64 | schedule as UTF-8
//! ```
//!
//! The numbers are little-endian, and count nanoseconds since 1970.

use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes};
use quorate_cells::driver::{Machine, Time};
use quorate_clocks::Instant;

use crate::OnceError;

const VERSION: u8 = 1;

pub(super) struct DisplacedCell(pub(super) Bytes);

/// What a process with `schedule` has seen last. Once the history or the slot has changed without
/// such a process, the schedule counts as removed.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Displaced {
    /// As in the history.
    pub(super) since: Instant,
    /// As in the progress.
    pub(super) slot: Instant,
    pub(super) schedule: String,
}

impl Machine for DisplacedCell {
    type State = Displaced;
    type Error = OnceError;

    fn key(&self) -> &Bytes {
        &self.0
    }

    fn restore(&self, value: Option<&Bytes>) -> Result<Displaced, OnceError> {
        match value.map(|value| &value[..]) {
            None => Ok(Displaced::default()),
            Some([VERSION, rest @ ..]) if rest.len() >= 16 => {
                let mut rest = rest;
                Ok(Displaced {
                    since: Instant::from_nanos(rest.get_u64_le()),
                    slot: Instant::from_nanos(rest.get_u64_le()),
                    schedule: String::from_utf8_lossy(rest).into_owned(),
                })
            }
            Some(_) => {
                let cause = "it is damaged, or a newer version of this program wrote it";
                Err(OnceError::unreadable(&self.0, cause))
            }
        }
    }

    fn snapshot(displaced: &Displaced) -> Bytes {
        let mut bytes = vec![VERSION];
        bytes.put_u64_le(displaced.since.as_nanos());
        bytes.put_u64_le(displaced.slot.as_nanos());
        bytes.put_slice(displaced.schedule.as_bytes());
        bytes.into()
    }

    fn now(displaced: &Displaced) -> Instant {
        displaced.since
    }

    fn keep(_: &Displaced, _: Time) -> Option<Duration> {
        None
    }

    fn skip_tokens_to(_: &mut Displaced, _: u64) {}
}
