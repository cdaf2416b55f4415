//! Models whose operations name keys.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use super::{Argument, bytes_of, optional, unknown_function};
use crate::formats::{Edn, Event, EventModel};
use crate::{
    Expected, KeyValue, KeyValueInput, KeyValueOutput, MicroInput, MicroOutput, MultiRegister,
    Outcome, Strings, StringsInput, StringsOutput,
};

/// The key of an operation on one of many registers, and its value. Both are in the `:value` unless
/// the event has a `:key`.
fn key_and_value(event: &Event) -> Result<(&Edn, &Edn), String> {
    if let Some(key) = &event.key {
        return match event.value.elements() {
            Some([same, Edn::Nil]) if same == key && event.function != "cas" => Err(format!(
                "the key {key} is in the :key and in the :value {}; write it once",
                event.value
            )),
            _ => Ok((key, &event.value)),
        };
    }
    match event.value.elements() {
        Some([key, value]) => Ok((key, value)),
        Some([key, expected, value]) if event.function == "cas" => Err(format!(
            "the model `kv` expects the :value [{key} [{expected} {value}]] of a :cas, found {}",
            event.value
        )),
        _ => Err(format!(
            "the model `kv` expects a :key, or the :value [key value], found {}",
            event.value
        )),
    }
}

/// Reads `:read` or `:get`, `:write` or `:put`, `:delete` and `:cas`. Each has a `:key`, or the
/// value `[key value]` as in Jepsen's `independent` tests.
impl EventModel for KeyValue {
    fn read_input(&self, event: &Event) -> Result<KeyValueInput, String> {
        let (key, value) = key_and_value(event)?;
        let key = bytes_of(key);
        match event.function.as_str() {
            "read" | "get" => Ok(KeyValueInput::Get { key }),
            "delete" => Ok(KeyValueInput::Delete { key }),
            "write" | "put" if value.is_nil() => Ok(KeyValueInput::Delete { key }),
            "write" | "put" => Ok(KeyValueInput::Put {
                key,
                value: bytes_of(value),
            }),
            "cas" => match value.elements() {
                Some([expected, value]) => Ok(KeyValueInput::CompareAndSet {
                    key,
                    expected: optional(expected).map_or(Expected::Absent, Expected::Value),
                    value: optional(value),
                }),
                _ => Err(format!(
                    ":cas takes [expected value] beside its key, found {value}"
                )),
            },
            _ => {
                let known = ["read", "get", "write", "put", "delete", "cas"];
                Err(unknown_function(event, "kv", &known))
            }
        }
    }

    fn read_answer(
        &self,
        input: &KeyValueInput,
        event: &Event,
    ) -> Result<Outcome<KeyValueOutput>, String> {
        let (key, value) = key_and_value(event)?;
        if bytes_of(key) != *input.key() {
            return Err(format!(
                "the answer {} is for another key than the request",
                event.value
            ));
        }
        // Porcupine's tests return an empty text for a missing key, which cannot be told from an
        // empty value.
        if event.function == "get" && value.keyword() == Some("") {
            return Err(String::from(
                "the answer \"\" to a :get may be a value or no value; write nil for no value, or \
                 :read for :get",
            ));
        }
        Ok(Outcome::Ok(match input {
            KeyValueInput::Get { .. } => KeyValueOutput::Got {
                value: optional(value),
                revision: None,
            },
            KeyValueInput::CompareAndSet { .. } => KeyValueOutput::Swapped {
                // An `:ok` of a `:cas` counts as swapped unless its value is `false`.
                swapped: *value != Edn::Bool(false),
                revision: None,
            },
            _ => KeyValueOutput::Written { revision: None },
        }))
    }

    fn uses_answer(&self, input: &KeyValueInput, event: &Event) -> bool {
        match input {
            KeyValueInput::CompareAndSet { .. } => {
                matches!(key_and_value(event), Ok((_, Edn::Bool(_))))
            }
            _ => input.is_read(),
        }
    }
}

/// The bytes of a string itself, without quotes, so that appended strings can be joined.
fn string(value: &Edn, name: &str) -> Result<Bytes, String> {
    match value {
        Edn::Text(text) => Ok(Bytes::from(text.clone().into_bytes())),
        other => Err(format!("the {name} is {other}, expected a string")),
    }
}

