//! Keeps the actions of a long history in little memory.

use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};

use super::ids::NONE;
use super::{Anomaly, AnomalyKind};
use crate::linearizability::{Table, hash_of};
use crate::{Action, Operation, Outcome, Seen, Transactions};

type Transaction = Operation<Vec<Action>, Vec<Seen>>;

/// The texts of keys and values share allocations of this size.
const CHUNK: usize = 1 << 16;
/// With more actions or texts, their numbers might not fit into 32 bits.
const MAX_ITEMS: usize = 1 << 30;

/// The actions at `from..to`.
#[derive(Clone, Copy, Debug, Default)]
struct Span {
    from: u32,
    to: u32,
}

/// The actions and answers that were moved out of the transactions of a history. Only the `quorate`
/// command needs this.
///
/// An [`Action`] and its [`Seen`] take 112 bytes, and 32 more for each element of a list. Here they
/// take 16 bytes: each text is kept once, and the reads of a list share their elements. A packed
/// transaction keeps its process, its times and its outcome.
#[doc(hidden)]
#[derive(Default)]
pub struct Packed {
    /// For each transaction, where its actions begin and end. Empty if the transaction holds them
    /// itself.
    spans: Vec<Span>,
    /// The key of each action, and what was done with it.
    actions: Vec<(Text, PackedAccess)>,
    texts: Vec<Bytes>,
    /// Finds the index of a text in `texts` by its hash.
    numbers: Table,
    chunk: BytesMut,
    lists: Vec<Vec<Bytes>>,
    /// For each text that is a key, the list that its last read used.
    list_of: Vec<u32>,
}

/// A place in [`Packed::texts`].
#[derive(Clone, Copy)]
struct Text(u32);

/// An [`Access`] with numbers in place of references.
#[derive(Clone, Copy)]
enum PackedAccess {
    Write(Text),
    Append(Text),
    Untold,
    Value(Option<Text>),
    /// The first elements of one of [`Packed::lists`].
    List {
        list: u32,
        len: u32,
    },
}

