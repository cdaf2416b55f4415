//! Cells on a node.
//!
//! The key of a cell has a prefix, so that cells cannot meet the caller's other keys. A value
//! begins with:
//!
//! | part | bytes |
//! |---|---|
//! | format | 1: 1 |
//! | write id | 16 |
//! | how long the cell is kept, in nanoseconds; the largest number is forever | 8 |

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_cells::{
    BoxFuture, CellError, CellStore, Entry, Seen, Swap, Swapped, WriteId, check_key,
};
use quorate_clocks::codec::{Reader, Truncated};
use quorate_clocks::internal::nanos;
use quorate_paxos::{Cell, Expected, Read, Version};

use crate::{Changed, Failed, Node};

pub(crate) const PREFIX: &[u8] = b"cells/";

const FORMAT: u8 = 1;
const HEADER_BYTES: usize = 25;

/// How long a call waits for a quorum.
const PATIENCE: Duration = Duration::from_secs(5);

/// Cells on the members of a cluster: leases, elections and idempotency keys without a database
/// server.
///
/// Every member can serve them, and none leads. They are the keys of the [`Node`] that begin with
/// `cells/`: use no such key yourself.
///
/// A call fails if no quorum answers within 5 s. The nodes' clocks need not agree: a cell is
/// removed when a node has seen it unchanged for as long as it must be kept. That time can begin
/// with the first attempt of a [`Swap`], also if a retry completes it.
///
/// When the node has stopped, every call fails with a [permanent](CellError::is_permanent) error.
/// Elections and scheduled jobs that have already run keep retrying, so end the process when
/// [`Node::failed`] returns.
///
/// ```
/// use quorate_leases_tokio::{LeaseError, Leases};
/// use quorate_paxos_node::{Node, PaxosCells};
///
/// async fn report(node: Node, stop: impl Future) -> Result<(), LeaseError> {
///     let leases = Leases::new(PaxosCells::new(node));
///     // One process of the cluster at a time runs this block.
///     leases.lead_until("nightly-report", stop, async |_| println!("writing the report")).await?;
///     Ok(())
/// }
/// ```
#[derive(Clone, Debug)]
pub struct PaxosCells {
    node: Node,
}

impl PaxosCells {
    /// The cells of the cluster to which `node` belongs.
    pub const fn new(node: Node) -> Self {
        Self { node }
    }

    /// The largest value of a cell: a little less than
    /// [`Config::max_value_bytes`](crate::Config::max_value_bytes).
    pub const fn max_value_bytes(&self) -> usize {
        self.node.max_value_bytes().saturating_sub(HEADER_BYTES)
    }

    async fn load_cell(&self, key: &[u8]) -> Result<Seen, CellError> {
        check_key(key)?;
        let found = self.node.load(key_of(key), Read::Newest, PATIENCE).await?;
        seen(found)
    }

    async fn swap_cell(&self, swap: &Swap) -> Result<Swapped, CellError> {
        swap.check(self.max_value_bytes())?;
        // Versions of registers fit 64 bits, and none is the largest number.
        let version =
            |version: quorate_cells::Version| u64::try_from(version.0).unwrap_or(u64::MAX);
        let expected = swap.expected.map_or(Expected::Missing, |expected| {
            Expected::Version(Version(version(expected)))
        });
        let changed = self
            .node
            .swap(key_of(&swap.key), expected, value_of(swap), PATIENCE);
        let found = match changed.await? {
            Changed::Applied(version) => return Ok(done(version)),
            Changed::Differs(found) => found,
        };
        match &found {
            Some(cell) if parse(&cell.value)?.write == swap.write => Ok(done(cell.version)),
            _ => Ok(Swapped::Conflict(Some(seen(found)?))),
        }
    }
}

impl CellStore for PaxosCells {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        Box::pin(self.load_cell(key))
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(self.swap_cell(swap))
    }
}

impl From<Failed> for CellError {
    fn from(failed: Failed) -> Self {
        match failed {
            Failed::Unknown { .. } => Self::Unknown(failed.into()),
            Failed::Stopped => Self::permanent(failed, "`Node::failed` says why"),
            _ => Self::NotDone(failed.into()),
        }
    }
}

fn key_of(key: &[u8]) -> Bytes {
    [PREFIX, key].concat().into()
}

pub(crate) fn value_of(swap: &Swap) -> Bytes {
    let keep = swap.keep.map_or(u64::MAX, nanos);
    let mut value = BytesMut::with_capacity(HEADER_BYTES + swap.value.len());
    value.put_u8(FORMAT);
    value.put_u128_le(swap.write.0);
    value.put_u64_le(keep);
    value.put_slice(&swap.value);
    value.freeze()
}

struct Parsed {
    write: WriteId,
    keep: u64,
    value: Bytes,
}

fn parse(value: &Bytes) -> Result<Parsed, CellError> {
    let mut from = Reader::new(value);
    let mut header = || Ok::<_, Truncated>((from.u8()?, from.u128()?, from.u64()?));
    match header() {
        Ok((FORMAT, write, keep)) => Ok(Parsed {
            write: WriteId(write),
            keep,
            value: value.slice(HEADER_BYTES..),
        }),
        _ => Err(CellError::NotDone(
            "a newer version has written this cell; update quorate-paxos-node".into(),
        )),
    }
}

/// The write that made a value, and how long the value must be kept. `None` if it is kept forever.
pub(crate) fn expiry_of(value: &Bytes) -> Option<(WriteId, Duration)> {
    let Parsed { write, keep, .. } = parse(value).ok()?;
    (keep != u64::MAX).then_some((write, Duration::from_nanos(keep)))
}

fn done(version: Version) -> Swapped {
    Swapped::Done {
        version: quorate_cells::Version(version.0.into()),
        time: None,
    }
}

/// The nodes have no common clock, so there is no time.
fn seen(found: Option<Cell>) -> Result<Seen, CellError> {
    let entry = |Cell { version, value }| {
        Ok::<_, CellError>(Entry {
            version: quorate_cells::Version(version.0.into()),
            value: parse(&value)?.value,
        })
    };
    Ok(Seen {
        entry: found.map(entry).transpose()?,
        time: None,
    })
}
