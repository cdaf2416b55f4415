//! Compare-and-swap, with a true answer also when the write was sent several times.
//!
//! A revision never comes back, so at most one copy finds the one that it expects. Two cases need
//! more. The copy that was executed may have been overwritten before another one is answered: then
//! the history of the key tells. And the absence of a key does come back, when it expires: so a
//! marker stops the late copies of a write that creates a cell.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use etcd_client::{
    Compare, CompareOp, Error, GetOptions, KeyValue, PutOptions, Txn, TxnOp, TxnOpResponse,
    TxnResponse,
};
use quorate_cells::{CellError, Seen, Swap, Swapped, Version, WriteId};
use tonic::Code;

use crate::{EtcdCells, classify, entry, not_done, version};

/// The revision of a key that does not exist.
const ABSENT: i64 = 0;
/// No key has this revision.
const IMPOSSIBLE: i64 = i64::MAX;
/// The lease of a key that is kept forever.
const NO_LEASE: i64 = 0;

/// The key of a marker is the prefix of the cells, this text, and the write id. Its value is empty.
const MARKER: &[u8] = b"\0answered/";
/// How long a marker stops late copies at least.
const MARKER_KEEP: Duration = Duration::from_secs(2 * 86_400);

/// How many revisions of a key one request reads. By default, etcd allows 128.
const PROBES: usize = 32;

impl EtcdCells {
    pub(crate) async fn swap_cell(&self, swap: &Swap) -> Result<Swapped, CellError> {
        swap.check(Self::MAX_VALUE_BYTES)?;
        let lease = match swap.keep {
            // The write itself was not sent, so a failed grant leaves its cell unchanged.
            Some(keep) => self.lease(keep).await.map_err(not_done)?,
            None => NO_LEASE,
        };
        let before = self.revision.load(Relaxed);
        let request = || self.execute(self.transaction(swap, lease));
        let answer = self.send(swap.value.len(), request).await;
        if let Some(keep) = swap.keep {
            self.forget_if_unknown(keep, lease, &answer.result).await;
        }
        if !answer.has_copies {
            return outcome(swap, &answer.result.map_err(classify)?);
        }

        // A refusal of one copy says nothing about the others.
        let unknown = |error| classify(error).into_unknown();
        let response = answer.result.map_err(unknown)?;
        if swap.expected.is_none() {
            self.stop_late_copies(swap).await.map_err(unknown)?;
        }
        if let Some(found) = found(&response)
            && !is_written_by(swap, &found)
        {
            let own = self.overwritten_revision(swap, before, &found).await;
            if let Some(revision) = own.map_err(unknown)? {
                return Ok(done(revision));
            }
        }
        outcome(swap, &response)
    }

    fn transaction(&self, swap: &Swap, lease: i64) -> Txn {
        let key = self.key(&swap.key);
        let is_expected = Compare::mod_revision(key.clone(), CompareOp::Equal, expected(swap));
        let mut conditions = vec![is_expected];
        if swap.expected.is_none() {
            let marker = self.marker(swap);
            conditions.push(Compare::mod_revision(marker, CompareOp::Equal, ABSENT));
        }
        let content = [&swap.write.0.to_be_bytes(), &swap.value[..]].concat();
        let options = PutOptions::new().with_lease(lease);
        Txn::new()
            .when(conditions)
            .and_then([TxnOp::put(key.clone(), content, Some(options))])
            .or_else([TxnOp::get(key, None)])
    }

    async fn execute(&self, transaction: Txn) -> Result<TxnResponse, Error> {
        let response = self.client.kv_client().txn(transaction).await?;
        self.note(response.header());
        Ok(response)
    }

    /// An operator may have revoked the lease.
    async fn forget_if_unknown<T>(&self, keep: Duration, lease: i64, result: &Result<T, Error>) {
        if matches!(result, Err(Error::GRpcStatus(status)) if status.code() == Code::NotFound) {
            self.leases.forget(keep, lease).await;
        }
    }

    fn marker(&self, swap: &Swap) -> Vec<u8> {
        [&self.prefix, MARKER, &swap.write.0.to_be_bytes()].concat()
    }

