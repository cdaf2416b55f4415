//! Draws a history and its verdict as an HTML page.

mod axis;
mod bars;
mod faults;
mod figure;
mod lanes;
mod objects;
mod page;
mod points;
#[cfg(test)]
mod tests;
mod text;

use alloc::string::String;
use core::fmt::{self, Write};

use crate::{History, Linearizability, Model};
use axis::Place;
pub use faults::Fault;

/// Draws a history and its verdict as an HTML page: a lane for each client, and a bar for each
/// operation.
///
/// A verdict in words is short. To fix the store, you also need to see what else happened at that
/// time. The page shows it:
///
/// - A bar lasts from the call of an operation to its return. It has no end if the outcome is
///   unknown, and is hatched if the operation failed.
/// - If the history is [violated](crate::Violation), the first drawing has the operation that
///   cannot be placed, with a cross. Beside it are the last changes before it, and those that
///   overlap it. A small [core](crate::Core) is drawn too, and numbers put it in order. The second
///   drawing adds the operations around them.
/// - If the history is linearizable, the numbers show the order of the
///   [witness](crate::Linearization).
/// - Long idle times are cut out, and the cut shows how long they were. Time is stretched where a
///   bar is too short for its label.
/// - [Faults](Self::faults) are dashed lines, with their names in a lane of their own.
/// - Each object has its own drawing. The violated one comes first.
///
/// The page is a single file without external resources. Keys and values are escaped, so they
/// cannot add markup or scripts. The page also works without scripts and colours, as a table, and
/// in dark mode.
///
/// Its size is limited. Of a long history, it shows the operations of the violation and those
/// around them, and says how many are missing. Equal histories and verdicts give equal pages.
///
/// ```
/// use quorate_consistency::{
///     Budget, DebugLabels, History, Operation, Picture, Register, RegisterInput, RegisterOutput, check,
/// };
///
/// let history = History::from(vec![
///     Operation::ok(1, RegisterInput::Write(1), RegisterOutput::Written, 0, 1_000),
///     Operation::ok(2, RegisterInput::Read, RegisterOutput::Value(None), 2_000, 3_000),
/// ]);
/// let register = Register::new();
/// let verdict = check(&register, &history, Budget::default());
/// let page = Picture::new(&register, &history, &verdict)
///     .title("a stale read")
///     .to_html(&DebugLabels);
/// assert!(page.starts_with("<!DOCTYPE html>") && page.contains("a stale read"));
/// // Write the page to a file and open it in a browser.
/// ```
#[derive(Clone, Copy)]
pub struct Picture<'a, M: Model> {
    model: &'a M,
    history: &'a History<M::Input, M::Output>,
    status: Status<'a, M>,
    title: &'a str,
    times: Times,
    numbers: Option<&'a [usize]>,
    operations: usize,
    report: &'a str,
    writers: &'a [usize],
    faults: &'a [Fault],
}

