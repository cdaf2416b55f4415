//! The operations of each model, as files write them.

/// Passes the operations of a model to the macro of a file format.
///
/// On the left of each `=` stands a variant of the model's input or output, on the right its name
/// and fields in a file. Fields in square brackets may be left out. For example,
/// `CounterInput::Add(2)` is `{"add":{"by":2}}` in JSON, and `:f :add, :value 2` in an event of
/// Jepsen.
///
/// `json::irregular` and `formats::models` have the operations that do not fit this table.
macro_rules! operations_of {
    (Counter, $define:ident) => { $define! { Counter "counter" CounterInput => CounterOutput {
        Read {} = "read" {}                       => Value(value) = { value: i64 };
        Add(by) = "add" { by: i64 }               => Added {} = {};
        AddAndGet(by) = "add_and_get" { by: i64 } => Value(value) = { value: i64 };
    } } };
    (KeyValue, $define:ident) => { $define! { KeyValue "kv" KeyValueInput => KeyValueOutput {
        Get { key } = "get" { key: Bytes } => Got { value, revision } = { value: Option<Bytes> } [revision: u64];
        Put { key, value } = "put" { key: Bytes, value: Bytes } => Written { revision } = {} [revision: u64];
        Delete { key } = "delete" { key: Bytes } => Written { revision } = {} [revision: u64];
        CompareAndSet { key, expected, value } = "cas" { key: Bytes, expected: Expected, value: Option<Bytes> }
            => Swapped { swapped, revision } = { swapped: bool } [revision: u64];
        Increment { key, by } = "increment" { key: Bytes, by: i64 }
            => Counted { value, revision } = {} [value: i64, revision: u64];
        Count { key } = "count" { key: Bytes } => Counted { value, revision } = {} [value: i64, revision: u64];
    } } };
    (PriorityQueue, $define:ident) => { $define! { PriorityQueue "priority-queue" PriorityQueueInput => PriorityQueueOutput {
        Insert(value) = "insert" { value: i64 } => Inserted {} = {};
        DeleteMin {} = "delete_min" {}          => Value(value) = { value: Option<i64> };
        Min {} = "min" {}                       => Value(value) = { value: Option<i64> };
        Len {} = "len" {}                       => Len(len) = { len: u64 };
    } } };
    (Queue, $define:ident) => { $define! { Queue "queue" QueueInput => QueueOutput {
        Enqueue(value) = "enqueue" { value: Bytes } => Enqueued {} = {};
        Dequeue {} = "dequeue" {}                   => Value(value) = { value: Option<Bytes> };
        Peek {} = "peek" {}                         => Value(value) = { value: Option<Bytes> };
        Len {} = "len" {}                           => Len(len) = { len: u64 };
    } } };
    (Register, $define:ident) => { $define! { Register "register" RegisterInput => RegisterOutput {
        Read {} = "read" {}                     => Value(value) = { value: Option<Bytes> };
        Write(value) = "write" { value: Bytes } => Written {} = {};
        CompareAndSet { expected, value } = "cas" { expected: Option<Bytes>, value: Bytes }
                                                => Swapped(swapped) = { swapped: bool };
    } } };
    (Set, $define:ident) => { $define! { Set "set" SetInput => SetOutput {
        Add(value) = "add" { value: Bytes }           => Changed(changed) = {} [changed: bool];
        Remove(value) = "remove" { value: Bytes }     => Changed(changed) = {} [changed: bool];
        Contains(value) = "contains" { value: Bytes } => Contains(contains) = { contains: bool };
        ReadAll {} = "read" {}                        => All(values) = { values: BTreeSet<Bytes> };
    } } };
    (Stack, $define:ident) => { $define! { Stack "stack" StackInput => StackOutput {
        Push(value) = "push" { value: Bytes } => Pushed {} = {};
        Pop {} = "pop" {}                     => Value(value) = { value: Option<Bytes> };
        Peek {} = "peek" {}                   => Value(value) = { value: Option<Bytes> };
        Len {} = "len" {}                     => Len(len) = { len: u64 };
    } } };
    (Strings, $define:ident) => { $define! { Strings "strings" StringsInput => StringsOutput {
        Get { key } = "get" { key: Bytes } => Got { value } = { value: Bytes };
        Put { key, value } = "put" { key: Bytes, value: Bytes } => Written {} = {};
        Append { key, value } = "append" { key: Bytes, value: Bytes }
            => Appended { value } = {} [value: Bytes];
    } } };
}

pub(crate) use operations_of;
