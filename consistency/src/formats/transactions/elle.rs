//! Reads the transactions of Elle.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use std::io::BufRead;

use super::events::Transacted;
use crate::formats::error::{FormatError, meaningless};
use crate::formats::event::{EventKind, Notation};
use crate::formats::events::count_record;
use crate::formats::timeline::Timeline;
use crate::formats::{Ignored, ReadLimits};
use crate::isolation::Packed;
use crate::{Operation, Outcome, Transactions};

/// Reads the transactions of a Jepsen test in EDN, over lists (`:append` and `:r`) or registers
/// (`:w` and `:r`), like Elle. Values are the text of their EDN.
///
/// An answer without an invocation may have been requested at any earlier time, because Elle
/// accepts histories with `:ok` events only. Such a history has no times. A transaction without a
/// `:process` gets a process of its own.
///
/// # Errors
///
/// Fails at the first event that is invalid, with its position.
///
/// ```
/// use quorate_consistency::formats::read_elle;
/// use quorate_consistency::{Outcome, ReadLimits, Seen};
///
/// let file = "{:process 0, :type :invoke, :f :txn, :value [[:append 1 2] [:r 1 nil]]}
///             {:process 0, :type :ok, :f :txn, :value [[:append 1 2] [:r 1 [2]]]}";
/// let transactions = read_elle(file.as_bytes(), ReadLimits::default())?;
/// let Outcome::Ok(seen) = &transactions.operations[0].output else { panic!() };
/// assert_eq!(*seen, [Seen::Done, Seen::List(vec!["2".into()])]);
/// # Ok::<(), quorate_consistency::formats::FormatError>(())
/// ```
pub fn read_elle(reader: impl BufRead, limits: ReadLimits) -> Result<Transactions, FormatError> {
    read_elle_file(reader, Notation::Edn, limits).map(|file| file.transactions)
}

/// What a file of Elle contains.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct ElleFile {
    /// The transactions.
    pub transactions: Transactions,
    /// Whether the keys hold sets, whose order says nothing: the file has `:add`, or reads such as
    /// `#{1 2}`.
    pub sets: bool,
    /// What the file says beyond the transactions.
    pub ignored: Ignored,
    /// The line of each transaction, from 1. Of two events, that is the line of the answer.
    pub lines: Vec<u64>,
}

/// Like [`read_elle`], and returns what else the file says. Reads the logs of Jepsen's tests, too.
///
/// # Errors
///
/// Fails like [`read_elle`].
pub fn read_elle_file(
    reader: impl BufRead,
    notation: Notation,
    limits: ReadLimits,
) -> Result<ElleFile, FormatError> {
    read_elle_packing(reader, notation, limits, None)
}

/// Like [`read_elle_file`], and moves the actions of each transaction into `packed` as soon as it
/// has ended.
#[doc(hidden)]
pub fn read_elle_packing(
    reader: impl BufRead,
    notation: Notation,
    limits: ReadLimits,
    mut packed: Option<&mut Packed>,
) -> Result<ElleFile, FormatError> {
    let mut events = Transacted::open(reader, notation, limits)?;
    let mut timeline = Timeline::default();
    let mut file = ElleFile::default();
    let transactions = &mut file.transactions;
    let mut open: BTreeMap<u64, usize> = BTreeMap::new();
    // The open transactions without a `:process`.
    let mut nameless: Vec<usize> = Vec::new();
    // They are numbered down from `u64::MAX`.
    let mut next_name = u64::MAX;
    // The transactions without a request.
    let mut unasked: Vec<usize> = Vec::new();
    let mut count = 0;
    while let Some(event) = events.next()? {
        let wrong = |reason: String| meaningless(event.place, reason);
        let time = count as u64;
        count_record(&mut count, event.place, limits)?;
        let told = &mut events.told;
        // A transaction that failed or has no answer may have any value, such as an error.
        let may_be_other = matches!(event.kind, EventKind::Fail | EventKind::Info);
        let says_nothing = may_be_other && told.problem.is_some();
        if let Some(problem) = told.problem.take() {
            let is_asked = event.process.is_some_and(|one| open.contains_key(&one));
            match &event.function {
                Some(function) if !(told.has_actions() || may_be_other && is_asked) => {
                    return Err(wrong(format!(
                        "found the function :{function}, expected :txn"
                    )));
                }
                _ if may_be_other => {}
                _ => return Err(wrong(problem)),
            }
        }
        if told.has_sets && told.has_lists() {
            return Err(wrong(String::from(
                "the file has both lists and sets, and the order of its lists would be lost; \
                 record them in separate tests",
            )));
        }
        timeline.add(
            event.place,
            event.process,
            event.kind,
            &event.when,
            &events.clients,
        )?;
        let new_name = |next: &mut u64| {
            *next -= 1;
            *next
        };
        if event.kind == EventKind::Invoke {
            let process = match event.process {
                Some(process) => {
                    if open.insert(process, transactions.len()).is_some() {
                        return Err(wrong(format!(
                            "process {} starts a transaction before its last one has ended; give \
                             each client its own :process",
                            events.clients.name(process)
                        )));
                    }
                    process
                }
                None => {
                    nameless.push(transactions.len());
                    new_name(&mut next_name)
                }
            };
            transactions.push(Operation::unknown(process, told.actions(), time));
            file.lines.push(event.place.line);
            continue;
        }
        let answers = |at: &usize| told.answers(&transactions.operations[*at].input);
        let asked = match event.process {
            Some(process) => open.remove(&process),
            None => {
                let found = nameless.iter().rposition(answers);
                found.map(|place| nameless.remove(place))
            }
        };
        if asked.is_some_and(|at| !says_nothing && !answers(&at)) {
            return Err(wrong(String::from(
                "the answer is for another transaction than the request of this process",
            )));
        }
        if asked.is_none()
            && !says_nothing
            && let Some((other, _)) = open.iter().find(|(_, at)| answers(at))
        {
            return Err(wrong(format!(
                "this answer has no request, but fits that of process {}; give both events the \
                 same :process",
                events.clients.name(*other)
            )));
        }
        let at = asked.unwrap_or_else(|| {
            let process = event.process.unwrap_or_else(|| new_name(&mut next_name));
            unasked.push(transactions.len());
            transactions.push(Operation::unknown(process, told.actions(), 0));
            file.lines.push(0);
            transactions.len() - 1
        });
        file.lines[at] = event.place.line;
        let operation = &mut transactions.operations[at];
        operation.output = match event.kind {
            EventKind::Ok => Outcome::Ok(told.seen()),
            EventKind::Fail => Outcome::Failed,
            EventKind::Info | EventKind::Invoke => Outcome::Unknown,
        };
        if !matches!(operation.output, Outcome::Unknown) {
            operation.ret = time;
        }
        if let Some(packed) = &mut packed {
            packed.pack(at, operation);
        }
    }
    let operations = &mut transactions.operations;
    timeline.apply(operations, &[], &mut file.ignored)?;
    let has_requests = unasked.len() < operations.len();
    for at in &unasked {
        operations[*at].call = 0;
        if !has_requests {
            operations[*at].ret = u64::MAX;
        }
    }
    file.ignored.order &= has_requests;
    if has_requests {
        file.ignored.unasked = unasked.len();
    }
    events.clients.apply(operations, &mut file.ignored);
    file.sets = events.told.has_sets;
    Ok(file)
}
