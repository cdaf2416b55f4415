//! Reads transactions over registers from files with a read or a write per line.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use std::io::BufRead;

use bytes::Bytes;

use super::ElleFile;
use crate::formats::error::{FormatError, Place, meaningless};
use crate::formats::events::count_record;
use crate::formats::input::{Input, is_comment, whole_number};
use crate::formats::limits::ReadLimits;
use crate::{Action, Operation, Outcome, Seen, Transactions};

/// Reads the transactions of AWDIT. Each line is `r KEY VALUE` or `w KEY VALUE`. Lines of `-`
/// separate transactions, and lines of `=` separate sessions. One session writes the initial
/// values. The files have no times. [`ElleFile::lines`] has the first line of each transaction.
///
/// # Errors
///
/// Fails at the first line in another form.
///
/// ```
/// use quorate_consistency::ReadLimits;
/// use quorate_consistency::formats::read_awdit_file;
///
/// let file = "w 0 0\n====\nr 0 0\n----\nw 0 1\n";
/// let transactions = read_awdit_file(file.as_bytes(), ReadLimits::default())?.transactions;
/// let processes: Vec<u64> = transactions.operations.iter().map(|one| one.process).collect();
/// assert_eq!(processes, [0, 1, 1]);
/// # Ok::<(), quorate_consistency::formats::FormatError>(())
/// ```
pub fn read_awdit_file(reader: impl BufRead, limits: ReadLimits) -> Result<ElleFile, FormatError> {
    let mut input = Input::open(reader, limits.line_bytes)?;
    let mut transactions = Vec::new();
    let mut session = 0;
    let mut current = Open::default();
    let mut lines = 0;
    while let Some((place, line)) = input.line()? {
        let line = line.trim();
        if line.is_empty() || is_comment(line.as_bytes()) {
            continue;
        }
        input.check_text(|| line)?;
        let is_rule = |of: char| line.chars().all(|character| character == of);
        if is_rule('-') || is_rule('=') {
            current.end(session, &mut transactions);
            session += u64::from(is_rule('='));
            continue;
        }
        count_record(&mut lines, place, limits)?;
        let words: Vec<&str> = line.split_ascii_whitespace().collect();
        let [kind, key, value] = words[..] else {
            return Err(no_event(place, line, "`r KEY VALUE` or `w KEY VALUE`"));
        };
        current
            .add(place, kind, key, value)
            .ok_or_else(|| no_event(place, line, "`r KEY VALUE` or `w KEY VALUE`"))?;
    }
    current.end(session, &mut transactions);
    Ok(in_order(transactions))
}

/// Reads the transactions of Plume and PolySI. Each line is `r(KEY,VALUE,SESSION,TRANSACTION)` or
/// `w(...)`. Transaction -1 was aborted. A read of 0 saw the write of 0 to its key. If no
/// transaction committed such a write, it saw the initial state, and is returned as a read of no
/// value. So leave [`Options::initial`](crate::isolation::Options::initial) unset. The files have
/// no times. [`ElleFile::lines`] has the first line of each transaction.
///
/// # Errors
///
/// Fails at the first line in another form, and if a transaction continues after another one of its
/// session has begun.
///
/// ```
/// use quorate_consistency::formats::read_plume_file;
/// use quorate_consistency::{Outcome, ReadLimits, Seen};
///
/// let file = "r(0,0,2,5)\nw(0,7,2,-1)\n";
/// let transactions = read_plume_file(file.as_bytes(), ReadLimits::default())?.transactions;
/// let outcomes: Vec<_> = transactions.operations.iter().map(|one| &one.output).collect();
/// assert_eq!(*outcomes[0], Outcome::Ok(vec![Seen::Value(None)]));
/// assert_eq!(*outcomes[1], Outcome::Failed);
/// # Ok::<(), quorate_consistency::formats::FormatError>(())
/// ```
pub fn read_plume_file(reader: impl BufRead, limits: ReadLimits) -> Result<ElleFile, FormatError> {
    const FORM: &str = "`r(KEY,VALUE,SESSION,TRANSACTION)` or `w(...)`";
    let mut input = Input::open(reader, limits.line_bytes)?;
    let mut transactions = Vec::new();
    // For each session, the number and the content of its open transaction.
    let mut sessions: BTreeMap<u64, (i64, Open)> = BTreeMap::new();
    // The finished transactions.
    let mut over: BTreeMap<(u64, i64), Place> = BTreeMap::new();
    let mut lines = 0;
    while let Some((place, line)) = input.line()? {
        let line = line.trim();
        if line.is_empty() || is_comment(line.as_bytes()) {
            continue;
        }
        input.check_text(|| line)?;
        count_record(&mut lines, place, limits)?;
        let fields = line.strip_suffix(')').and_then(|line| line.split_once('('));
        let Some((kind, fields)) = fields else {
            return Err(no_event(place, line, FORM));
        };
        let fields: Vec<&str> = fields.split(',').map(str::trim).collect();
        let [key, value, session, transaction] = fields[..] else {
            return Err(no_event(place, line, FORM));
        };
        let (Ok(session), Ok(transaction)) = (session.parse::<u64>(), transaction.parse::<i64>())
        else {
            return Err(no_event(place, line, FORM));
        };
        let (current, open) = sessions.entry(session).or_default();
        if *current != transaction || transaction == ABORTED {
            if !open.actions.is_empty() {
                over.insert((session, *current), place);
            }
            open.end(session, &mut transactions);
            *current = transaction;
            if transaction != ABORTED && over.contains_key(&(session, transaction)) {
                return Err(meaningless(
                    place,
                    format!(
                        "transaction {transaction} of session {session} continues after another \
                         has begun; keep its lines together"
                    ),
                ));
            }
        }
        open.add(place, kind, key, value)
            .ok_or_else(|| no_event(place, line, FORM))?;
        open.is_aborted = transaction == ABORTED;
    }
    for (session, (_, mut open)) in sessions {
        open.end(session, &mut transactions);
    }
    let mut file = in_order(transactions);
    find_initial_reads(&mut file.transactions);
    Ok(file)
}

