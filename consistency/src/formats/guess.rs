//! Guesses the format of a file.

use alloc::string::{String, ToString};
use core::fmt;

use super::input::is_comment;
use super::log::{is_logged, stands_alone};

/// The file formats that this crate reads.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Format {
    /// JSON lines, Quorate's own format.
    Json,
    /// The log of a Jepsen test of any version, or its `history.txt`.
    JepsenLog,
    /// Events of Jepsen in EDN or JSON.
    Edn,
    /// Transactions of AWDIT.
    Awdit,
    /// Transactions of Plume and PolySI.
    Plume,
}

impl Format {
    /// Guesses the format of a file from its beginning. Returns `None` if it looks like none of
    /// them.
    ///
    /// A few hundred bytes are enough, and may end in the middle of a line.
    ///
    /// ```
    /// use quorate_consistency::formats::Format;
    ///
    /// assert_eq!(Format::guess(b"{:process 0, :type :invoke}"), Some(Format::Edn));
    /// assert_eq!(Format::guess(b"{\"process\":0,"), Some(Format::Json));
    /// assert_eq!(Format::guess(b"what is this?"), None);
    /// ```
    pub fn guess(beginning: &[u8]) -> Option<Self> {
        let unmarked = beginning.strip_prefix(b"\xEF\xBB\xBF");
        let text = String::from_utf8_lossy(unmarked.unwrap_or(beginning));
        let lines = text.split(['\n', '\r']).map(str::trim);
        let lines = lines.filter(|line| !line.is_empty() && !is_comment(line.as_bytes()));
        let first = lines.clone().next()?;
        let text: String = lines.clone().collect();
        // The error of an event may quote a log.
        let is_map = text.trim_start_matches(['[', '(', ' ']).starts_with('{');
        if !is_map && lines.clone().any(is_logged) {
            return Some(Self::JepsenLog);
        }
        let word = first.split_whitespace().next();
        match first.as_bytes() {
            [b'{' | b'[', ..] if is_json(&text) => {
                // The events of Jepsen have a type, also in JSON.
                let is_event = text.contains("\"type\"") && !text.contains("\"call_ns\"");
                Some(if is_event { Self::Edn } else { Self::Json })
            }
            [b'{' | b'[' | b'(' | b'#', ..] => Some(Self::Edn),
            [b'r' | b'w', b'(', ..] => Some(Self::Plume),
            _ if matches!(word, Some("r" | "w")) => Some(Self::Awdit),
            _ if stands_alone(first) => Some(Self::JepsenLog),
            _ => None,
        }
    }

    /// Describes the format of a file with this beginning to a user. Unlike `Display`, it tells
    /// events in JSON from EDN.
    pub fn describe(self, beginning: &[u8]) -> String {
        let text = String::from_utf8_lossy(beginning);
        let map = text.find('{').and_then(|at| text.get(at..));
        if self == Self::Edn && map.is_some_and(is_json) {
            "events in JSON".into()
        } else {
            self.to_string()
        }
    }
}

/// Whether a text has an object whose first key is a string, alone or in an array.
fn is_json(text: &str) -> bool {
    let text = text.trim_start();
    let text = text.strip_prefix('[').unwrap_or(text).trim_start();
    let object = text.strip_prefix('{');
    object.is_some_and(|object| object.trim_start().starts_with('"'))
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Json => "json",
            Self::JepsenLog => "jepsen-log",
            Self::Edn => "edn",
            Self::Awdit => "awdit",
            Self::Plume => "plume",
        })
    }
}
