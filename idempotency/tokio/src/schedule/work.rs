//! What a job accepts as its work. The traits exist for the messages of the compiler.

use std::convert::Infallible;
use std::fmt::Display;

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
