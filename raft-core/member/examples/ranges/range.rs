//! One range of keys, and the ranges that were split from it.

use std::collections::BTreeMap;

use quorate_raft::{App, GroupId, NodeId, StoreError};
use serde::{Deserialize, Serialize};

#[derive(Default, Deserialize, Serialize)]
pub(crate) struct Range {
    pub(crate) values: BTreeMap<String, String>,
    /// By their first keys.
    pub(crate) children: BTreeMap<String, Child>,
}

#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Child {
    pub(crate) id: GroupId,
    pub(crate) hosts: Vec<NodeId>,
    /// Until then, its values are frozen in the parent.
    pub(crate) is_created: bool,
}

#[derive(Deserialize, Serialize)]
pub(crate) enum Command {
    Get(String),
    Put(String, String),
    /// Freezes the keys from this one on.
    Freeze(String, Child),
    /// Drops the frozen values of this child. The response is `Moved`, unless it was cancelled.
    Drop(GroupId),
    /// Thaws the keys of this child. The response is `Moved` if its values were dropped first.
    Cancel(GroupId),
}

#[derive(Deserialize, Serialize)]
pub(crate) enum Response {
    Done(Option<String>),
    Wait,
    Moved(GroupId),
}

impl Range {
    /// The answer for a key that belongs to a child.
    fn elsewhere(&self, key: &String) -> Option<Response> {
        let (_, child) = self.children.range::<String, _>(..=key).next_back()?;
        Some(if child.is_created {
            Response::Moved(child.id)
        } else {
            Response::Wait
        })
    }

    fn get(&self, key: &String) -> Response {
        let here = || Response::Done(self.values.get(key).cloned());
        self.elsewhere(key).unwrap_or_else(here)
    }
}

impl App for Range {
    type Command = Command;
    type Response = Response;

    fn apply(&mut self, command: Command) -> Result<Response, StoreError> {
        match command {
            Command::Get(key) => return Ok(self.get(&key)),
            Command::Put(key, value) => match self.elsewhere(&key) {
                Some(response) => return Ok(response),
                None => drop(self.values.insert(key, value)),
            },
            // One split at a time, so the frozen values are the last ones.
            Command::Freeze(..) if self.children.values().any(|child| !child.is_created) => {
                return Ok(Response::Wait);
            }
            Command::Freeze(from, child) => match self.elsewhere(&from) {
                Some(response) => return Ok(response),
                None => drop(self.children.insert(from, child)),
            },
            Command::Drop(id) => {
                if let Some((from, child)) = self.children.iter_mut().find(|it| it.1.id == id) {
                    child.is_created = true;
                    self.values.split_off(from);
                    return Ok(Response::Moved(id));
                }
            }
            Command::Cancel(id) => {
                self.children
                    .retain(|_, child| child.id != id || child.is_created);
                if self.children.values().any(|child| child.id == id) {
                    return Ok(Response::Moved(id));
                }
            }
        }
        Ok(Response::Done(None))
    }

    fn query(&self, command: &Command) -> Result<Option<Response>, StoreError> {
        Ok(match command {
            Command::Get(key) => Some(self.get(key)),
            _ => None,
        })
    }
}
