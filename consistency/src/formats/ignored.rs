//! What a reader ignored.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use super::edn::Edn;
use super::error::Place;
use super::event::Event;
use crate::Fault;

/// What a file says beyond the history that was read from it. `Display` lists it.
///
/// ```
/// use quorate_consistency::formats::{Ignored, Marks, Notation, Origins, read_events_with_marks};
/// use quorate_consistency::{ReadLimits, Register};
///
/// let log = "0 :invoke :write 3\n:nemesis :info :cut nil\n0 :ok :write 3\n";
/// let mut ignored = Ignored::default();
/// let limits = ReadLimits::default();
/// read_events_with_marks(
///     &Register::new(), log.as_bytes(), Notation::Log, limits,
///     &mut ignored, &mut Origins::default(), &mut Marks::default(),
/// )?;
/// assert_eq!(ignored.to_string(), "1 event of a process that is no client");
/// # Ok::<(), quorate_consistency::formats::FormatError>(())
/// ```
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Ignored {
    /// The number of events of the nemesis, and of other processes that are no clients.
    pub others: usize,
    /// The first 100,000 of these events, for a [picture](crate::Picture::faults). The time of each
    /// is that of the next event of a client.
    pub faults: Vec<Fault>,
    /// The number of versions that the store returned beside its values.
    pub versions: usize,
    /// The number of answers to writes that say something else than the request.
    pub answers: usize,
    /// The first of these answers, and its position.
    pub answer: Option<(Place, String)>,
    /// The name of each client that has one, and the number that stands for it in the history.
    pub names: Vec<(String, u64)>,
    /// Whether the times of the events contradict the order of the file, and have replaced it.
    pub order: bool,
    /// The first event whose time contradicts the order of the file, if the `:index` of the events
    /// has confirmed that order.
    pub time: Option<Place>,
    /// The number of answers without a request, in a file that has requests. No transaction
    /// precedes them in real time.
    pub unasked: usize,
    /// The number of drains with several values, whose order is not checked.
    pub drains: usize,
    /// The number of drains without an answer that may have taken values, which hides a loss.
    pub open_drains: usize,
}

impl Ignored {
    /// Whether the history contains all that the file says.
    pub const fn is_empty(&self) -> bool {
        self.others + self.versions + self.answers + self.unasked + self.drains + self.open_drains
            == 0
            && self.names.is_empty()
            && !self.order
            && self.time.is_none()
    }

    /// Notes the answer to a write, which has no value of its own, unless it only confirms the
    /// request.
    pub(super) fn compare(&mut self, request: &Edn, answer: &Event) {
        if confirms(request, &answer.value) {
            return;
        }
        self.answers += 1;
        if self.answer.is_none() {
            self.answer = Some((answer.place, format!("{}", answer.value)));
        }
    }
}

/// Whether an answer is the request, `nil` or `true`, or consists of such parts.
fn confirms(request: &Edn, answer: &Edn) -> bool {
    if answer.is_nil() || *answer == Edn::Bool(true) || request == answer {
        return true;
    }
    match (request.elements(), answer.elements()) {
        (Some(request), Some(answer)) if request.len() == answer.len() => {
            let mut parts = request.iter().zip(answer);
            parts.all(|(request, answer)| confirms(request, answer))
        }
        _ => false,
    }
}

/// Whether an answer says `false` where the request does not.
pub(super) fn denies(request: &Edn, answer: &Edn) -> bool {
    match (request.elements(), answer.elements()) {
        (Some(request), Some(answer)) => {
            let mut parts = request.iter().zip(answer);
            parts.any(|(request, answer)| denies(request, answer))
        }
        _ => *answer == Edn::Bool(false) && request != answer,
    }
}

/// The maximum number of names that `Display` lists.
const NAMES_SHOWN: usize = 10;

impl fmt::Display for Ignored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counted = |count: usize, one: &str, many: &str| {
            (count > 0).then(|| format!("{count} {}", if count == 1 { one } else { many }))
        };
        let others = counted(
            self.others,
            "event of a process that is no client",
            "events of processes that are no clients",
        );
        let answers = counted(
            self.answers,
            "answer that differs from its request",
            "answers that differ from their requests",
        );
        let answers = answers.map(|answers| match &self.answer {
            Some((place, answer)) => format!("{answers} ({answer} in line {})", place.line),
            None => answers,
        });
        let unasked = counted(
            self.unasked,
            "answer without a request",
            "answers without a request",
        );
        let names = self.names.iter().take(NAMES_SHOWN);
        let names = names.map(|(name, number)| format!("{name} is process {number}"));
        let names = names.collect::<Vec<_>>().join(", ");
        let order =
            "the order of the lines (the times of the events differ from it, and were used)";
        let parts = [
            others,
            counted(self.versions, "version", "versions"),
            answers,
            counted(self.drains, "drain", "drains").map(|all| format!("the order within {all}")),
            counted(self.open_drains, "drain", "drains")
                .map(|all| format!("missing values, which {all} without an answer may have taken")),
            unasked.map(|unasked| format!("what precedes {unasked} in real time")),
            (!names.is_empty()).then(|| format!("the names of clients ({names})")),
            self.order.then(|| order.into()),
            self.time.map(|place| {
                let line = place.line;
                format!(
                    "the times of the events (the :time in line {line} contradicts the :index, \
                     which was used)"
                )
            }),
        ];
        f.write_str(&parts.into_iter().flatten().collect::<Vec<_>>().join(", "))
    }
}
