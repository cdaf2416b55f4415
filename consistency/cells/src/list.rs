//! Stores whose cells can be listed.

use std::sync::Arc;

use bytes::Bytes;

use crate::{BoxFuture, CellError, CellStore};

/// A store that can list its cells, so that operators can see leases and keys in doubt.
///
/// A listing is no snapshot. It has each cell that exists from its first page to its last, perhaps
/// more than once. It may have cells that were created or have expired meanwhile. The store chooses
/// the order.
///
/// [`contract::check_listing`](crate::contract::check_listing) tests an implementation.
pub trait ListCells: CellStore {
    /// One page of the cells whose keys begin with `prefix`. `cursor` is `None` for the first page,
    /// and then [`Page::next`] of the page before.
    ///
    /// # Errors
    ///
    /// Fails if the store does not answer. The same page can be asked for again.
    fn list<'a>(
        &'a self,
        prefix: &'a [u8],
        cursor: Option<&'a [u8]>,
    ) -> BoxFuture<'a, Result<Page, CellError>>;
}

impl<S: ListCells + ?Sized> ListCells for Arc<S> {
    fn list<'a>(
        &'a self,
        prefix: &'a [u8],
        cursor: Option<&'a [u8]>,
    ) -> BoxFuture<'a, Result<Page, CellError>> {
        (**self).list(prefix, cursor)
    }
}

/// The answer to [`ListCells::list`]. A page can be empty although more pages follow.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Page {
    /// At most [`MAX_CELLS`](Self::MAX_CELLS) keys, each with its value. A store may leave out any
    /// value, which must then be loaded. It leaves out all values above
    /// [`MAX_VALUE_BYTES`](Self::MAX_VALUE_BYTES).
    pub cells: Vec<(Bytes, Option<Bytes>)>,
    /// The cursor for the next page, or `None` after the last one.
    pub next: Option<Bytes>,
}

impl Page {
    /// The most cells of a page.
    pub const MAX_CELLS: usize = 1_000;
    /// The largest value in a page.
    pub const MAX_VALUE_BYTES: usize = 4_096;

    /// A page with a cursor of the store's own. Drops the values that are too large.
    pub fn new(mut cells: Vec<(Bytes, Option<Bytes>)>, next: Option<Bytes>) -> Self {
        for (_, value) in &mut cells {
            value.take_if(|value| value.len() > Self::MAX_VALUE_BYTES);
        }
        Self { cells, next }
    }

    /// A page of a store that lists in the order of the keys, and was asked for
    /// [`MAX_CELLS`](Self::MAX_CELLS). The cursor is the last key, so the next page begins after
    /// it.
    pub fn sorted(cells: Vec<(Bytes, Option<Bytes>)>) -> Self {
        let last = cells.last().filter(|_| cells.len() >= Self::MAX_CELLS);
        let next = last.map(|(key, _)| key.clone());
        Self::new(cells, next)
    }

    /// The keys that a [`sorted`](Self::sorted) page can have: from the first result on, and below
    /// the second. The second result is longer than any key if the prefix has no successor.
    pub fn range(prefix: &[u8], cursor: Option<&[u8]>) -> (Vec<u8>, Vec<u8>) {
        let from = cursor.map_or_else(|| prefix.to_vec(), |last| [last, &[0]].concat());
        let below = match prefix.iter().rposition(|byte| *byte < u8::MAX) {
            Some(at) => [&prefix[..at], &[prefix[at] + 1]].concat(),
            None => vec![u8::MAX; crate::MAX_KEY_BYTES.max(prefix.len()) + 1],
        };
        (from, below)
    }
}
