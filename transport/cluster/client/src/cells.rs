//! Cells in the key-value store of the service.

use std::sync::Mutex;

use bytes::Bytes;
use quorate_cells::{
    BoxFuture, CellError, CellStore, Entry, Seen, Source, Swap, Swapped, Version, WriteId,
    check_key,
};
use quorate_clocks::internal::lock;
use quorate_session::Level;

use crate::api::{MAX_NAME_BYTES, MAX_VALUE_BYTES, ProblemKind};
use crate::{Client, Failure, Outcome, Route, WriteOptions};

/// The size of the write id, which comes before the value of the cell.
const WRITE_ID_BYTES: usize = 16;
/// No key has this revision.
const IMPOSSIBLE: u64 = 0;

/// Cells in a cluster of `quorate serve`, for the locks and elections of
/// `quorate-leases-tokio`.
///
/// The service never deletes a cell, also if the time in [`Swap::keep`] is over. So do not use it
/// for idempotency keys, which would fill its memory. Requests to the service itself can have an
/// [idempotency key](WriteOptions::idempotency_key).
///
/// ```no_run
/// use quorate_client::{Client, QuorateCells};
/// use quorate_cells::{CellStore, Swap, Swapped};
/// use std::time::Duration;
///
/// # async fn example() -> Result<(), quorate_cells::CellError> {
/// let client = Client::new(["127.0.0.1:8101", "127.0.0.1:8102"], Duration::from_secs(1));
/// let cells = QuorateCells::new(client, "cells/");
/// let swapped = cells.swap(&Swap::new("greeting", None, "hello")).await?;
/// assert!(matches!(swapped, Swapped::Done { .. }));
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct QuorateCells {
    client: Mutex<Client>,
    prefix: String,
}

impl QuorateCells {
    /// The largest value of a cell.
    pub const MAX_VALUE_BYTES: usize = MAX_VALUE_BYTES - WRITE_ID_BYTES;

    /// Cells under keys that begin with `prefix`, which may have up to 400 bytes.
    pub fn new(client: Client, prefix: impl Into<String>) -> Self {
        Self {
            client: Mutex::new(client),
            prefix: prefix.into(),
        }
    }

    /// Maps the key of a cell to a key of the service, which must be UTF-8 and has a lower limit on
    /// its length.
    fn name(&self, key: &[u8]) -> String {
        let prefix = &self.prefix;
        match str::from_utf8(key) {
            Ok(text) if prefix.len() + 1 + text.len() <= MAX_NAME_BYTES => {
                format!("{prefix}={text}")
            }
            _ => format!("{prefix}#{}", blake3::hash(key).to_hex()),
        }
    }

    /// Returns the cell, and the id of its last write.
    async fn read(&self, name: &str) -> Result<Option<(WriteId, Entry)>, CellError> {
        // Each request has a client of its own, so several run at the same time. The next ones
        // begin at the leader that this one found.
        let mut client = lock(&self.client).clone();
        let read = client.get(name, Level::Linearizable, Route::Leader).await;
        *lock(&self.client) = client;
        let read = done(read)?;
        let Some(mut found) = read.found else {
            return Ok(None);
        };
        if found.value.len() < WRITE_ID_BYTES {
            let message =
                format!("the key {name:?} contains something else than a cell; use another prefix");
            return Err(CellError::NotDone(message.into()));
        }
        let mut write = [0; WRITE_ID_BYTES];
        write.copy_from_slice(&found.value.split_to(WRITE_ID_BYTES));
        let entry = Entry {
            version: Version(found.revision.into()),
            value: found.value,
        };
        Ok(Some((WriteId(u128::from_be_bytes(write)), entry)))
    }

    async fn load_cell(&self, key: &[u8]) -> Result<Seen, CellError> {
        check_key(key)?;
        let found = self.read(&self.name(key)).await?;
        Ok(seen(found.map(|(_, entry)| entry)))
    }

    async fn swap_cell(&self, swap: &Swap) -> Result<Swapped, CellError> {
        swap.check(Self::MAX_VALUE_BYTES)?;
        let options = match swap.expected {
            None => WriteOptions::default().when_absent(),
            Some(Version(revision)) => {
                WriteOptions::default().at_revision(revision.try_into().unwrap_or(IMPOSSIBLE))
            }
        };
        let name = self.name(&swap.key);
        let content = Bytes::from([&swap.write.0.to_be_bytes(), &swap.value[..]].concat());
        let mut client = lock(&self.client).clone();
        let written = client.put(&name, content, &options).await;
        *lock(&self.client) = client;
        if written.refusal() != Some(ProblemKind::RevisionMismatch) {
            let version = Version(done(written)?.revision.into());
            return Ok(Swapped::Done {
                version,
                time: None,
            });
        }
        // An earlier copy of this write may have been done, so an error leaves that open.
        let found = match self.read(&name).await {
            Err(CellError::NotDone(source)) => return Err(CellError::Unknown(source)),
            found => found?,
        };
        Ok(match found {
            Some((write, Entry { version, .. })) if write == swap.write => Swapped::Done {
                version,
                time: None,
            },
            found => Swapped::Conflict(Some(seen(found.map(|(_, entry)| entry)))),
        })
    }
}

impl CellStore for QuorateCells {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        Box::pin(self.load_cell(key))
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(self.swap_cell(swap))
    }
}

/// The service does not tell its time.
const fn seen(entry: Option<Entry>) -> Seen {
    Seen { entry, time: None }
}

fn done<T>(outcome: Outcome<T>) -> Result<T, CellError> {
    use ProblemKind::{BadName, Forbidden, Unauthorized};
    let kind = outcome.refusal();
    match outcome {
        Outcome::Ok(answer) => Ok(answer),
        Outcome::Refused(problem) => {
            let source = Source::from(format!("{}: {}", problem.title, problem.detail));
            Err(match kind {
                Some(Unauthorized | Forbidden | BadName) => {
                    CellError::permanent(source, "Check the client's token and the prefix")
                }
                _ => CellError::NotDone(source),
            })
        }
        Outcome::Unknown(failure) => Err(CellError::Unknown(failure.into())),
        Outcome::Failed(failure @ Failure::Address { .. }) => {
            Err(CellError::permanent(failure, "Correct the address"))
        }
        Outcome::Failed(failure) => Err(CellError::NotDone(failure.into())),
    }
}
