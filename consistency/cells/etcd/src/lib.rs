// These definitions precede those of the README, whose links lead to files.
//! [lost writes]: quorate_cells#when-a-store-loses-writes
//!
#![doc = include_str!("../README.md")]
//!
//! ## Expiry and listings
//!
//! Cells expire with leases of etcd. Each such lease carries at most 1,000 keys, and lasts at most
//! four times their `keep`, or 2 s.
//!
//! Each leader election and each restart of etcd starts the time of its leases again. If that
//! happens more often than the leases last, cells never expire. Enable etcd's lease checkpoints in
//! such a cluster (`--experimental-enable-lease-checkpoint` in 3.4).
//!
//! A listing reads 250 cells with each call. If they have more than 4 MiB together, it reads only
//! their keys, and then loads each cell.

mod keep;
mod login;

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use etcd_client::{
    Client, Compare, CompareOp, Error, GetOptions, KeyValue, PutOptions, Txn, TxnOp, TxnOpResponse,
};
use quorate_cells::{
    BoxFuture, CellError, CellStore, Entry, ListCells, Page, Seen, Swap, Swapped, Version,
    check_key,
};
use tonic::Code;

use keep::Leases;
use login::Login;

/// The revision of a key that does not exist.
const ABSENT: i64 = 0;
/// No key has this revision.
const IMPOSSIBLE: i64 = -1;
/// The lease of a key that is kept forever.
const NO_LEASE: i64 = 0;
/// The most cells of a page. etcd cannot limit the bytes of an answer, and reads the values of all
/// keys that it returns.
const PAGE_CELLS: i64 = 250;
/// The client refuses a larger page before it has received it.
const PAGE_BYTES: usize = 4 << 20;

/// Cells in etcd. Clones share the connection.
#[derive(Clone)]
pub struct EtcdCells {
    client: Client,
    prefix: Arc<[u8]>,
    leases: Arc<Leases>,
    login: Arc<Login>,
}

impl EtcdCells {
    /// The largest value of a cell. A member with default settings takes requests up to 1.5 MiB.
    pub const MAX_VALUE_BYTES: usize = 1 << 20;

    /// Cells under keys that begin with `prefix`, which must not be empty.
    ///
    /// If the client has a password, the cells log in again when its token has expired. They cannot
    /// replace a silent connection: give the client a keep-alive, as the [example](crate) does.
    pub fn new(client: Client, prefix: &str) -> Self {
        Self {
            client,
            prefix: prefix.as_bytes().into(),
            leases: Arc::default(),
            login: Arc::default(),
        }
    }

    fn key(&self, key: &[u8]) -> Vec<u8> {
        [&self.prefix, key].concat()
    }

    async fn load_cell(&self, key: &[u8]) -> Result<Seen, CellError> {
        check_key(key)?;
        let answer = self.client.kv_client().get(self.key(key), None).await;
        let answer = answer.map_err(classify)?;
        let entry = answer.kvs().first().map(entry).transpose()?;
        Ok(Seen { entry, time: None })
    }

    async fn list_cells(&self, prefix: &[u8], cursor: Option<&[u8]>) -> Result<Page, CellError> {
        let (from, below) = Page::range(prefix, cursor);
        let range = GetOptions::new()
            .with_range(self.key(&below))
            .with_limit(PAGE_CELLS);
        let mut client = self
            .client
            .kv_client()
            .max_decoding_message_size(PAGE_BYTES);
        let mut answer = client.get(self.key(&from), Some(range.clone())).await;
        let is_too_large =
            matches!(&answer, Err(Error::GRpcStatus(status)) if status.code() == Code::OutOfRange);
        if is_too_large {
            answer = client
                .get(self.key(&from), Some(range.with_keys_only()))
                .await;
        }
        let answer = answer.map_err(classify)?;
        let key = |found: &KeyValue| {
            found
                .key()
                .strip_prefix(&*self.prefix)
                .map(Bytes::copy_from_slice)
        };
        let cells = answer.kvs().iter().filter_map(|found| {
            // A key that contains something else than a cell is left out.
            let value = if is_too_large {
                None
            } else {
                Some(entry(found).ok()?.value)
            };
            Some((key(found)?, value))
        });
        let last = answer.kvs().last().filter(|_| answer.more());
        Ok(Page::new(cells.collect(), last.and_then(key)))
    }

