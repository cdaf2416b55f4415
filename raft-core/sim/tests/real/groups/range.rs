//! A range of keys that can be split. The value of a key is the list of its commands.

use std::collections::BTreeMap;

use quorate_raft::{App, GroupId, StoreError};
use serde::{Deserialize, Serialize};

#[derive(Default, Deserialize, Serialize)]
pub(super) struct Range {
    values: BTreeMap<u64, Vec<u64>>,
    /// The newest child that each key was frozen for.
    frozen: BTreeMap<u64, GroupId>,
    moved: BTreeMap<u64, GroupId>,
}

#[derive(Deserialize, Serialize)]
pub(super) enum Command {
    Append {
        key: u64,
        command: u64,
    },
    /// Cancels the split for an older child.
    Freeze {
        key: u64,
        child: GroupId,
    },
    Drop {
        key: u64,
        child: GroupId,
    },
}

#[derive(Debug, Deserialize, Serialize)]
pub(super) enum Response {
    Value(Vec<u64>),
    Wait,
    Moved(GroupId),
}

impl Range {
    pub(super) fn of(key: u64, value: Vec<u64>) -> Self {
        Self {
            values: [(key, value)].into(),
            ..Self::default()
        }
    }
}

impl App for Range {
    type Command = Command;
    type Response = Response;

    fn apply(&mut self, command: Command) -> Result<Response, StoreError> {
        let (Command::Append { key, .. } | Command::Freeze { key, .. } | Command::Drop { key, .. }) =
            command;
        if let Some(child) = self.moved.get(&key) {
            return Ok(Response::Moved(*child));
        }
        let value = self.values.entry(key).or_default();
        let frozen = self.frozen.get(&key).copied();
        Ok(match command {
            Command::Append { command, .. } if frozen.is_none() => {
                value.push(command);
                Response::Value(value.clone())
            }
            Command::Freeze { child, .. } if frozen <= Some(child) => {
                self.frozen.insert(key, child);
                Response::Value(value.clone())
            }
            Command::Drop { child, .. } if frozen == Some(child) => {
                self.values.remove(&key);
                self.moved.insert(key, child);
                Response::Moved(child)
            }
            _ => Response::Wait,
        })
    }
}
