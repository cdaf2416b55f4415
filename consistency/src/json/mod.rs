mod clients;
mod field;
mod format;
mod irregular;
mod read;
mod told;
mod transactions;
mod write;

pub use read::{ReadHistoryError, read_history, read_history_with_marks};
pub use transactions::{read_transactions, read_transactions_packing};
pub use write::{write_history, write_record};

use serde::{Deserialize, Serialize};

use crate::{
    Counter, FencedLease, KeyValue, Level, MultiRegister, Mutex, PriorityQueue, Queue, Register,
    Set, Stack, Strings,
};
use format::Format;
use told::Told;

/// A model whose histories can be read from and written to files.
///
/// Every model of this crate has a file format if its values are [`Bytes`](bytes::Bytes), or `i64`
/// for [`PriorityQueue`].
pub trait JsonModel: Format {}

impl JsonModel for Counter {}
impl JsonModel for FencedLease {}
impl JsonModel for KeyValue {}
impl JsonModel for MultiRegister {}
impl JsonModel for Mutex {}
impl JsonModel for PriorityQueue {}
impl JsonModel for Queue {}
impl JsonModel for Register {}
impl JsonModel for Set {}
impl JsonModel for Stack {}
impl JsonModel for Strings {}

/// One line of a file.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Line<Op, Answer> {
    #[serde(with = "field")]
    process: u64,
    #[serde(with = "field")]
    call_ns: u64,
    #[serde(default, skip_serializing_if = "Option::is_none", with = "field")]
    return_ns: Option<u64>,
    op: Op,
    result: Told<Answer>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    level: Option<Level>,
    #[serde(default, skip_serializing_if = "Option::is_none", with = "field")]
    session: Option<u64>,
    /// A [`Record`](crate::Record) has no such mark, so it is never written.
    #[serde(default, rename = "final", skip_serializing)]
    is_final: Option<bool>,
}

#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod transaction_tests;
