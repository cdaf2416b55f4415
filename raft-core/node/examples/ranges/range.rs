//! The state machine of one range: its keys and values.

use std::collections::BTreeMap;

use quorate_raft_node::{Bytes, Index, RestoreError, StateMachine};

#[derive(Default)]
pub(crate) struct Range(BTreeMap<String, String>);

impl Range {
    /// The command that writes a value.
    pub(crate) fn put(key: &str, value: &str) -> Bytes {
        let command = serde_json::to_vec(&(key, value));
        command.expect("strings are JSON").into()
    }

    pub(crate) fn get(&self, key: &str) -> Option<String> {
        self.0.get(key).cloned()
    }
}

impl StateMachine for Range {
    type Response = ();

    fn apply(&mut self, _: Index, command: &Bytes) {
        // All members ignore a bad command in the same way.
        if let Ok((key, value)) = serde_json::from_slice(command) {
            self.0.insert(key, value);
        }
    }

    fn snapshot(&self) -> Bytes {
        let snapshot = serde_json::to_vec(&self.0);
        snapshot.expect("strings are JSON").into()
    }

    fn restore(&mut self, snapshot: &Bytes) -> Result<(), RestoreError> {
        let values = serde_json::from_slice(snapshot);
        self.0 = values.map_err(|error| RestoreError::new(error.to_string()))?;
        Ok(())
    }
}
