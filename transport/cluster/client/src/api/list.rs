//! Pages of lists.

use serde::{Deserialize, Serialize};

/// The number of entries on a page if the request sets no `limit`.
pub const DEFAULT_PAGE: usize = 100;
/// Maximum number of entries on a page.
pub const MAX_PAGE: usize = 1_000;
/// Maximum size of the names and values on a page, in bytes. A page has at least one entry,
/// whatever its size.
pub const MAX_PAGE_BYTES: usize = 1 << 20;

/// One page of a list, sorted by the bytes of the names.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct List<T> {
    /// The page has every write up to this index of the log, and none after it.
    ///
    /// Each page is read at another time. To follow a list, watch it from the revision of its first
    /// page.
    pub revision: u64,
    #[allow(missing_docs)]
    pub entries: Vec<T>,
    /// The name to send as `after` for the next page. `None` on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// A counter in a list.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[allow(missing_docs)]
pub struct CounterEntry {
    pub name: String,
    pub value: i64,
    /// The index of the last addition in the log.
    pub revision: u64,
}
