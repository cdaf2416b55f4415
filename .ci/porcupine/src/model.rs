//! One key of the service, as a single thread would see it.

use porcupine_rs::Model;
use serde::Deserialize;
use serde_json::Value;

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Call {
    Get {
        key: String,
    },
    Put {
        key: String,
        value: String,
    },
    Delete {
        key: String,
    },
    Cas {
        key: String,
        expected: Expected,
        value: String,
    },
    Increment {
        key: String,
        by: i64,
    },
}

impl Call {
    pub fn key(&self) -> &str {
        match self {
            Self::Get { key }
            | Self::Put { key, .. }
            | Self::Delete { key }
            | Self::Cas { key, .. }
            | Self::Increment { key, .. } => key,
        }
    }
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Expected {
    Absent,
    Revision(u64),
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    Ok(Answer),
    Unknown,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Answer {
    value: Value,
    /// Zero if a read or a failed compare-and-swap has found no value.
    revision: u64,
    swapped: bool,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Key {
    value: Option<String>,
    /// Zero without a value. `None` after a write without an answer, until a client sees it.
    revision: Option<u64>,
}

impl Key {
    fn may_have(&self, revision: u64) -> bool {
        self.revision.map_or(revision > 0, |own| own == revision)
    }

    fn seen_at(&self, revision: u64) -> Option<Self> {
        self.may_have(revision).then(|| Self {
            value: self.value.clone(),
            revision: Some(revision),
        })
    }

    /// The next state, or `None` if the call cannot have this answer here.
    fn after(&self, call: &Call, answer: Option<&Answer>) -> Option<Self> {
        let write = |value: &str| Self {
            value: Some(value.to_owned()),
            revision: answer.map(|it| it.revision),
        };
        match call {
            Call::Get { .. } => {
                let answer = answer.filter(|it| it.value.as_str() == self.value.as_deref())?;
                self.seen_at(answer.revision)
            }
            Call::Put { value, .. } => Some(write(value)),
            Call::Delete { .. } => Some(Self::init()),
            Call::Cas {
                expected, value, ..
            } => {
                let expected = match *expected {
                    Expected::Absent => 0,
                    Expected::Revision(revision) => revision,
                };
                match answer {
                    Some(failed) if !failed.swapped => self
                        .seen_at(failed.revision)
                        .filter(|_| failed.revision != expected),
                    _ if self.may_have(expected) => Some(write(value)),
                    Some(_) => None,
                    None => Some(self.clone()),
                }
            }
            Call::Increment { by, .. } => {
                let sum = self.value.as_deref().unwrap_or("0").parse::<i64>().ok()? + by;
                answer
                    .is_none_or(|it| it.value == sum)
                    .then(|| write(&sum.to_string()))
            }
        }
    }
}

impl Model for Key {
    type State = Self;
    type Op = (Call, Outcome);
    type Metadata = ();

    fn init() -> Self {
        Self {
            value: None,
            revision: Some(0),
        }
    }

    fn step(state: &Self, (call, outcome): &Self::Op) -> (bool, Self) {
        let answer = match outcome {
            Outcome::Ok(answer) => Some(answer),
            Outcome::Unknown => None,
        };
        match state.after(call, answer) {
            Some(next) => (true, next),
            None => (false, state.clone()),
        }
    }
}
