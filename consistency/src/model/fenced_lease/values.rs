//! Which operations have written and read each value of the resource.

use alloc::collections::BTreeMap;
use core::hash::Hash;

use super::{FencedLeaseInput as In, FencedLeaseOutput as Out};
use crate::model::{Asked, hash_of};

/// Operations are named by their index. Values with the same hash count as one, which hides
/// contradictions, but invents none.
pub(super) struct Values<'a, V> {
    operations: &'a [Asked<'a, In<V>, Out<V>>],
    by_hash: BTreeMap<u64, Value>,
}

/// A range of tokens that includes both ends.
#[derive(Clone, Copy)]
pub(super) struct Tokens {
    pub(super) least: u64,
    pub(super) greatest: u64,
}

#[derive(Default)]
struct Value {
    writes: usize,
    /// The least and the greatest token of its writes.
    tokens: Option<Tokens>,
    /// The read that returned first.
    first_read: Option<usize>,
    last_call: u64,
}

impl<'a, V: Eq + Hash> Values<'a, V> {
    pub(super) fn of(operations: &'a [Asked<'a, In<V>, Out<V>>]) -> Self {
        let mut by_hash = BTreeMap::<_, Value>::new();
        for (at, operation) in operations.iter().enumerate() {
            match operation.action {
                (&In::Write { token, ref value }, None | Some(Out::Done)) => {
                    let value = by_hash.entry(hash_of(value)).or_default();
                    let Tokens { least, greatest } = value.tokens.unwrap_or(Tokens {
                        least: token,
                        greatest: token,
                    });
                    value.tokens = Some(Tokens {
                        least: least.min(token),
                        greatest: greatest.max(token),
                    });
                    value.writes += 1;
                }
                (In::Read, Some(Out::Value(Some(value)))) => {
                    let value = by_hash.entry(hash_of(value)).or_default();
                    let reads = value.first_read.into_iter().chain([at]);
                    value.first_read = reads.min_by_key(|&at| operations[at].ret);
                    value.last_call = value.last_call.max(operation.call);
                }
                _ => {}
            }
        }
        Self {
            operations,
            by_hash,
        }
    }

    pub(super) fn tokens_of(&self, value: &V) -> Option<Tokens> {
        self.by_hash.get(&hash_of(value))?.tokens
    }

    /// The first read of a write's value, unless another write has that value too.
    pub(super) fn first_read_of_sole_write(&self, write: usize) -> Option<usize> {
        let (written, value) = self.written_by(write)?;
        let read = value.first_read.filter(|_| value.writes == 1)?;
        let found = self.operations[read].action.1;
        matches!(found, Some(Out::Value(Some(found))) if found == written).then_some(read)
    }

    /// The first return and the last call among a write and the reads that must have seen it.
    pub(super) fn zone(&self, write: usize) -> (u64, u64) {
        let operation = &self.operations[write];
        let ret = operation.ret.unwrap_or(u64::MAX);
        let read = self.first_read_of_sole_write(write);
        match read.zip(self.written_by(write)) {
            Some((read, (_, value))) => (
                ret.min(self.operations[read].ret.unwrap_or(u64::MAX)),
                operation.call.max(value.last_call),
            ),
            None => (ret, operation.call),
        }
    }

    fn written_by(&self, write: usize) -> Option<(&V, &Value)> {
        let In::Write { value, .. } = self.operations[write].action.0 else {
            return None;
        };
        Some((value, self.by_hash.get(&hash_of(value))?))
    }
}