/// What an action did with its key.
#[derive(Clone, Copy)]
pub(super) enum Access<'a> {
    Write(&'a Bytes),
    Append(&'a Bytes),
    /// A read whose answer is not known.
    Untold,
    /// A read of a single value.
    Value(Option<&'a Bytes>),
    /// A read of a list.
    List(&'a [Bytes]),
}

impl Packed {
    /// Moves the actions out of the finished transaction with this number. One whose answers do not
    /// fit its actions stays as it is, so that the check can refuse it.
    pub fn pack(&mut self, number: usize, transaction: &mut Transaction) {
        let is_full = self.actions.len().max(self.texts.len()) > MAX_ITEMS;
        if is_full || transaction.input.is_empty() || !has_fitting_answers(transaction) {
            return;
        }
        let from = self.actions.len() as u32;
        for action in 0..transaction.input.len() {
            let (key, access) = access_of(transaction, action);
            let key = self.text(key);
            let kept = match access {
                Access::Write(value) => PackedAccess::Write(self.text(value)),
                Access::Append(value) => PackedAccess::Append(self.text(value)),
                Access::Untold => PackedAccess::Untold,
                Access::Value(value) => PackedAccess::Value(value.map(|value| self.text(value))),
                Access::List(read) => self.list(key, read),
            };
            self.actions.push((key, kept));
        }
        if self.spans.len() <= number {
            self.spans.resize(number + 1, Span::default());
        }
        self.spans[number] = Span {
            from,
            to: self.actions.len() as u32,
        };
        transaction.input = Vec::new();
        if let Outcome::Ok(seen) = &mut transaction.output {
            *seen = Vec::new();
        }
    }

    /// Call this after swapping two transactions in the history, so that each keeps its actions.
    #[cfg(feature = "json")]
    pub(crate) fn swap(&mut self, one: usize, other: usize) {
        let len = self.spans.len().max(one.max(other) + 1);
        self.spans.resize(len, Span::default());
        self.spans.swap(one, other);
    }

    /// Unpacks the actions that are needed to explain these anomalies: those of each transaction
    /// that shares a key with one of their transactions. A read of a value that nobody wrote
    /// unpacks all transactions, because that value may be the initial value of every key.
    pub fn unpack_for<'a>(
        self,
        anomalies: impl IntoIterator<Item = &'a Anomaly>,
        history: &mut Transactions,
    ) {
        let mut is_needed = vec![false; self.texts.len()];
        let mut named = BTreeSet::new();
        for anomaly in anomalies {
            named.extend(anomaly.transactions());
            if anomaly.kind == AnomalyKind::GarbageRead {
                is_needed.fill(true);
            }
        }
        for number in named {
            for (key, _) in self.accesses(number, &history.operations[number]) {
                if let Some(key) = self.find(hash_of(key), key) {
                    is_needed[key as usize] = true;
                }
            }
        }
        for (number, transaction) in history.operations.iter_mut().enumerate() {
            let mut actions = self.actions(number).iter();
            if actions.any(|(key, _)| is_needed[key.0 as usize]) {
                self.unpack(number, transaction);
            }
        }
    }

    fn unpack(&self, number: usize, transaction: &mut Transaction) {
        let unpacked = |&action| {
            let (key, access) = self.access(action);
            let key = key.clone();
            match access {
                Access::Write(value) => {
                    let value = value.clone();
                    (Action::Write { key, value }, Seen::Done)
                }
                Access::Append(value) => {
                    let value = value.clone();
                    (Action::Append { key, value }, Seen::Done)
                }
                Access::Untold => (Action::Read { key }, Seen::Untold),
                Access::Value(value) => (Action::Read { key }, Seen::Value(value.cloned())),
                Access::List(list) => (Action::Read { key }, Seen::List(list.to_vec())),
            }
        };
        let answers;
        (transaction.input, answers) = self.actions(number).iter().map(unpacked).unzip();
        if let Outcome::Ok(seen) = &mut transaction.output {
            *seen = answers;
        }
    }

    /// Returns the key and the access of each action of the transaction with this number, whether
    /// it is packed or not.
    pub(super) fn accesses<'a>(
        &'a self,
        number: usize,
        transaction: &'a Transaction,
    ) -> impl ExactSizeIterator<Item = (&'a Bytes, Access<'a>)> {
        let packed = self.actions(number);
        (0..packed.len().max(transaction.input.len())).map(move |action| match packed.get(action) {
            Some(&action) => self.access(action),
            None => access_of(transaction, action),
        })
    }

    fn actions(&self, number: usize) -> &[(Text, PackedAccess)] {
        let Span { from, to } = self.spans.get(number).copied().unwrap_or_default();
        &self.actions[from as usize..to as usize]
    }

    fn access(&self, (key, kept): (Text, PackedAccess)) -> (&Bytes, Access<'_>) {
        let text = |text: Text| &self.texts[text.0 as usize];
        let access = match kept {
            PackedAccess::Write(value) => Access::Write(text(value)),
            PackedAccess::Append(value) => Access::Append(text(value)),
            PackedAccess::Untold => Access::Untold,
            PackedAccess::Value(value) => Access::Value(value.map(text)),
            PackedAccess::List { list, len } => {
                Access::List(&self.lists[list as usize][..len as usize])
            }
        };
        (text(key), access)
    }

    fn find(&self, hash: u64, text: &Bytes) -> Option<u32> {
        self.numbers
            .find(hash, |number| self.texts[number as usize] == text)
    }

    /// Returns the number of a text. A new one is copied, because the original may keep a whole
    /// line alive.
    fn text(&mut self, text: &Bytes) -> Text {
        let hash = hash_of(text);
        Text(self.find(hash, text).unwrap_or_else(|| {
            if self.chunk.capacity() < text.len() {
                self.chunk = BytesMut::with_capacity(CHUNK.max(text.len()));
            }
            self.chunk.extend_from_slice(text);
            self.texts.push(self.chunk.split().freeze());
            self.list_of.push(NONE);
            self.numbers.insert(hash)
        }))
    }

    /// Keeps a read of a list. It shares the elements of the last read of its key, unless the two
    /// contradict each other.
    fn list(&mut self, key: Text, read: &[Bytes]) -> PackedAccess {
        let mut list = self.list_of[key.0 as usize];
        let agrees = |known: &Vec<Bytes>| known.iter().zip(read).all(|(one, other)| one == other);
        if !self.lists.get(list as usize).is_some_and(agrees) {
            list = self.lists.len() as u32;
            self.list_of[key.0 as usize] = list;
            self.lists.push(Vec::with_capacity(read.len()));
        }
        for element in read.iter().skip(self.lists[list as usize].len()) {
            let text = self.text(element);
            self.lists[list as usize].push(self.texts[text.0 as usize].clone());
        }
        let len = read.len() as u32;
        PackedAccess::List { list, len }
    }
}

/// Whether an answered transaction has `Done` for each write, and something else for each read.
fn has_fitting_answers(transaction: &Transaction) -> bool {
    let Outcome::Ok(seen) = &transaction.output else {
        return true;
    };
    let is_read = |action: &Action| matches!(action, Action::Read { .. });
    let reads = transaction.input.iter().map(is_read);
    reads.eq(seen.iter().map(|seen| *seen != Seen::Done))
}

fn access_of(transaction: &Transaction, action: usize) -> (&Bytes, Access<'_>) {
    let seen = match &transaction.output {
        Outcome::Ok(seen) => seen.get(action),
        Outcome::Failed | Outcome::Unknown => None,
    };
    match (&transaction.input[action], seen) {
        (Action::Write { key, value }, _) => (key, Access::Write(value)),
        (Action::Append { key, value }, _) => (key, Access::Append(value)),
        (Action::Read { key }, Some(Seen::Value(value))) => (key, Access::Value(value.as_ref())),
        (Action::Read { key }, Some(Seen::List(list))) => (key, Access::List(list)),
        (Action::Read { key }, _) => (key, Access::Untold),
    }
}
