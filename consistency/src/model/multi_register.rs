//! Several registers that are read and written in transactions.

use alloc::vec::Vec;
use core::hash::Hash;

use bytes::Bytes;

use super::shared::Tree;
use super::{Model, hash_of};
use crate::Fuel;

/// Registers that transactions read and write. Each operation is a transaction: a list of reads and
/// writes that take effect together, in this order. A read sees earlier writes of its own
/// transaction.
///
/// Use this model to find transactions that are seen in part. If each operation uses one register
/// only, use [`KeyValue`](super::KeyValue), which is faster. A history of this model that is
/// linearizable is *strictly serializable*.
///
/// ```
/// use quorate_consistency::{
///     Budget, History, MicroInput as In, MicroOutput as Out, MultiRegister, Operation, Verdict, check,
/// };
///
/// let history = History::from(vec![
///     Operation::ok(
///         1, vec![In::Write("x", 1), In::Write("y", 1)], vec![Out::Written, Out::Written], 0, 10,
///     ),
///     // Concurrent with the first transaction, so it may run before or after it, but not in the middle.
///     Operation::ok(
///         2,
///         vec![In::Read("x"), In::Read("y")],
///         vec![Out::Value(Some(1)), Out::Value(None)],
///         5, 15,
///     ),
/// ]);
/// let registers = MultiRegister::new();
/// assert!(matches!(check(&registers, &history, Budget::default()), Verdict::Violated(_)));
/// ```
#[derive(Clone, Debug)]
pub struct MultiRegister<K = Bytes, V = Bytes> {
    initial: MultiRegisterState<K, V>,
    /// The value of registers that are not in the state.
    otherwise: Option<V>,
}

impl<K, V> MultiRegister<K, V> {
    /// Creates registers that start empty.
    pub const fn new() -> Self {
        Self {
            initial: MultiRegisterState(Tree::new()),
            otherwise: None,
        }
    }

    /// Creates registers that all start with `value`.
    pub const fn all_at(value: V) -> Self {
        Self {
            initial: MultiRegisterState(Tree::new()),
            otherwise: Some(value),
        }
    }
}

impl<K: Clone + Hash + Ord, V: Clone + Hash> MultiRegister<K, V> {
    /// Creates registers of which some start with a value, and all others empty.
    pub fn starting_at(values: impl IntoIterator<Item = (K, V)>) -> Self {
        let with = |tree: Tree<K, V>, (key, value)| tree.with(key, value);
        Self {
            initial: MultiRegisterState(values.into_iter().fold(Tree::new(), with)),
            otherwise: None,
        }
    }
}

impl<K, V> Default for MultiRegister<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

/// One operation of a transaction.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[allow(missing_docs)]
pub enum MicroInput<K = Bytes, V = Bytes> {
    /// Reads a register.
    Read(K),
    /// Writes a register.
    Write(K, V),
}

impl<K, V> MicroInput<K, V> {
    /// Returns the key.
    pub const fn key(&self) -> &K {
        match self {
            Self::Read(key) | Self::Write(key, _) => key,
        }
    }
}

/// The answer to one operation of a transaction.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum MicroOutput<V = Bytes> {
    /// Answers a read; `None` if the register is empty.
    Value(Option<V>),
    /// Answers a read whose value is not known.
    Untold,
    /// Answers a write.
    Written,
}

/// The values of a [`MultiRegister`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct MultiRegisterState<K, V>(Tree<K, V>);

impl<K: Clone + Hash + Ord, V: Clone + Eq + Hash> Model for MultiRegister<K, V> {
    type Key = ();
    type State = MultiRegisterState<K, V>;
    type Input = Vec<MicroInput<K, V>>;
    type Output = Vec<MicroOutput<V>>;

    fn key(&self, _: &Self::Input) {}

    fn initial(&self) -> Self::State {
        self.initial.clone()
    }

    fn step(
        &self,
        MultiRegisterState(values): &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
    ) -> Option<Self::State> {
        if output.is_some_and(|output| output.len() != input.len()) {
            return None;
        }
        let mut values = values.clone();
        let otherwise = self.otherwise.as_ref();
        for (at, input) in input.iter().enumerate() {
            let output = output.and_then(|output| output.get(at));
            match (input, output) {
                (MicroInput::Read(_), None | Some(MicroOutput::Untold)) => {}
                (MicroInput::Read(key), Some(MicroOutput::Value(told)))
                    if told.as_ref() == values.get(key).or(otherwise) => {}
                (MicroInput::Write(key, value), None | Some(MicroOutput::Written)) => {
                    if values.get(key).or(otherwise) != Some(value) {
                        values = values.with(key.clone(), value.clone());
                    }
                }
                _ => return None,
            }
        }
        Some(MultiRegisterState(values))
    }

    fn step_within(
        &self,
        state: &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
        fuel: &mut Fuel,
    ) -> Option<Self::State> {
        // A transaction may be as long as a history.
        if !fuel.spend(input.len() as u64) {
            return None;
        }
        self.step(state, input, output)
    }

    fn looks(&self, input: &Self::Input, _: Option<&Self::Output>) -> bool {
        input.iter().any(|it| matches!(it, MicroInput::Read(_)))
    }

    fn is_read(&self, input: &Self::Input) -> bool {
        let is_read = |input: &MicroInput<K, V>| matches!(input, MicroInput::Read(_));
        input.iter().all(is_read)
    }

    /// Registers are independent, except within a transaction.
    fn footprint(&self, input: &Self::Input, _: Option<&Self::Output>) -> Option<Vec<u64>> {
        Some(input.iter().map(|micro| hash_of(micro.key())).collect())
    }

    fn owned_bytes(&self, state: &Self::State) -> usize {
        state.0.change_bytes()
    }

    fn answer(
        &self,
        MultiRegisterState(values): &Self::State,
        input: &Self::Input,
    ) -> Option<Self::Output> {
        let mut values = values.clone();
        let answer = |input: &MicroInput<K, V>| match input {
            MicroInput::Read(key) => {
                let value = values.get(key).or(self.otherwise.as_ref());
                MicroOutput::Value(value.cloned())
            }
            MicroInput::Write(key, value) => {
                values = values.with(key.clone(), value.clone());
                MicroOutput::Written
            }
        };
        Some(input.iter().map(answer).collect())
    }
}
