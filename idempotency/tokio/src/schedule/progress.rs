//! The cell `schedule/NAME`, which says how far a job has come. It is kept for ever.
//!
//! ```text
//! version u8 = 1 | slot u64 | tried at u64 | tries u32 | is open u8
//! ```
//!
//! The numbers are little-endian, and the instants are nanoseconds since 1970.

use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes};
use quorate_cells::driver::{Machine, Time};
use quorate_clocks::Instant;

use crate::OnceError;

const VERSION: u8 = 1;

pub(super) struct ProgressCell(pub(super) Bytes);

#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Progress {
    /// The start of the only slot whose work may begin. It never goes back.
    pub(super) slot: Instant,
    /// When that work began last, or else when the slot was opened.
    pub(super) tried_at: Instant,
    pub(super) tries: u32,
    /// Whether the slot is neither known to be done, nor given up. A slot that was given up opens
    /// again if its key shows that it had no effect.
    pub(super) is_open: bool,
}

impl Machine for ProgressCell {
    type State = Progress;
    type Error = OnceError;

    fn key(&self) -> &Bytes {
        &self.0
    }

    fn restore(&self, value: Option<&Bytes>) -> Result<Progress, OnceError> {
        match value.map(|value| &value[..]) {
            None => Ok(Progress::default()),
            Some([VERSION, numbers @ .., is_open @ (0 | 1)]) if numbers.len() == 20 => {
                let mut numbers = numbers;
                Ok(Progress {
                    slot: Instant::from_nanos(numbers.get_u64_le()),
                    tried_at: Instant::from_nanos(numbers.get_u64_le()),
                    tries: numbers.get_u32_le(),
                    is_open: *is_open == 1,
                })
            }
            Some(_) => {
                let cause = "it is damaged, or a newer version of this program wrote it";
                Err(OnceError::unreadable(&self.0, cause))
            }
        }
    }

    fn snapshot(progress: &Progress) -> Bytes {
        let mut bytes = vec![VERSION];
        bytes.put_u64_le(progress.slot.as_nanos());
        bytes.put_u64_le(progress.tried_at.as_nanos());
        bytes.put_u32_le(progress.tries);
        bytes.put_u8(progress.is_open.into());
        bytes.into()
    }

    fn now(progress: &Progress) -> Instant {
        progress.tried_at
    }

    fn keep(_: &Progress, _: Time) -> Option<Duration> {
        None
    }

    fn skip_tokens_to(_: &mut Progress, _: u64) {}
}
