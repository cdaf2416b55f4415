//! Reads histories that other tools have written.
//!
//! | Format | looks like | read with |
//! |---|---|---|
//! | a log of Jepsen, of any version, or its `history.txt` | `INFO  jepsen.util - 0 :invoke :write 4` | [`read_events`], [`Notation::Log`] |
//! | EDN of Jepsen, Knossos and Elle: a vector, a list, or maps one after the other; logs of Porcupine's key-value tests | `{:process 0, :type :invoke, :f :write, :value 4}` | [`read_events`], [`Notation::Edn`] |
//! | the same events in JSON | `{"process": 0, "type": "invoke", "f": "write", "value": 4}` | the same |
//! | transactions of Elle | `{:type :ok, :f :txn, :value [[:append 1 2] [:r 1 [2]]]}` | [`read_elle`] |
//! | transactions of AWDIT | `w 0 1`, with `-----` and `=====` between | [`read_awdit_file`] |
//! | transactions of Plume, PolySI and Cobra | `w(0,1,2,3)` | [`read_plume_file`] |
//! | Quorate's own | one JSON object per line | `read_history`, with the feature `json` |
//!
//! [`Format::guess`] recognizes the format of a file.
//!
//! # Outcomes
//!
//! | Event | Outcome |
//! |---|---|
//! | `:ok` | the answer |
//! | `:info`, or no event | unknown: the operation may take effect at any later time, or never |
//! | `:fail` | no effect. The answer says nothing, even if it is a compare-and-set that may have found another value |
//! | `:ok` of a read with `nil`, or without a value | the store found nothing. Knossos differs: it lets `nil` match any value |
//! | `:ok` of a `:cas` with `false` | it found another value |
//! | `:ok` of a queue's `:drain` | a dequeue for each value, and one that found the queue empty. They are concurrent, so the order of the values is not checked |
//! | `:info` of a `:drain` | a dequeue for each value that it lists. It may take any number of other values |
//!
//! # Fields of an event
//!
//! A field that can change the verdict is used, or the file is refused with the reason.
//!
//! | Field | Meaning |
//! |---|---|
//! | `:process` | a number or a name. A process does one thing at a time. The nemesis is no client, nor is a process with a name that starts no transaction and no operation of the model |
//! | `:f` | the operation. If the `:value` is a list such as `[[:r 1 nil] [:w 1 2]]`, the event is a transaction whatever its `:f` |
//! | `:key` | the key, for the models `kv` and `strings`. The other models and transactions refuse a file with several keys in this field. `quorate check --model` checks an object for each key |
//! | `:final?` or `:final` | optional. `true` in the request or the answer marks a read that `quorate check --eventual` judges |
//! | `:time`, `:index` | optional. If they agree with the order of the file, or every event has a higher `:index` than the one before, that is the order of the history, also at equal times |
//!
//! Otherwise the times decide, so the files of several clients can be concatenated. Then every
//! event except `:info` needs a `:time` from the same clock: a number in any unit, or a date of
//! RFC 3339. The events of each process must be in order. They keep that order if they have the
//! same time. Operations of different processes that touch at one time are concurrent.
//!
//! A verdict ignores the events of the nemesis, versions that the store returned beside its values
//! (`[version value]`), times that contradict a rising `:index`, and other text in the answers of
//! writes. [`read_events_with_marks`] returns what was ignored.
//!
//! # Safety
//!
//! The readers accept untrusted files. They stop at the first error, with its position, because a
//! verdict on a part of a history says nothing about the whole. [`ReadLimits`] bounds the memory.
//! Files are UTF-8, with or without a byte order mark, and with the line ends of any system. Lines
//! that begin with `;`, `//`, or `#` and a space are comments. Comments, errors, events of the
//! nemesis and other lines of a log may have bytes that are not UTF-8.

mod clients;
mod drain;
mod edn;
mod error;
mod event;
mod events;
mod guess;
mod ignored;
mod input;
mod limits;
mod log;
mod models;
mod moment;
mod operations;
mod timeline;
mod transactions;
mod versions;

pub use edn::Edn;
pub use error::{FormatError, Place};
pub use event::{Event, EventKind, Notation};
pub use guess::Format;
pub use ignored::Ignored;
#[cfg(feature = "json")]
pub(crate) use input::{is_comment, unmarked};
pub use limits::ReadLimits;
pub use operations::{EventModel, Marks, Origins, read_events, read_events_with_marks};
#[doc(hidden)]
pub use transactions::read_elle_packing;
pub use transactions::{ElleFile, read_awdit_file, read_elle, read_elle_file, read_plume_file};

#[cfg(test)]
mod tests;