enum Status<'a, M: Model> {
    Verdict(&'a Linearizability<M::Key, M::Output>),
    Undecided(&'a dyn fmt::Display),
}

impl<M: Model> Clone for Status<'_, M> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<M: Model> Copy for Status<'_, M> {}

/// The unit of a history's times, for the axis of a [`Picture`].
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub enum Times {
    /// Nanoseconds of one monotonic clock. This is the default.
    #[default]
    Nanoseconds,
    /// The number of calls and returns, for logs without times.
    Events,
}

/// # Creating and configuring
impl<'a, M: Model> Picture<'a, M> {
    /// Draws a history and the verdict of its check.
    pub const fn new(
        model: &'a M,
        history: &'a History<M::Input, M::Output>,
        verdict: &'a Linearizability<M::Key, M::Output>,
    ) -> Self {
        Self::of(model, history, Status::Verdict(verdict))
    }

    /// Draws a history that was not decided, for example because the check ran out of time.
    pub const fn undecided(
        model: &'a M,
        history: &'a History<M::Input, M::Output>,
        reason: &'a dyn fmt::Display,
    ) -> Self {
        Self::of(model, history, Status::Undecided(reason))
    }

    const fn of(
        model: &'a M,
        history: &'a History<M::Input, M::Output>,
        status: Status<'a, M>,
    ) -> Self {
        Self {
            model,
            history,
            status,
            title: "History",
            times: Times::Nanoseconds,
            numbers: None,
            operations: 150,
            report: "",
            writers: &[],
            faults: &[],
        }
    }

    /// The title of the page, such as the name of the file. The default is "History".
    #[must_use]
    pub const fn title(mut self, title: &'a str) -> Self {
        self.title = title;
        self
    }

    /// The unit of the times. The default is [`Times::Nanoseconds`].
    #[must_use]
    pub const fn times(mut self, times: Times) -> Self {
        self.times = times;
        self
    }

    fn number(&self, at: usize) -> usize {
        *self.numbers.and_then(|all| all.get(at)).unwrap_or(&at)
    }

    /// The number to show for each operation, such as its line in a file. The default is its index
    /// in the history. Operations with the same number are counted as one.
    #[must_use]
    pub const fn numbers(mut self, numbers: &'a [usize]) -> Self {
        self.numbers = Some(numbers);
        self
    }

    /// The maximum number of operations to draw for each object. The default is 150. Each takes
    /// some kilobytes. Operations of the violation come first, then those closest to it.
    #[must_use]
    pub const fn operations(mut self, limit: usize) -> Self {
        self.operations = limit;
        self
    }

    /// The faults that were injected, in any order. Each drawing shows those in its span of time,
    /// and the last ones before it. By default there are none.
    #[must_use]
    pub const fn faults(mut self, faults: &'a [Fault]) -> Self {
        self.faults = faults;
        self
    }

    /// A text about the verdict, and further operations that it names.
    #[doc(hidden)]
    #[must_use]
    pub const fn report(mut self, text: &'a str, writers: &'a [usize]) -> Self {
        self.report = text;
        self.writers = writers;
        self
    }
}

/// # Drawing
impl<'a, M: Model> Picture<'a, M> {
    /// Writes the page.
    ///
    /// # Errors
    ///
    /// Returns the errors of `out`. The page is then incomplete.
    pub fn write(&self, labels: &impl Labels<M>, out: &mut impl Write) -> fmt::Result {
        page::write(self, labels, out)
    }

    /// Returns the page.
    pub fn to_html(&self, labels: &impl Labels<M>) -> String {
        let mut page = String::new();
        // Writing to a string cannot fail.
        let _ = self.write(labels, &mut page);
        page
    }
}

impl<M: Model> fmt::Debug for Picture<'_, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Picture")
            .field("title", &self.title)
            .field("times", &self.times)
            .field("operations", &self.operations)
            .finish_non_exhaustive()
    }
}

/// How a [`Picture`] displays keys, inputs and outputs.
///
/// Short labels are easier to read. After some 80 characters, the writer returns an error. Pass it
/// on: the label is then cut. Do not escape anything.
///
/// ```
/// use core::fmt::{self, Write};
/// use quorate_consistency::{Labels, Register, RegisterInput, RegisterOutput};
///
/// struct Short;
///
/// impl Labels<Register<u64>> for Short {
///     fn object(&self, (): &(), to: &mut dyn Write) -> fmt::Result {
///         to.write_str("the register")
///     }
///
///     fn input(&self, input: &RegisterInput<u64>, to: &mut dyn Write) -> fmt::Result {
///         match input {
///             RegisterInput::Read => to.write_str("read"),
///             RegisterInput::Write(value) => write!(to, "write {value}"),
///             RegisterInput::CompareAndSet { value, .. } => write!(to, "set {value}"),
///         }
///     }
///
///     fn output(&self, output: &RegisterOutput<u64>, to: &mut dyn Write) -> fmt::Result {
///         match output {
///             RegisterOutput::Value(Some(value)) => write!(to, "{value}"),
///             _ => write!(to, "{output:?}"),
///         }
///     }
/// }
/// ```
pub trait Labels<M: Model> {
    /// Writes the name of an object.
    ///
    /// # Errors
    ///
    /// Returns the errors of `to`.
    fn object(&self, key: &M::Key, to: &mut dyn Write) -> fmt::Result;

    /// Writes the input of an operation.
    ///
    /// # Errors
    ///
    /// Returns the errors of `to`.
    fn input(&self, input: &M::Input, to: &mut dyn Write) -> fmt::Result;

    /// Writes the answer to an operation.
    ///
    /// # Errors
    ///
    /// Returns the errors of `to`.
    fn output(&self, output: &M::Output, to: &mut dyn Write) -> fmt::Result;
}

/// [`Labels`] that use the `Debug` text of everything.
#[derive(Clone, Copy, Debug, Default)]
pub struct DebugLabels;

impl<M: Model<Key: fmt::Debug, Input: fmt::Debug, Output: fmt::Debug>> Labels<M> for DebugLabels {
    fn object(&self, key: &M::Key, to: &mut dyn Write) -> fmt::Result {
        write!(to, "{key:?}")
    }

    fn input(&self, input: &M::Input, to: &mut dyn Write) -> fmt::Result {
        write!(to, "{input:?}")
    }

    fn output(&self, output: &M::Output, to: &mut dyn Write) -> fmt::Result {
        write!(to, "{output:?}")
    }
}
