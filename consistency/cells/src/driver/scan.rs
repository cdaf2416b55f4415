//! Reads the cells under a prefix one by one, with one page in memory.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use crate::settle::{deadline_after, retry};
use crate::{BoxFuture, CellError, ListCells};

/// How long one call of the store is repeated.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);

/// A listing in progress.
pub struct Scan<'a> {
    store: &'a dyn ListCells,
    prefix: &'static [u8],
    unread: VecDeque<(Bytes, Option<Bytes>)>,
    cursor: Option<Bytes>,
    has_all_pages: bool,
}

impl<'a> Scan<'a> {
    /// A listing that has not called `store` yet.
    pub fn new(store: &'a dyn ListCells, prefix: &'static [u8]) -> Self {
        Self {
            store,
            prefix,
            unread: VecDeque::new(),
            cursor: None,
            has_all_pages: false,
        }
    }

    /// The key and the value of the cell at the current position, or `None` at the end. The value
    /// may be outdated.
    ///
    /// The position stays until [`advance`](Self::advance), so a caller that fails or is cancelled
    /// skips no cell.
    ///
    /// # Errors
    ///
    /// Fails if the store does not answer for 30 s, or at once if its error is permanent.
    pub async fn current(&mut self) -> Result<Option<(Bytes, Bytes)>, CellError> {
        let store = self.store;
        let prefix = self.prefix;
        loop {
            match self.unread.front_mut() {
                Some((key, Some(value))) => return Ok(Some((key.clone(), value.clone()))),
                Some((key, value)) => {
                    let seen = patiently("load", || store.load(key)).await?;
                    match seen.entry {
                        Some(entry) => *value = Some(entry.value),
                        None => self.advance(),
                    }
                }
                None if self.has_all_pages => return Ok(None),
                None => {
                    let list = || store.list(prefix, self.cursor.as_deref());
                    let page = patiently("list", list).await?;
                    self.has_all_pages = page.next.is_none();
                    self.unread = page.cells.into();
                    self.cursor = page.next;
                }
            }
        }
    }

    /// Goes to the next cell.
    pub fn advance(&mut self) {
        self.unread.pop_front();
    }
}

/// Repeats a call for [`RETRY_TIMEOUT`]. `name` is its label in the metrics.
#[cfg_attr(not(feature = "metrics"), allow(unused_variables))]
async fn patiently<'a, T: 'a>(
    name: &'static str,
    call: impl Fn() -> BoxFuture<'a, Result<T, CellError>>,
) -> Result<T, CellError> {
    #[cfg(feature = "metrics")]
    let call = move || super::timed::timed(name, call(), |_| "ok");
    retry(
        deadline_after(RETRY_TIMEOUT),
        0,
        CellError::is_permanent,
        call,
    )
    .await
}
