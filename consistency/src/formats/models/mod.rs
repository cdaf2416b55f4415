//! Reads the operations of each model from the events of Jepsen's tests.

mod keyed;
mod register;
mod simple;

use alloc::format;
use alloc::string::{String, ToString};

use bytes::Bytes;

use super::edn::Edn;
use super::event::{Event, WRITES_NIL};
use crate::Model;

/// Reads the input of an event whose `:f` and `:value` are an operation's name and arguments.
trait ReadInput: Model {
    fn input_of(event: &Event) -> Result<Self::Input, String>;
}

/// Implements [`ReadInput`] for a model of [`operations_of`](crate::model::operations_of).
macro_rules! read_input {
    ($model:ident $name:literal $input:ident => $output:ident {$(
        $operation:ident $arguments:tt = $function:literal { $($field:ident: $type:ty),* }
        => $answer:ident $parts:tt = $told:tt $([$($optional:tt)*])?;
    )*}) => {
        impl super::ReadInput for $model {
            fn input_of(event: &Event) -> Result<$input, String> {
                match super::function(event) {
                    $($function => {
                        let [$($field),*] = super::arguments(event, [$(stringify!($field)),*])?;
                        $(let $field = <$type as super::Argument>::of($field)?;)*
                        Ok($input::$operation $arguments)
                    })*
                    _ => Err(super::unknown_function(event, $name, &[$($function),*])),
                }
            }
        }
    };
}

use read_input;

/// The name of the operation. Jepsen writes `delete-min` where JSON has `delete_min`.
fn function(event: &Event) -> &str {
    match event.function.as_str() {
        "delete-min" => "delete_min",
        function => function,
    }
}

/// Whether the `:f` is an operation of any model of this crate.
pub(super) fn names_an_operation(event: &Event) -> bool {
    let names = "acquire add add_and_get append cas contains count delete delete_min dequeue \
                 drain enqueue get increment insert len min peek pop push put read release remove \
                 txn write";
    names.split(' ').any(|name| name == function(event))
}

/// The arguments of an operation: the `:value`, or its elements if there are several arguments.
fn arguments<'a, const COUNT: usize>(
    event: &'a Event,
    names: [&str; COUNT],
) -> Result<&'a [Edn; COUNT], String> {
    let values = match COUNT {
        0 => {
            refuse_key_in_value(event)?;
            &[]
        }
        1 => core::slice::from_ref(&event.value),
        _ => event.value.elements().unwrap_or_default(),
    };
    values.try_into().map_err(|_| {
        format!(
            ":{} takes the :value [{}], found {}",
            event.function,
            names.join(" "),
            event.value
        )
    })
}

/// Refuses a request without arguments whose `:value` names keys: `[key nil]` of Jepsen's tests
/// with independent objects, `{key nil}`, or a transaction.
fn refuse_key_in_value(event: &Event) -> Result<(), String> {
    let names_a_key = match (&event.value, event.value.elements()) {
        (Edn::Map(entries), _) => entries.iter().any(|(_, value)| value.is_nil()),
        (_, Some([key, Edn::Nil])) => !key.is_nil(),
        (_, Some([action, ..])) => {
            let function = action.elements().and_then(<[Edn]>::first);
            matches!(function.and_then(Edn::keyword), Some("r" | "read"))
        }
        _ => false,
    };
    if names_a_key {
        return Err(format!(
            "the :value {} of this :{} names a key, but the model has only one object",
            event.value, event.function
        ));
    }
    Ok(())
}

/// A type that an argument can have.
trait Argument: Sized {
    fn of(value: &Edn) -> Result<Self, String>;
}

/// The text of the value in EDN, which is different for different values.
impl Argument for Bytes {
    fn of(value: &Edn) -> Result<Self, String> {
        optional(value).ok_or_else(|| WRITES_NIL.into())
    }
}

/// `None` for `nil`.
impl<T: Argument> Argument for Option<T> {
    fn of(value: &Edn) -> Result<Self, String> {
        if value.is_nil() {
            Ok(None)
        } else {
            T::of(value).map(Some)
        }
    }
}

impl Argument for i64 {
    fn of(value: &Edn) -> Result<Self, String> {
        match value {
            Edn::Integer(number) => Ok(*number),
            other => Err(format!("found {other}, expected a 64-bit integer")),
        }
    }
}

impl Argument for u64 {
    fn of(value: &Edn) -> Result<Self, String> {
        let number = i64::of(value)?;
        Self::try_from(number).map_err(|_| format!("found {number}, expected 0 or more"))
    }
}

pub(super) fn bytes_of(value: &Edn) -> Bytes {
    Bytes::from(value.to_string().into_bytes())
}

/// `None` for `nil`.
fn optional(value: &Edn) -> Option<Bytes> {
    (!value.is_nil()).then(|| bytes_of(value))
}

/// Names the operations that the model has.
fn unknown_function(event: &Event, model: &str, functions: &[&str]) -> String {
    let function = &event.function;
    let known = functions.join(", :");
    format!("the model `{model}` has no operation :{function}, only :{known}")
}
