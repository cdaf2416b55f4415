//! The values that the operations of each model write and find.

use bytes::Bytes;
use quorate_consistency::{self as model, Expected, MicroInput, MicroOutput};

use super::independent::Keyed;
use Value::{Asked, Elements, Found, Nothing, Sum, Text, Token, Written};

#[derive(PartialEq)]
pub(crate) enum Value {
    Written(Bytes),
    /// A value that a request compares, looks up or removes.
    Asked(Bytes),
    Found(Bytes),
    /// All elements of a set.
    Elements(Vec<Bytes>),
    /// A string that consists of written pieces.
    Text(Bytes),
    /// A fencing token that was granted.
    Token(u64),
    /// The request writes a value that it does not name.
    Sum,
    Nothing,
}

/// The input or output of an operation.
pub(crate) trait Values {
    fn values(&self) -> Vec<Value>;

    /// In a transaction, the register of the value with this index in the input or in its output.
    fn register(&self, _index: usize) -> Option<&Bytes> {
        None
    }

    /// The revision in an answer, unless it is 0, which stands for any key without a value.
    fn revision(&self) -> Option<u64> {
        None
    }
}

macro_rules! values {
    ($($($name:ident),+: $arms:tt)*) => { $($(values!(@ $name $arms);)+)* };
    (@ $name:ident { $($variant:pat => $values:expr),* $(,)? }) => {
        impl Values for model::$name {
            fn values(&self) -> Vec<Value> {
                match self.clone() {
                    $($variant => $values.into(),)*
                    _ => Vec::new(),
                }
            }
        }
    };
}

values! {
    RegisterInput: {
        Self::Write(value) => [Written(value)],
        Self::CompareAndSet { expected, value } => [expected.map_or(Nothing, Asked), Written(value)],
    }
    KeyValueInput: {
        Self::Increment { .. } => [Sum],
        Self::CompareAndSet { expected: Expected::Value(old), value, .. } =>
            [Asked(old), value.map_or(Nothing, Written)],
        Self::Put { value, .. } | Self::CompareAndSet { value: Some(value), .. } => [Written(value)],
    }
    QueueInput: { Self::Enqueue(value) => [Written(value)] }
    StackInput: { Self::Push(value) => [Written(value)] }
    FencedLeaseInput: { Self::Write { value, .. } => [Written(value)] }
    FencedLeaseOutput: {
        Self::Value(Some(value)) => [Found(value)],
        Self::Granted { token } => [Token(token)],
    }
    RegisterOutput, QueueOutput, StackOutput: { Self::Value(Some(value)) => [Found(value)] }
    PriorityQueueInput: { Self::Insert(value) => [Written(value.to_string().into())] }
    PriorityQueueOutput: { Self::Value(Some(value)) => [Found(value.to_string().into())] }
    SetInput: {
        Self::Add(value) => [Written(value)],
        Self::Remove(value) | Self::Contains(value) => [Asked(value)],
    }
    SetOutput: { Self::All(all) => [Elements(all.into_iter().collect())] }
    StringsInput: { Self::Put { value, .. } | Self::Append { value, .. } => [Written(value)] }
    StringsOutput: { Self::Got { value } | Self::Appended { value: Some(value) } => [Text(value)] }
    CounterInput, CounterOutput, MutexInput, MutexOutput: {}
}

impl Values for model::KeyValueOutput {
    fn values(&self) -> Vec<Value> {
        match self {
            Self::Got { value, .. } => value.iter().cloned().map(Found).collect(),
            _ => Vec::new(),
        }
    }

    fn revision(&self) -> Option<u64> {
        let (Self::Got { revision, .. }
        | Self::Written { revision }
        | Self::Swapped { revision, .. }
        | Self::Counted { revision, .. }) = self;
        revision.filter(|revision| *revision > 0)
    }
}

impl<I: Values> Values for Keyed<I> {
    fn values(&self) -> Vec<Value> {
        self.1.values()
    }

    fn register(&self, index: usize) -> Option<&Bytes> {
        self.1.register(index)
    }
}

impl Values for Vec<MicroInput> {
    fn values(&self) -> Vec<Value> {
        let value = |micro: &MicroInput| match micro {
            MicroInput::Write(_, value) => Written(value.clone()),
            MicroInput::Read(_) => Nothing,
        };
        self.iter().map(value).collect()
    }

    fn register(&self, index: usize) -> Option<&Bytes> {
        self.get(index).map(MicroInput::key)
    }
}

impl Values for Vec<MicroOutput> {
    fn values(&self) -> Vec<Value> {
        let value = |micro: &MicroOutput| match micro {
            MicroOutput::Value(Some(value)) => Found(value.clone()),
            _ => Nothing,
        };
        self.iter().map(value).collect()
    }
}
