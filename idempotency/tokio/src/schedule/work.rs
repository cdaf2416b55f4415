//! What a job accepts as its work, and whether it may repeat it. The traits exist for the messages
//! of the compiler.

use std::convert::Infallible;
use std::fmt::Display;

/// Whether a job of [`Once::every`](crate::Once::every) repeats work that may have taken effect.
///
/// After an error, a panic or a crash, nobody knows whether the work had an effect. A job must then
/// either lose the slot or risk a second effect, so this choice has no default.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Work {
    /// The work runs **at most once** in each slot, as with [`call`](crate::Once::call). A slot in
    /// doubt is given up. Choose this for effects such as sending mail.
    ///
    /// A slot gets another attempt only if the store has a record that no attempt took effect: from
    /// [`Run::had_no_effect`](crate::Run::had_no_effect), or from
    /// [`Resolution::NotDone`](crate::Resolution::NotDone). Such attempts end when the next slot is
    /// due.
    AtMostOnce,
    /// The work runs **at least once** in each slot that is not skipped or given up, as with
    /// [`repeatable`](crate::Once::repeatable). A slot in doubt is retried.
    ///
    /// Choose this only if the work may run twice: because all its effects are in the transaction
    /// of [`Run::record_result_in`](crate::Run::record_result_in), or because it checks
    /// [`Run::in_doubt`](crate::Run::in_doubt).
    Repeatable,
}

/// What the work of [`Once::every`](crate::Once::every) returns: `()`, or `Result<(), E>`.
// With any other value allowed, the compiler could not infer the type of work that only fails.
#[diagnostic::on_unimplemented(
    message = "the work of a job must return `()` or `Result<(), E>`, but this returns `{Self}`",
    note = "to discard a value, write `async |_| work().await.map(drop)`",
    note = "the error `E` must implement `Display`"
)]
pub trait JobResult<E> {
    /// Converts the output of the work.
    fn into_result(self) -> Result<(), E>;
}

impl JobResult<Infallible> for () {
    fn into_result(self) -> Result<(), Infallible> {
        Ok(())
    }
}

impl<E: Display> JobResult<E> for Result<(), E> {
    fn into_result(self) -> Self {
        self
    }
}

/// A closure that can be cloned for each attempt.
#[diagnostic::on_unimplemented(
    message = "each attempt calls a clone of the work, but this closure cannot be cloned",
    note = "put what it owns into an `Arc`, and what it changes into a `tokio::sync::Mutex`"
)]
pub trait Reusable: Clone {}

#[diagnostic::do_not_recommend]
impl<W: Clone> Reusable for W {}
