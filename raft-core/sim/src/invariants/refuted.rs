//! If a client is told that its command will never be applied, it is never applied. So the client
//! can safely propose it again (thesis §6.3).

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_raft_core::{Index, Payload};

use super::{Invariant, Step};
use crate::label::quoted;
use crate::record::Fact;

#[derive(Clone, Default)]
pub(crate) struct Refuted {
    /// The highest applied index. Other nodes apply the same entries later.
    through: Index,
    applied: BTreeSet<Bytes>,
    refuted: BTreeSet<Bytes>,
}

impl Invariant for Refuted {
    const NEEDS_OBSERVATIONS: bool = true;

    fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        for seen in step.seen {
            let command = match seen {
                Fact::Applied { entry, .. } if entry.position.index <= self.through => continue,
                Fact::Applied { entry, .. } => match &entry.payload {
                    Payload::Command(command) => {
                        self.through = entry.position.index;
                        self.applied.insert(command.clone());
                        command
                    }
                    _ => continue,
                },
                Fact::Refuted { command } => {
                    self.refuted.insert(command.clone());
                    command
                }
                _ => continue,
            };
            if self.applied.contains(command) && self.refuted.contains(command) {
                return Err(format!(
                    "a client was told that {} will never be applied, but it was applied",
                    quoted(command)
                ));
            }
        }
        Ok(())
    }
}
