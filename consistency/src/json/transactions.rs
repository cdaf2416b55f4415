//! Reads transactions over lists and registers.

use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt;
use std::io::BufRead;

use bytes::Bytes;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::clients::{Sessions, refuse_overlaps};
use super::field::{self, BytesVisitor, Read};
use super::read::read_lines;
use super::{Line, ReadHistoryError};
use crate::formats::ElleFile;
use crate::isolation::Packed;
use crate::{Action, ReadLimits, Seen};

/// Reads [transactions](crate::json#transactions) over lists and registers, for
/// [`diagnose`](crate::isolation::diagnose). Accepts the same layouts as
/// [`read_history`](crate::read_history).
///
/// The transactions keep the order of the file. Only those of one process swap places if they are
/// not in the order of their calls.
///
/// # Errors
///
/// Fails at the first line that is not a transaction, and if two transactions of one process
/// overlap.
///
/// ```
/// use quorate_consistency::isolation::{Options, Promise, diagnose};
/// use quorate_consistency::{ReadLimits, read_transactions};
///
/// let file = br#"
/// {"process":1,"call_ns":0,"return_ns":9,"op":{"txn":[{"append":{"key":"x","value":1}}]},"result":"failed"}
/// {"process":2,"call_ns":5,"return_ns":8,"op":{"txn":[{"read":{"key":"x"}}]},"result":{"ok":{"results":[{"value":[1]}]}}}
/// "#;
/// let file = read_transactions(&file[..], ReadLimits::default())?;
/// let diagnosis = diagnose(&file.transactions, &Options::default())?;
/// assert!(!diagnosis.verdict(Promise::READ_COMMITTED).holds());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn read_transactions(
    reader: impl BufRead,
    limits: ReadLimits,
) -> Result<ElleFile, ReadHistoryError> {
    read_transactions_packing(reader, limits, None)
}

/// Like [`read_transactions`], and moves the actions of each transaction into `packed` as soon as
/// it is read.
#[doc(hidden)]
pub fn read_transactions_packing(
    reader: impl BufRead,
    limits: ReadLimits,
    mut packed: Option<&mut Packed>,
) -> Result<ElleFile, ReadHistoryError> {
    let mut file = ElleFile::default();
    let mut sessions = Sessions::default();
    read_lines(reader, limits, |number, line: Line<Op, Results>| {
        let mut record = line.into_record(actions, |actions, answer| results(actions, answer))?;
        sessions.check(&record)?;
        if let Some(packed) = &mut packed {
            packed.pack(file.transactions.len(), &mut record.operation);
        }
        file.transactions.operations.push(record.operation);
        file.lines.push(number);
        Ok(())
    })?;
    sort_each_process(&mut file, packed);
    refuse_overlaps(&file)?;
    Ok(file)
}

/// Lines can be in any order, but [`Transactions`](crate::Transactions) has those of each process
/// in the order of their calls.
fn sort_each_process(file: &mut ElleFile, mut packed: Option<&mut Packed>) {
    let operations = &mut file.transactions.operations;
    let mut places: Vec<usize> = (0..operations.len()).collect();
    places.sort_by_key(|&at| operations[at].process);
    let mut sorted = places.clone();
    sorted.sort_by_key(|&at| {
        (
            operations[at].process,
            operations[at].call,
            operations[at].ret,
        )
    });
    let mut targets = vec![0; places.len()];
    for (from, to) in sorted.into_iter().zip(places) {
        targets[from] = to;
    }
    // Each swap moves one transaction to its target.
    for at in 0..targets.len() {
        while targets[at] != at {
            let to = targets[at];
            operations.swap(at, to);
            file.lines.swap(at, to);
            targets.swap(at, to);
            if let Some(packed) = &mut packed {
                packed.swap(at, to);
            }
        }
    }
}

/// The value of `"op"`.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Op {
    Txn(Vec<Asked>),
}

#[derive(Deserialize)]
struct Asked(#[serde(with = "ActionForm")] Action);

#[derive(Deserialize)]
#[serde(remote = "Action", rename_all = "lowercase", deny_unknown_fields)]
enum ActionForm {
    Read {
        #[serde(with = "field")]
        key: Bytes,
    },
    Write {
        #[serde(with = "field")]
        key: Bytes,
        #[serde(with = "field")]
        value: Bytes,
    },
    Append {
        #[serde(with = "field")]
        key: Bytes,
        #[serde(with = "field")]
        value: Bytes,
    },
}

/// The value of `"ok"`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = r#"an object with "results""#)]
struct Results {
    results: Vec<Returned>,
}

/// One entry of `"results"`.
#[derive(Deserialize)]
#[serde(remote = "Self", deny_unknown_fields)]
struct Returned {
    /// `None` if the field is left out, which differs from `null`.
    #[serde(default, deserialize_with = "seen")]
    value: Option<Seen>,
}

/// Accepts only an object. The derived parser also accepts an array of the fields, and would read
/// the list `[1]` as the value 1.
impl<'de> Deserialize<'de> for Returned {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Object;

        impl<'de> Visitor<'de> for Object {
            type Value = Returned;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(r#"{} or {"value":...}"#)
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Returned, A::Error> {
                Returned::deserialize(MapAccessDeserializer::new(map))
            }
        }

        deserializer.deserialize_map(Object)
    }
}

fn actions(Op::Txn(asked): Op) -> Vec<Action> {
    let mut actions: Vec<_> = asked.into_iter().map(|asked| asked.0).collect();
    actions.shrink_to_fit();
    actions
}

fn results(actions: &[Action], Results { results }: Results) -> Result<Vec<Seen>, String> {
    if results.len() != actions.len() {
        return Err(format!(
            "\"results\" has {} entries, but \"txn\" has {} operations",
            results.len(),
            actions.len()
        ));
    }
    let mut seen = Vec::with_capacity(actions.len());
    for (action, returned) in actions.iter().zip(results) {
        seen.push(match (action, returned.value) {
            (Action::Read { .. }, value) => value.unwrap_or(Seen::Untold),
            (_, None) => Seen::Done,
            (_, Some(_)) => {
                return Err(
                    r#"the result of a "write" or "append" has no "value"; write {}"#.into(),
                );
            }
        });
    }
    Ok(seen)
}

fn seen<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Seen>, D::Error> {
    deserializer.deserialize_any(SeenVisitor).map(Some)
}

/// Reads `null`, a value, or a list of values.
struct SeenVisitor;

fn one(value: Bytes) -> Seen {
    Seen::Value(Some(value))
}

impl<'de> Visitor<'de> for SeenVisitor {
    type Value = Seen;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("null, a list, ")?;
        BytesVisitor.expecting(f)
    }

    fn visit_unit<E: Error>(self) -> Result<Seen, E> {
        Ok(Seen::Value(None))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Seen, A::Error> {
        let mut list = Vec::new();
        while let Some(Read(value)) = elements.next_element()? {
            list.push(value);
        }
        list.shrink_to_fit();
        Ok(Seen::List(list))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Seen, E> {
        BytesVisitor.visit_str(text).map(one)
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Seen, E> {
        BytesVisitor.visit_u64(number).map(one)
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Seen, E> {
        BytesVisitor.visit_i64(number).map(one)
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Seen, E> {
        BytesVisitor.visit_f64(number).map(one)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Seen, A::Error> {
        BytesVisitor.visit_map(map).map(one)
    }
}
