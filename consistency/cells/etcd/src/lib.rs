// These definitions precede those of the README, whose links lead to files.
//! [lost writes]: quorate_cells#when-a-store-loses-writes
//!
#![doc = include_str!("../README.md")]
//!
//! ## A frozen member
//!
//! The client sends each request to a random member. If a request has no answer after 100 ms, the
//! cells send a copy of it every 50 ms, and take the first answer. With one frozen follower of
//! three members, the chance that all 18 copies of the first second go there is 1 in 387 million.
//!
//! A budget keeps the copies from overloading a cluster that is slow as a whole. An `EtcdCells` and
//! its clones can send 1,000 copies at once. They earn 20 more each second, and one for each
//! request that is answered within 100 ms or by a later copy. A large value counts as one more copy
//! for each 16 KiB. A timeout of the client limits each copy, and not the whole call.
//!
//! Only one copy of a write is executed. After a conflict, the cells read the history of the key to
//! see whether an earlier copy came first. If that history is compacted, the outcome is unknown.
//!
//! A write that creates a cell and needs copies takes a second write, which leaves an empty key
//! under `\0answered/` in the prefix. For two to about six days, that key keeps a late copy from
//! creating the cell again after it has expired. A cell that is created and expires within one call
//! leaves no trace, so that call can create it again or report a conflict.
//!
//! ## Expiry and listings
//!
//! Cells expire with leases of etcd. Each such lease carries at most 1,000 keys, and lasts at most
//! four times their `keep`, or 2 s.
//!
//! Each leader election and each restart of etcd starts the time of its leases again. If that
//! happens more often than the leases last, cells never expire. Enable etcd's lease checkpoints in
//! such a cluster:
//!
//! | etcd | flags |
//! |---|---|
//! | 3.6 and later | `--feature-gates=LeaseCheckpoint=true` |
//! | 3.5.2 and later | `--experimental-enable-lease-checkpoint --experimental-enable-lease-checkpoint-persist` |
//! | 3.4 | `--experimental-enable-lease-checkpoint`; these checkpoints do not survive a restart of the cluster |
//!
//! A listing reads 250 cells with each call. If they have more than 4 MiB together, it reads only
//! their keys, and then loads each cell.

mod copies;
mod keep;
mod login;
mod write;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use bytes::Bytes;
use etcd_client::{Client, Error, GetOptions, GetResponse, KeyValue, ResponseHeader};
use quorate_cells::{
    BoxFuture, CellError, CellStore, Entry, ListCells, Page, Seen, Swap, Swapped, Version,
    check_key,
};
use tonic::Code;

use copies::{Answer, Copies};
use keep::Leases;
use login::Login;

/// The most cells of a page. etcd cannot limit the bytes of an answer, and reads the values of all
/// keys that it returns.
const PAGE_CELLS: i64 = 250;
/// The client refuses a larger page before it has received it.
const PAGE_BYTES: usize = 4 << 20;
/// The size for which the copies of a listing pay.
const USUAL_PAGE_BYTES: usize = 256 << 10;

/// Cells in etcd. Clones share the connection.
#[derive(Clone)]
pub struct EtcdCells {
    client: Client,
    prefix: Arc<[u8]>,
    leases: Arc<Leases>,
    login: Arc<Login>,
    copies: Arc<Copies>,
    /// The revision of etcd in a recent answer. Each later write gets a larger one.
    revision: Arc<AtomicI64>,
}

impl EtcdCells {
    /// The largest value of a cell. A member with default settings takes requests up to 1.5 MiB.
    pub const MAX_VALUE_BYTES: usize = 1 << 20;

    /// Cells under keys that begin with `prefix`, which must not be empty.
    ///
    /// If the client has a password, the cells log in again when its token has expired. Give the
    /// client the addresses of all members, so that calls get around a frozen one. Only the client
    /// can replace a silent connection: give it a keep-alive, as the [example](crate) does.
    pub fn new(client: Client, prefix: &str) -> Self {
        Self {
            client,
            prefix: prefix.as_bytes().into(),
            leases: Arc::default(),
            login: Arc::default(),
            copies: Arc::default(),
            revision: Arc::default(),
        }
    }

    fn key(&self, key: &[u8]) -> Vec<u8> {
        [&self.prefix, key].concat()
    }

    /// Every request goes through here. `bytes` is about the size of what it carries.
    async fn send<T, F>(&self, bytes: usize, request: impl Fn() -> F) -> Answer<T>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let send = || self.copies.send(bytes, &request);
        self.login.call(&self.client, &self.copies, send).await
    }

    fn note(&self, header: Option<&ResponseHeader>) {
        if let Some(header) = header {
            // Not the maximum, because a restore lowers the revision.
            self.revision.store(header.revision(), Relaxed);
        }
    }

    /// `key` includes the prefix.
    async fn get(&self, key: &[u8], options: Option<GetOptions>) -> Result<GetResponse, Error> {
        let request = || async { self.client.kv_client().get(key, options.clone()).await };
        let response = self.send(0, request).await.result?;
        self.note(response.header());
        Ok(response)
    }

    async fn load_cell(&self, key: &[u8]) -> Result<Seen, CellError> {
        check_key(key)?;
        let answer = self.get(&self.key(key), None).await.map_err(classify)?;
        let entry = answer.kvs().first().map(entry).transpose()?;
        Ok(Seen { entry, time: None })
    }

    async fn get_page(&self, from: &[u8], range: &GetOptions) -> Result<GetResponse, Error> {
        let request = || async {
            let client = self.client.kv_client();
            let mut client = client.max_decoding_message_size(PAGE_BYTES);
            client.get(self.key(from), Some(range.clone())).await
        };
        self.send(USUAL_PAGE_BYTES, request).await.result
    }

    async fn list_cells(&self, prefix: &[u8], cursor: Option<&[u8]>) -> Result<Page, CellError> {
        let (from, below) = Page::range(prefix, cursor);
        let range = GetOptions::new()
            .with_range(self.key(&below))
            .with_limit(PAGE_CELLS);
        let mut answer = self.get_page(&from, &range).await;
        let is_too_large =
            matches!(&answer, Err(Error::GRpcStatus(status)) if status.code() == Code::OutOfRange);
        if is_too_large {
            answer = self.get_page(&from, &range.with_keys_only()).await;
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
            Some((key(found).filter(|key| !write::is_marker(key))?, value))
        });
        let last = answer.kvs().last().filter(|_| answer.more());
        Ok(Page::new(cells.collect(), last.and_then(key)))
    }
}

impl CellStore for EtcdCells {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        Box::pin(self.load_cell(key))
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(self.swap_cell(swap))
    }
}

impl ListCells for EtcdCells {
    fn list<'a>(
        &'a self,
        prefix: &'a [u8],
        cursor: Option<&'a [u8]>,
    ) -> BoxFuture<'a, Result<Page, CellError>> {
        Box::pin(self.list_cells(prefix, cursor))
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
