//! Models whose events have one value at most.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use std::sync::LazyLock;

use bytes::Bytes;

use super::{Argument, ReadInput, bytes_of, read_input, refuse_key_in_value, unknown_function};
use crate::formats::{Edn, Event, EventModel};
use crate::model::operations_of;
use crate::{
    Counter, CounterInput, CounterOutput, Mutex, MutexInput, MutexOutput, Outcome, PriorityQueue,
    PriorityQueueInput, PriorityQueueOutput, Queue, QueueInput, QueueOutput, Set, SetInput,
    SetOutput, Stack, StackInput, StackOutput,
};

operations_of!(Counter, read_input);
operations_of!(PriorityQueue, read_input);
operations_of!(Queue, read_input);
operations_of!(Set, read_input);
operations_of!(Stack, read_input);

impl EventModel for Counter {
    fn read_input(&self, event: &Event) -> Result<CounterInput, String> {
        Self::input_of(event)
    }

    fn read_answer(
        &self,
        input: &CounterInput,
        event: &Event,
    ) -> Result<Outcome<CounterOutput>, String> {
        Ok(match input {
            // The store has no counter yet.
            CounterInput::Read if event.value.is_nil() => Outcome::Ok(CounterOutput::Value(0)),
            CounterInput::Read | CounterInput::AddAndGet(_) => {
                Outcome::Ok(CounterOutput::Value(i64::of(&event.value)?))
            }
            CounterInput::Add(_) => Outcome::Ok(CounterOutput::Added),
        })
    }

    fn uses_answer(&self, input: &CounterInput, _: &Event) -> bool {
        !matches!(input, CounterInput::Add(_))
    }

    fn uses_key(&self) -> bool {
        false
    }
}

/// Any client may release the lock, as in Knossos.
impl EventModel for Mutex {
    fn read_input(&self, event: &Event) -> Result<MutexInput, String> {
        refuse_key_in_value(event)?;
        match event.function.as_str() {
            "acquire" => Ok(MutexInput::Acquire { owner: None }),
            "release" => Ok(MutexInput::Release { owner: None }),
            _ => Err(unknown_function(event, "mutex", &["acquire", "release"])),
        }
    }

    fn read_answer(&self, _: &MutexInput, event: &Event) -> Result<Outcome<MutexOutput>, String> {
        Ok(Outcome::Ok(match event.value {
            Edn::Bool(false) => MutexOutput::Refused,
            _ => MutexOutput::Granted,
        }))
    }

    fn uses_answer(&self, _: &MutexInput, event: &Event) -> bool {
        matches!(event.value, Edn::Bool(_))
    }

    fn uses_key(&self) -> bool {
        false
    }
}

impl EventModel for Set {
    fn read_input(&self, event: &Event) -> Result<SetInput, String> {
        Self::input_of(event)
    }

    fn read_answer(&self, input: &SetInput, event: &Event) -> Result<Outcome<SetOutput>, String> {
        let expected = match (input, &event.value) {
            // The event repeats the value, and does not say whether the set changed.
            (SetInput::Add(_) | SetInput::Remove(_), _) => {
                return Ok(Outcome::Ok(SetOutput::Changed(None)));
            }
            (SetInput::Contains(_), Edn::Bool(is_in)) => {
                return Ok(Outcome::Ok(SetOutput::Contains(*is_in)));
            }
            (SetInput::Contains(_), _) => "true or false",
            // The store has no set yet.
            (SetInput::ReadAll, Edn::Nil) => {
                return Ok(Outcome::Ok(SetOutput::All(BTreeSet::new())));
            }
            (SetInput::ReadAll, value) => match value.elements() {
                Some(all) => return elements(all).map(|all| Outcome::Ok(SetOutput::All(all))),
                None => "a collection, such as #{1 2}",
            },
        };
        Err(format!(
            "the answer to :{} is {}, expected {expected}",
            event.function, event.value
        ))
    }

    fn uses_answer(&self, input: &SetInput, _: &Event) -> bool {
        matches!(input, SetInput::Contains(_) | SetInput::ReadAll)
    }

    fn uses_key(&self) -> bool {
        false
    }
}

/// The texts from `00000` to `99999`. Each number of up to five digits is the beginning of one.
static DIGITS: LazyLock<Vec<[u8; 5]>> = LazyLock::new(|| {
    let digits = |of: u32| [10_000, 1_000, 100, 10, 1].map(|unit| b'0' + (of / unit % 10) as u8);
    (0..100_000).map(digits).collect()
});

/// The reads of a set test repeat small numbers millions of times. These share [`DIGITS`], and are
/// sorted by their place and length there, which is the order of their texts.
fn elements(all: &[Edn]) -> Result<BTreeSet<Bytes>, String> {
    let mut small = Vec::new();
    let mut others = Vec::new();
    for element in all {
        if let Edn::Integer(number @ 1..100_000) = *element {
            let len = number.ilog10() + 1;
            small.push(number as u32 * 10_u32.pow(5 - len) * 8 + len);
        } else {
            others.push(bytes_of(element));
        }
    }
    small.sort_unstable();
    let text = |&code: &u32| Bytes::from_static(&DIGITS[code as usize / 8][..code as usize % 8]);
    let mut set: BTreeSet<_> = others.into_iter().chain(small.iter().map(text)).collect();
    if set.len() < all.len()
        && let Some(element) = all.iter().find(|one| !set.remove(&bytes_of(one)))
    {
        return Err(format!(
            "the answer has {element} twice, but a set holds each value once"
        ));
    }
    Ok(set)
}

/// Implements [`EventModel`] for a container that hands out one value at a time.
macro_rules! container {
    ($model:ident, $input:ident { $put:ident, $take:ident, $look:ident }, $output:ident { $done:ident }) => {
        impl EventModel for $model {
            fn read_input(&self, event: &Event) -> Result<$input, String> {
                Self::input_of(event)
            }

            fn read_answer(
                &self,
                input: &$input,
                event: &Event,
            ) -> Result<Outcome<$output>, String> {
                Ok(Outcome::Ok(match input {
                    $input::$put(_) => $output::$done,
                    $input::$take | $input::$look => $output::Value(Argument::of(&event.value)?),
                    $input::Len => $output::Len(Argument::of(&event.value)?),
                }))
            }

            fn uses_answer(&self, input: &$input, _: &Event) -> bool {
                !matches!(input, $input::$put(_))
            }

            fn uses_key(&self) -> bool {
                false
            }
        }
    };
}

container!(
    Queue,
    QueueInput {
        Enqueue,
        Dequeue,
        Peek
    },
    QueueOutput { Enqueued }
);
container!(
    Stack,
    StackInput { Push, Pop, Peek },
    StackOutput { Pushed }
);
container!(
    PriorityQueue,
    PriorityQueueInput {
        Insert,
        DeleteMin,
        Min
    },
    PriorityQueueOutput { Inserted }
);
