//! A trial without a model.

use core::fmt::Debug;
use core::marker::PhantomData;

use quorate_consistency::Model;
use quorate_consistency::model::Counter;
use quorate_raft::Stored;

use super::AppTrial;
use crate::trial::proxy::Proxy;
use crate::{Random, Trial};

// The two types mean nothing. They let a caller write `Trial::commands`.
impl Trial<Proxy, Counter> {
    /// Like [`app`](Self::app), without a model: it finds every mistake except a wrong response on
    /// which all members agree. `command` must depend only on the random numbers.
    ///
    /// ```
    /// # use quorate_raft::{App, StoreError};
    /// # #[derive(Default, serde::Deserialize, serde::Serialize)]
    /// # struct Account(u64);
    /// # impl App for Account {
    /// #     type Command = u64;
    /// #     type Response = u64;
    /// #     fn apply(&mut self, more: u64) -> Result<u64, StoreError> { self.0 += more; Ok(self.0) }
    /// # }
    /// quorate_raft_sim::Trial::commands::<Account>(|random| random.below(99)).seeds(0..2);
    /// ```
    pub fn commands<A>(
        command: impl Fn(&mut Random) -> A::Command + 'static,
    ) -> AppTrial<A, impl Model<Key = (), Input = A::Command, Output = A::Response>>
    where
        A: Stored<Command: Clone + Debug + PartialEq, Response: Debug + PartialEq>,
    {
        let trial = Trial::app::<A>(AnyResponse::<A>(PhantomData));
        trial.input(command).command(|input| Some(input.clone()))
    }
}

struct AnyResponse<A>(PhantomData<A>);

impl<A: Stored<Command: PartialEq>> Model for AnyResponse<A> {
    type Key = ();
    type State = ();
    type Input = A::Command;
    type Output = A::Response;

    fn key(&self, _: &A::Command) {}

    fn initial(&self) {}

    fn step(&self, (): &(), _: &A::Command, _: Option<&A::Response>) -> Option<()> {
        Some(())
    }
}
