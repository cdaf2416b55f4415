//! Reads the logs of Jepsen's tests.

use std::io::BufRead;

use super::clients::Clients;
use super::edn::{Edn, Parser};
use super::error::{FormatError, Place, meaningless};
use super::event::{Event, EventKind, Notation, function_of, kind_of};
use super::input::{Input, is_comment};
use super::limits::ReadLimits;

/// The names of the logger that writes events, before Jepsen 0.3.12 and since. The text before it
/// depends on the version.
const LOGGERS: [&str; 2] = ["jepsen.util", "jepsen.print"];
/// The text between the name of the logger and the event, in logs of 2014, of 2017, and of 2020 and
/// later.
const AFTER_LOGGER: [&str; 3] = [" - ", ": ", " "];
const KINDS: [&str; 4] = [":invoke", ":ok", ":fail", ":info"];

#[derive(Clone, Copy)]
pub(super) enum Layout {
    /// No event was read yet.
    Unknown,
    /// Events follow the name of the logger. Other lines are skipped.
    Logged,
    /// Each line is an event, as in `history.txt`.
    Alone {
        /// The last event had an error text, which may continue on the next line.
        may_go_on: bool,
    },
}

/// Returns where the event of a line begins, if there is one.
fn event_in(line: &str, layout: Layout) -> Option<(usize, Layout)> {
    let named = LOGGERS.iter().flat_map(|logger| line.match_indices(logger));
    let starts = named.filter_map(|(at, logger)| {
        let after = line.get(at + logger.len()..)?;
        let told = AFTER_LOGGER.iter().find_map(|by| after.strip_prefix(by))?;
        // The logger writes other lines too. An event that was cut off still counts as one.
        let (process, rest) = words(told);
        let is_event = is_process(process) && (rest.is_empty() || rest.starts_with(':'));
        let is_event = is_event || stands_alone(told);
        is_event.then(|| line.len() - told.len())
    });
    match layout {
        Layout::Unknown | Layout::Logged => {
            let mut starts = starts;
            if let Some(at) = starts.next() {
                return Some((at, Layout::Logged));
            }
        }
        Layout::Alone { .. } => {}
    }
    let is_alone = !matches!(layout, Layout::Logged) && stands_alone(line);
    is_alone.then_some((0, Layout::Alone { may_go_on: false }))
}

/// Returns whether a line is an event and nothing else, as in `history.txt`.
pub(super) fn stands_alone(line: &str) -> bool {
    let (process, rest) = words(line);
    let is_name = process.starts_with(|first: char| first.is_alphabetic() || first == '"');
    (is_process(process) || is_name) && KINDS.contains(&words(rest).0)
}

/// Returns whether Jepsen's logger wrote the line.
pub(super) fn is_logged(line: &str) -> bool {
    event_in(line, Layout::Logged).is_some() || (line.contains("INFO") && line.contains(" jepsen."))
}

/// Splits off the first word.
fn words(text: &str) -> (&str, &str) {
    let text = text.trim_start();
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim_start())
}

fn is_process(word: &str) -> bool {
    let is_number = !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_digit());
    is_number || word.strip_prefix(':').is_some_and(|name| !name.is_empty())
}

/// Returns the next event of a log; `None` at its end.
pub(super) fn next_in_log<R: BufRead>(
    input: &mut Input<R>,
    layout: &mut Layout,
    limits: ReadLimits,
    clients: &mut Clients,
) -> Result<Option<Event>, FormatError> {
    while let Some((place, line)) = input.line()? {
        if is_comment(line.as_bytes()) {
            continue;
        }
        let Some((at, found)) = event_in(&line, *layout) else {
            match layout {
                Layout::Alone { may_go_on: false } if !line.trim().is_empty() => {
                    return Err(meaningless(place, FORM));
                }
                _ => continue,
            }
        };
        *layout = found;
        let place = Place {
            column: place.column + at as u64,
            ..place
        };
        let event = read(line.get(at..).unwrap_or_default(), place, limits, clients)?;
        if let Layout::Alone { may_go_on } = layout {
            *may_go_on = event.as_ref().is_none_or(|event| event.error.is_some());
        }
        if let Some(event) = event {
            let process = || words(&line[at..]).0;
            input.check_text(|| (process(), &event.function, &event.value))?;
            return Ok(Some(event));
        }
    }
    Ok(None)
}

const FORM: &str = "expected an event with a process, a type, a function and a value, such as `0 \
                    :invoke :read nil`";

/// Reads an event; `None` if it is one of the nemesis.
fn read(
    told: &str,
    place: Place,
    limits: ReadLimits,
    clients: &mut Clients,
) -> Result<Option<Event>, FormatError> {
    let inner = Input::new(told.as_bytes(), limits.line_bytes);
    let mut parser = Parser::new(inner, limits.depth);
    let mut next = || {
        let value = parser.value().map_err(|error| at_line(error, place))?;
        let rest = parser.input.place().column as usize - 1;
        let rest = told.get(rest..).unwrap_or_default().trim();
        Ok((value.ok_or_else(|| meaningless(place, FORM))?, rest))
    };
    let is_note = !matches!(words(words(told).1).0, ":invoke" | ":ok" | ":fail");
    // Logs write a name without quotes.
    let process = match next()?.0 {
        Edn::Symbol(name) => Edn::Text(name),
        process => process,
    };
    let Some(process) = clients.number(&process, is_note, place)? else {
        // The rest of the line need not be valid EDN.
        let (function, value) = words(words(words(told).1).1);
        clients.note(format_args!("{function} {value}"), None);
        return Ok(None);
    };
    let kind = kind_of(&next()?.0, place)?;
    let (function, rest) = next()?;
    let function = function_of(&function, place)?;
    let (value, error) = match (next(), kind) {
        (Ok(read), _) => read,
        // A failure or an unknown outcome may have text that is not valid EDN.
        (Err(_), EventKind::Info | EventKind::Fail) if !rest.is_empty() => (Edn::Nil, rest),
        (Err(error), _) => return Err(error),
    };
    Ok(Some(Event {
        place,
        notation: Notation::Log,
        process: Some(process),
        kind,
        function,
        key: None,
        value,
        error: (!error.is_empty()).then(|| error.into()),
    }))
}

/// Converts the position of an error from the event to the file.
fn at_line(error: FormatError, line: Place) -> FormatError {
    let of_file = |place: Place| Place {
        line: line.line,
        column: line.column + place.column - 1,
    };
    match error {
        FormatError::Syntax {
            place,
            found,
            expected,
        } => FormatError::Syntax {
            place: of_file(place),
            found,
            expected,
        },
        FormatError::TooDeep { place, limit } => FormatError::TooDeep {
            place: of_file(place),
            limit,
        },
        other => other,
    }
}