    async fn swap_cell(&self, swap: &Swap) -> Result<Swapped, CellError> {
        swap.check(Self::MAX_VALUE_BYTES)?;
        let mut lease = NO_LEASE;
        if let Some(keep) = swap.keep {
            let lasting = self.leases.lasting(keep, &self.client).await;
            // The write itself was not sent, so a failed grant leaves its cell unchanged.
            lease = lasting.map_err(not_done)?;
        }
        let options = PutOptions::new().with_lease(lease);
        let expected = swap.expected.map_or(ABSENT, |Version(revision)| {
            i64::try_from(revision).unwrap_or(IMPOSSIBLE)
        });
        let key = self.key(&swap.key);
        let content = [&swap.write.0.to_be_bytes(), &swap.value[..]].concat();
        let transaction = Txn::new()
            .when([Compare::mod_revision(
                key.clone(),
                CompareOp::Equal,
                expected,
            )])
            .and_then([TxnOp::put(key.clone(), content, Some(options))])
            .or_else([TxnOp::get(key, None)]);
        let answer = self.client.kv_client().txn(transaction).await;
        if let Err(Error::GRpcStatus(status)) = &answer
            && status.code() == Code::NotFound
            && let Some(keep) = swap.keep
        {
            self.leases.forget(keep, lease).await;
        }
        let answer = answer.map_err(classify)?;
        if answer.succeeded() {
            let revision = answer.header().map_or(ABSENT, |header| header.revision());
            let version = version(revision);
            return Ok(Swapped::Done {
                version,
                time: None,
            });
        }
        let responses = answer.op_responses();
        let found = match responses.first() {
            Some(TxnOpResponse::Get(found)) => found.kvs().first(),
            _ => None,
        };
        if let Some(found) = found
            && found.value().starts_with(&swap.write.0.to_be_bytes())
        {
            let version = version(found.mod_revision());
            return Ok(Swapped::Done {
                version,
                time: None,
            });
        }
        let entry = found.map(entry).transpose()?;
        Ok(Swapped::Conflict(Some(Seen { entry, time: None })))
    }
}

impl CellStore for EtcdCells {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        Box::pin(self.login.call(&self.client, || self.load_cell(key)))
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(self.login.call(&self.client, || self.swap_cell(swap)))
    }
}

impl ListCells for EtcdCells {
    fn list<'a>(
        &'a self,
        prefix: &'a [u8],
        cursor: Option<&'a [u8]>,
    ) -> BoxFuture<'a, Result<Page, CellError>> {
        Box::pin(
            self.login
                .call(&self.client, move || self.list_cells(prefix, cursor)),
        )
    }
}

impl fmt::Debug for EtcdCells {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EtcdCells")
            .field("prefix", &String::from_utf8_lossy(&self.prefix))
            .finish_non_exhaustive()
    }
}

fn version(revision: i64) -> Version {
    Version(u128::from(revision.unsigned_abs()))
}

/// The value of a key is the write id in 16 bytes, and then the value of the cell.
fn entry(found: &KeyValue) -> Result<Entry, CellError> {
    let Some((_, value)) = found.value().split_at_checked(16) else {
        let message = "the key contains something else than a cell";
        return Err(CellError::permanent(message, "Choose another prefix"));
    };
    Ok(Entry {
        version: version(found.mod_revision()),
        value: Bytes::copy_from_slice(value),
    })
}

/// Maps an error to `NotDone` if the server certainly refused the request, and otherwise to
/// `Unknown`.
///
/// `ResourceExhausted` is not among them, because a full server can apply a write and still answer
/// with this code.
fn classify(error: Error) -> CellError {
    let refused = match &error {
        Error::GRpcStatus(status) => matches!(
            status.code(),
            Code::InvalidArgument
                | Code::NotFound
                | Code::FailedPrecondition
                | Code::PermissionDenied
                | Code::Unauthenticated
        ),
        _ => false,
    };
    if refused {
        not_done(error)
    } else {
        CellError::Unknown(error.into())
    }
}

/// An expired token is not permanent, because [`Login`] renews it.
fn not_done(error: Error) -> CellError {
    let says =
        |text| matches!(&error, Error::GRpcStatus(status) if status.message().contains(text));
    if says("permission denied") {
        CellError::permanent(error, "Grant `readwrite` on the prefix of the cells")
    } else if says("authentication failed") || says("user name is empty") {
        CellError::permanent(error, "Check the user and the password")
    } else {
        CellError::NotDone(error.into())
    }
}
