//! Checks an object of a model for each key, as in Jepsen's `independent` tests.

use bytes::Bytes;
use quorate_consistency::quick::{Timed, after_setup};
use quorate_consistency::{Fuel, Model, Quick};

use super::describe::Describe;

/// An input or an object, and its key if the file has independent objects.
pub(super) type Keyed<T> = (Option<Bytes>, T);

type Asked<'a, M> = Timed<(&'a <M as Model>::Input, Option<&'a <M as Model>::Output>)>;

pub(super) struct Independent<M: Model> {
    pub(super) model: M,
    /// A write that gives each object its initial value.
    pub(super) setup: Option<(M::Input, M::Output)>,
}

/// Implements methods by those of the inner model. `input` loses its key.
macro_rules! forward {
    ($($name:ident($($state:ident)?; input $(, $rest:ident: $type:ty)*) -> $result:ty;)*) => {$(
        fn $name(&self, $($state: &M::State,)? input: &Self::Input $(, $rest: $type)*) -> $result {
            self.model.$name($($state,)? &input.1 $(, $rest)*)
        }
    )*};
}

/// Leaves out `quick`, which would need a copy of the history. `deduce` runs the same algorithms.
impl<M: Model> Model for Independent<M> {
    type Key = Keyed<M::Key>;
    type State = M::State;
    type Input = Keyed<M::Input>;
    type Output = M::Output;

    forward! {
        step(state; input, output: Option<&M::Output>) -> Option<M::State>;
        step_within(state; input, output: Option<&M::Output>, fuel: &mut Fuel) -> Option<M::State>;
        overwrite(state; input, output: Option<&M::Output>) -> Option<M::State>;
        answer(state; input) -> Option<M::Output>;
        is_read(; input) -> bool;
        is_observation(; input, output: &M::Output) -> bool;
        footprint(; input, output: Option<&M::Output>) -> Option<Vec<u64>>;
        takes_one(; input) -> bool;
        looks(; input, output: Option<&M::Output>) -> bool;
    }

    fn key(&self, (key, input): &Self::Input) -> Self::Key {
        (key.clone(), self.model.key(input))
    }

    fn initial(&self) -> M::State {
        let empty = self.model.initial();
        let write = |(input, output): &_| self.model.step(&empty, input, Some(output));
        self.setup.as_ref().and_then(write).unwrap_or(empty)
    }

    fn owned_bytes(&self, state: &M::State) -> usize {
        self.model.owned_bytes(state)
    }

    fn widen(&self, state: M::State) -> M::State {
        self.model.widen(state)
    }

    fn growth(&self, input: &Self::Input, told: Option<&M::Output>) -> Option<(u64, Option<i128>)> {
        // The inner model counts from its own initial state.
        let growth = self.model.growth(&input.1, told);
        growth.filter(|_| self.setup.is_none())
    }

    fn deduce(&self, operations: &[Asked<'_, Self>]) -> Quick {
        let setup = self.setup.as_ref().map(|it| (&it.0, Some(&it.1)));
        let unkeyed = operations
            .iter()
            .map(|one| one.with((&one.action.0.1, one.action.1)));
        after_setup(setup, unkeyed.collect(), |all| self.model.deduce(&all))
    }
}

impl<I: Describe> Describe for Keyed<I> {
    fn describe(&self) -> String {
        self.1.describe()
    }
}