/// Reads `:get`, `:put` and `:append` with a `:key`.
impl EventModel for Strings {
    fn read_input(&self, event: &Event) -> Result<StringsInput, String> {
        let key = string(event.key.as_ref().unwrap_or(&Edn::Nil), ":key")?;
        let value = || string(&event.value, ":value");
        match event.function.as_str() {
            "get" => Ok(StringsInput::Get { key }),
            "put" => Ok(StringsInput::Put {
                key,
                value: value()?,
            }),
            "append" => Ok(StringsInput::Append {
                key,
                value: value()?,
            }),
            _ => {
                let known = ["get", "put", "append"];
                Err(unknown_function(event, "strings", &known))
            }
        }
    }

    fn read_answer(
        &self,
        input: &StringsInput,
        event: &Event,
    ) -> Result<Outcome<StringsOutput>, String> {
        Ok(Outcome::Ok(match input {
            StringsInput::Get { .. } => StringsOutput::Got {
                value: string(&event.value, ":value")?,
            },
            StringsInput::Put { .. } => StringsOutput::Written,
            // The event repeats the appended string, and does not have the whole one.
            StringsInput::Append { .. } => StringsOutput::Appended { value: None },
        }))
    }

    fn uses_answer(&self, input: &StringsInput, _: &Event) -> bool {
        matches!(input, StringsInput::Get { .. })
    }
}

/// One read or write of a transaction.
struct Micro<'a> {
    is_write: bool,
    key: &'a Edn,
    value: &'a Edn,
}

fn micros(event: &Event) -> Result<Vec<Micro<'_>>, String> {
    let is_write = match event.function.as_str() {
        "read" => Some(false),
        "write" => Some(true),
        _ => None,
    };
    if let (Some(is_write), Edn::Map(entries)) = (is_write, &event.value) {
        let entries = entries.iter();
        return Ok(entries
            .map(|(key, value)| Micro {
                is_write,
                key,
                value,
            })
            .collect());
    }
    let all = event.value.elements().ok_or_else(|| {
        format!(
            "a transaction is a list such as [[:read :x nil]], found {}",
            event.value
        )
    })?;
    all.iter().map(micro).collect()
}

fn micro(micro: &Edn) -> Result<Micro<'_>, String> {
    if let Some([function, key, rest @ ..]) = micro.elements() {
        let is_write = match function.keyword() {
            Some("r" | "read") => Some(false),
            Some("w" | "write") => Some(true),
            _ => None,
        };
        let value = match rest {
            [value] => Some(value),
            [] if is_write == Some(false) => Some(&Edn::Nil),
            _ => None,
        };
        if let Some((is_write, value)) = is_write.zip(value) {
            return Ok(Micro {
                is_write,
                key,
                value,
            });
        }
    }
    Err(format!(
        "found {micro}, expected [:read key value] or [:write key value]"
    ))
}

/// Reads any `:f` with a list of `[:read key nil]` and `[:write key value]`, and `:read` or
/// `:write` with a map of keys to values.
impl EventModel for MultiRegister {
    fn read_input(&self, event: &Event) -> Result<Vec<MicroInput>, String> {
        let read = |micro: Micro<'_>| {
            Ok(if micro.is_write {
                MicroInput::Write(bytes_of(micro.key), Bytes::of(micro.value)?)
            } else {
                MicroInput::Read(bytes_of(micro.key))
            })
        };
        micros(event)?.into_iter().map(read).collect()
    }

    fn read_answer(
        &self,
        input: &Vec<MicroInput>,
        event: &Event,
    ) -> Result<Outcome<Vec<MicroOutput>>, String> {
        let told = micros(event)?;
        let is_same = |(asked, told): (&MicroInput, &Micro<'_>)| {
            let is_same_action = match asked {
                MicroInput::Read(_) => !told.is_write,
                MicroInput::Write(_, value) => {
                    told.is_write && (told.value.is_nil() || *value == bytes_of(told.value))
                }
            };
            is_same_action && *asked.key() == bytes_of(told.key)
        };
        if told.len() != input.len() || !input.iter().zip(&told).all(is_same) {
            return Err(format!(
                "the answer {} is for another transaction than the request",
                event.value
            ));
        }
        let read = |micro: Micro<'_>| {
            if micro.is_write {
                MicroOutput::Written
            } else {
                MicroOutput::Value(optional(micro.value))
            }
        };
        Ok(Outcome::Ok(told.into_iter().map(read).collect()))
    }

    fn uses_key(&self) -> bool {
        false
    }
}