/// Turns each read of a 0 that nobody committed into a read of the initial state.
fn find_initial_reads(transactions: &mut Transactions) {
    let operations = &mut transactions.operations;
    let committed = operations
        .iter()
        .filter(|one| one.output != Outcome::Failed);
    let zeroed: BTreeSet<Bytes> = committed
        .flat_map(|one| &one.input)
        .filter(|action| matches!(action, Action::Write { value, .. } if value == "0"))
        .map(|action| action.key().clone())
        .collect();
    for operation in operations {
        let Outcome::Ok(seen) = &mut operation.output else {
            continue;
        };
        for (action, seen) in operation.input.iter().zip(seen) {
            let is_zero = matches!(seen, Seen::Value(Some(value)) if value == "0");
            if is_zero && !zeroed.contains(action.key()) {
                *seen = Seen::Value(None);
            }
        }
    }
}

/// The number of every aborted transaction.
const ABORTED: i64 = -1;

#[derive(Default)]
struct Open {
    actions: Vec<Action>,
    seen: Vec<Seen>,
    is_aborted: bool,
    /// The line of the first action.
    begin: u64,
}

impl Open {
    /// Returns `None` if the kind is neither `r` nor `w`.
    fn add(&mut self, place: Place, kind: &str, key: &str, value: &str) -> Option<()> {
        let bytes = |text: &str| match whole_number(text) {
            Some(number) => Bytes::copy_from_slice(format!("{number}").as_bytes()),
            None => Bytes::copy_from_slice(text.as_bytes()),
        };
        let key = bytes(key);
        let value = bytes(value);
        let (action, seen) = match kind {
            "r" => (Action::Read { key }, Seen::Value(Some(value))),
            "w" => (Action::Write { key, value }, Seen::Done),
            _ => return None,
        };
        if self.actions.is_empty() {
            self.begin = place.line;
        }
        self.actions.push(action);
        self.seen.push(seen);
        Some(())
    }

    fn end(&mut self, session: u64, transactions: &mut Vec<Begun>) {
        let Self {
            actions,
            seen,
            is_aborted,
            begin,
        } = core::mem::take(self);
        if actions.is_empty() {
            return;
        }
        let operation = Operation {
            process: session,
            input: actions,
            output: if is_aborted {
                Outcome::Failed
            } else {
                Outcome::Ok(seen)
            },
            call: 0,
            ret: u64::MAX,
        };
        transactions.push((begin, operation));
    }
}

/// A transaction, and the line on which it begins.
type Begun = (u64, Operation<Vec<Action>, Vec<Seen>>);

/// Puts the transactions in the order in which they begin in the file.
fn in_order(mut transactions: Vec<Begun>) -> ElleFile {
    transactions.sort_by_key(|(begin, _)| *begin);
    let (lines, operations): (_, Vec<_>) = transactions.into_iter().unzip();
    ElleFile {
        transactions: operations.into(),
        lines,
        ..ElleFile::default()
    }
}

fn no_event(place: Place, line: &str, expected: &'static str) -> FormatError {
    let found: String = line.chars().take(40).collect();
    FormatError::Syntax {
        place,
        found: format!("{found:?}"),
        expected,
    }
}
