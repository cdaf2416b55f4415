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
        let mut last = None;
        if swap.expected.is_none() {
            last = self.stop_late_copies(swap).await.map_err(unknown)?;
        }
        let answered = outcome(swap, &response);
        if matches!(answered, Ok(Swapped::Done { .. })) {
            return answered;
        }
        let own = self.own_revision(swap, before, &response, last).await;
        own.map_err(unknown)?.map(done).map_or(answered, Ok)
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

    /// Returns the cell as it is when no copy can create it any more.
    async fn stop_late_copies(&self, swap: &Swap) -> Result<Option<KeyValue>, Error> {
        let lease = self.lease(MARKER_KEEP).await?;
        let request = || {
            let options = PutOptions::new().with_lease(lease);
            let put = TxnOp::put(self.marker(swap), [], Some(options));
            let read = TxnOp::get(self.key(&swap.key), None);
            self.execute(Txn::new().and_then([read, put]))
        };
        let result = self.send(0, request).await.result;
        self.forget_if_unknown(MARKER_KEEP, lease, &result).await;
        Ok(found(&result?))
    }

    /// The revision that a copy of `swap` has written, although another one has met the `conflict`.
    /// etcd had reached the revision `before` when the first copy was sent. `last` is the result of
    /// [`Self::stop_late_copies`].
    async fn own_revision(
        &self,
        swap: &Swap,
        before: i64,
        conflict: &TxnResponse,
        last: Option<KeyValue>,
    ) -> Result<Option<i64>, Error> {
        let start = before.max(expected(swap));
        let seen = Vec::from_iter(found(conflict).into_iter().chain(last));
        // A copy can only be the first change after the expected state.
        let mut changes = if swap.expected.is_none() {
            Vec::from_iter(seen.iter().map(KeyValue::create_revision))
        } else {
            let changed = seen.first().map(KeyValue::mod_revision);
            let changed = changed.unwrap_or_else(|| revision(conflict));
            vec![self.first_change(swap, start, changed).await?]
        };
        changes.dedup();
        for change in changes.into_iter().filter(|change| *change > start) {
            let mut written = seen.iter().find(|it| it.mod_revision() == change).cloned();
            if written.is_none() {
                let options = GetOptions::new().with_revision(change);
                let mut answer = self.get(&self.key(&swap.key), Some(options)).await?;
                written = answer.take_kvs().pop();
            }
            if let Some(own) = written.filter(|it| is_written_by(swap, it)) {
                return Ok(Some(own.mod_revision()));
            }
        }
        Ok(None)
    }

    /// The revision at which the key has lost the expected version, if that was after `start`. The
    /// key lacks that version at the revision `changed`.
    async fn first_change(&self, swap: &Swap, start: i64, changed: i64) -> Result<i64, Error> {
        // Invariant: the key has no change after `start` and up to `unchanged`, and has changed at
        // `first`. Each round reads the revision before `first`, so it narrows the range.
        let mut unchanged = start;
        let mut first = changed;
        while unchanged < first - 1 {
            let step = ((first - unchanged) as usize).div_ceil(PROBES);
            let revisions = (unchanged + 1..first).rev().step_by(step);
            let read = |revision| {
                let options = GetOptions::new().with_revision(revision).with_keys_only();
                TxnOp::get(self.key(&swap.key), Some(options))
            };
            let reads = Txn::new().and_then(Vec::from_iter(revisions.clone().map(read)));
            let answer = self.send(0, || self.execute(reads.clone())).await;
            for (revision, response) in revisions.zip(answer.result?.op_responses()) {
                match read_by(&response).map(KeyValue::mod_revision) {
                    Some(it) if it == expected(swap) => unchanged = unchanged.max(revision),
                    written => first = first.min(written.unwrap_or(revision)),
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
        return Ok(done(revision(response)));
    }
    match found(response) {
        Some(found) if is_written_by(swap, &found) => Ok(done(found.mod_revision())),
        found => {
            let entry = found.as_ref().map(entry).transpose()?;
            Ok(Swapped::Conflict(Some(Seen { entry, time: None })))
        }
    }
}

fn revision(response: &TxnResponse) -> i64 {
    response.header().map_or(ABSENT, |it| it.revision())
}

/// The key that a transaction has read first.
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