    async fn stop_late_copies(&self, swap: &Swap) -> Result<(), Error> {
        let lease = self.lease(MARKER_KEEP).await?;
        let request = || {
            let options = PutOptions::new().with_lease(lease);
            let put = TxnOp::put(self.marker(swap), [], Some(options));
            self.execute(Txn::new().and_then([put]))
        };
        let result = self.send(0, request).await.result;
        self.forget_if_unknown(MARKER_KEEP, lease, &result).await;
        result.map(drop)
    }

    /// The revision that a copy of `swap` has written, if one did so before `found` was written.
    /// etcd had reached the revision `before` when the first copy was sent.
    async fn overwritten_revision(
        &self,
        swap: &Swap,
        before: i64,
        found: &KeyValue,
    ) -> Result<Option<i64>, Error> {
        // A copy can only be the first write after the expected state.
        let first = if swap.expected.is_none() {
            found.create_revision()
        } else {
            self.first_write_after(before.max(expected(swap)), found)
                .await?
        };
        if first <= before || first == found.mod_revision() {
            return Ok(None);
        }
        let options = GetOptions::new().with_revision(first);
        let written = self.get(found.key(), Some(options)).await?;
        let is_own = written.kvs().iter().any(|it| is_written_by(swap, it));
        Ok(is_own.then_some(first))
    }

    /// The revision of the first write of a key after `start`, or of `found` if there is none
    /// before that.
    async fn first_write_after(&self, start: i64, found: &KeyValue) -> Result<i64, Error> {
        let start = start.max(found.create_revision() - 1);
        // Invariant: the key has no write after `start` and up to `unchanged`, and has one at
        // `first`. Each round reads the revision before `first`, so it narrows the range.
        let mut unchanged = start;
        let mut first = found.mod_revision();
        while unchanged < first - 1 {
            let step = ((first - unchanged) as usize).div_ceil(PROBES);
            let revisions = (unchanged + 1..first).rev().step_by(step);
            let read = |revision| {
                let options = GetOptions::new().with_revision(revision).with_keys_only();
                TxnOp::get(found.key(), Some(options))
            };
            let reads = Txn::new().and_then(Vec::from_iter(revisions.clone().map(read)));
            let answer = self.send(0, || self.execute(reads.clone())).await;
            for (revision, response) in revisions.zip(answer.result?.op_responses()) {
                match read_by(&response).map(KeyValue::mod_revision) {
                    Some(written) if written > start => first = first.min(written),
                    _ => unchanged = unchanged.max(revision),
                }
            }
        }
        Ok(first)
    }
}

/// `key` is without the prefix of the cells.
pub(crate) fn is_marker(key: &[u8]) -> bool {
    key.strip_prefix(MARKER)
        .is_some_and(|write| write.len() == size_of::<WriteId>())
}

fn expected(swap: &Swap) -> i64 {
    swap.expected.map_or(ABSENT, |Version(revision)| {
        i64::try_from(revision).unwrap_or(IMPOSSIBLE)
    })
}

/// What the answer to one copy says.
fn outcome(swap: &Swap, response: &TxnResponse) -> Result<Swapped, CellError> {
    if response.succeeded() {
        return Ok(done(response.header().map_or(ABSENT, |it| it.revision())));
    }
    match found(response) {
        Some(found) if is_written_by(swap, &found) => Ok(done(found.mod_revision())),
        found => {
            let entry = found.as_ref().map(entry).transpose()?;
            Ok(Swapped::Conflict(Some(Seen { entry, time: None })))
        }
    }
}

/// The key that a transaction has found in place of the expected one.
fn found(response: &TxnResponse) -> Option<KeyValue> {
    read_by(response.op_responses().first()?).cloned()
}

fn read_by(response: &TxnOpResponse) -> Option<&KeyValue> {
    match response {
        TxnOpResponse::Get(read) => read.kvs().first(),
        _ => None,
    }
}

fn is_written_by(swap: &Swap, found: &KeyValue) -> bool {
    found.value().starts_with(&swap.write.0.to_be_bytes())
}

fn done(revision: i64) -> Swapped {
    Swapped::Done {
        version: version(revision),
        time: None,
    }
}
