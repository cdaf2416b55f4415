//! The cell `schedule-history/NAME`, which says since when a job has its schedule, and when it
//! succeeded last. It is kept for ever.
//!
//! ```text
//! version u8 = 1 | since u64 | last success u64 | schedule as UTF-8
//! ```
//!
//! The numbers are little-endian, and count nanoseconds since 1970. The last success is 0 if there
//! was none.

use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes};
use quorate_cells::driver::{Machine, Time};
use quorate_clocks::Instant;

use crate::OnceError;

const VERSION: u8 = 1;

pub(super) struct HistoryCell(pub(super) Bytes);

#[derive(Clone, Default)]
pub(super) struct History {
    /// A slot that began at this instant or earlier runs only if the job catches up.
    pub(super) since: Instant,
    /// When the latest successful attempt began.
    pub(super) last_success: Option<Instant>,
    /// The schedule of the process that started last. `None` if the cell does not exist.
    pub(super) schedule: Option<String>,
}

impl Machine for HistoryCell {
    type State = History;
    type Error = OnceError;

    fn key(&self) -> &Bytes {
        &self.0
    }

    fn restore(&self, value: Option<&Bytes>) -> Result<History, OnceError> {
        match value.map(|value| &value[..]) {
            None => Ok(History::default()),
            Some([VERSION, rest @ ..]) if rest.len() >= 16 => {
                let mut rest = rest;
                let since = Instant::from_nanos(rest.get_u64_le());
                let last_success = Instant::from_nanos(rest.get_u64_le());
                Ok(History {
                    since,
                    last_success: Some(last_success).filter(|at| *at != Instant::ORIGIN),
                    schedule: Some(String::from_utf8_lossy(rest).into_owned()),
                })
            }
            Some(_) => {
                let cause = "it is damaged, or a newer version of this program wrote it";
                Err(OnceError::unreadable(&self.0, cause))
            }
        }
    }

    fn snapshot(history: &History) -> Bytes {
        let mut bytes = vec![VERSION];
        bytes.put_u64_le(history.since.as_nanos());
        bytes.put_u64_le(history.last_success.map_or(0, Instant::as_nanos));
        bytes.put_slice(history.schedule.as_deref().unwrap_or_default().as_bytes());
        bytes.into()
    }

    fn now(history: &History) -> Instant {
        history.since
    }

    fn keep(_: &History, _: Time) -> Option<Duration> {
        None
    }

    fn skip_tokens_to(_: &mut History, _: u64) {}
}
