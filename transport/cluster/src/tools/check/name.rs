//! Names the objects of a history.

use std::fmt;

/// The name of an object. `Display` writes it for a sentence.
pub(crate) enum Name {
    /// The only object of a history, such as "the set".
    Only(&'static str),
    Key(String),
}

impl Name {
    pub(crate) fn of_key(key: &[u8]) -> Self {
        Self::Key(String::from_utf8_lossy(key).into_owned())
    }

    /// The name in the JSON report, where a key has no decoration.
    pub(super) fn bare(&self) -> &str {
        match self {
            Self::Only(name) => name,
            Self::Key(key) => key,
        }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Only(name) => f.write_str(name),
            Self::Key(key) => write!(f, "key {key:?}"),
        }
    }
}
