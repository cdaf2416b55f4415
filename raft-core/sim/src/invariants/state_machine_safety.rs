//! All nodes apply the same entries in the same order, without gaps (Raft §5.4.3).

use quorate_raft_core::{Entry, Index, Payload};

use super::{Invariant, Step};
use crate::by_node::ByNode;
use crate::label::payload;
use crate::record::Fact;

#[derive(Clone, Default)]
pub(crate) struct StateMachineSafety {
    /// All applied entries, from index 1 on. Each node has applied a prefix.
    sequence: Vec<Entry>,
    applied: ByNode<Index>,
}

impl Invariant for StateMachineSafety {
    const NEEDS_OBSERVATIONS: bool = true;

    fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        for seen in step.seen {
            match seen {
                Fact::Started { node, applied } => {
                    *self.applied.of(*node) = *applied;
                }
                Fact::Applied { node, entry, .. } => {
                    let position = entry.position;
                    let last = core::mem::replace(self.applied.of(*node), position.index);
                    if position.index != last.next() {
                        return Err(format!(
                            "{node} applied entry {position} directly after index {last}"
                        ));
                    }
                    match self.sequence.get(last.0 as usize) {
                        None => self.sequence.push(entry.clone()),
                        Some(first) if first == entry => {}
                        Some(first) => {
                            return Err(format!(
                                "{node} applied {} at {position}, but another node applied {} at \
                                 {}",
                                payload(&entry.payload),
                                payload(&first.payload),
                                first.position
                            ));
                        }
                    }
                }
                Fact::Restored {
                    node,
                    through,
                    state,
                } => {
                    let last = core::mem::replace(self.applied.of(*node), through.index);
                    if through.index < last {
                        return Err(format!(
                            "{node} installed a snapshot at {through}, but had applied index \
                             {last}"
                        ));
                    }
                    let entries = self.sequence.iter().take(through.index.0 as usize);
                    let mut commands = entries.filter_map(|entry| match &entry.payload {
                        Payload::Command(command) => Some(command),
                        _ => None,
                    });
                    // The state is the list of all commands, each after its length.
                    let rest = commands.try_fold(state.as_ref(), |rest, command| {
                        let len = (command.len() as u32).to_le_bytes();
                        rest.strip_prefix(&len)?.strip_prefix(command.as_ref())
                    });
                    let same = rest.is_some_and(<[u8]>::is_empty);
                    let at = (through.index.0 as usize).checked_sub(1);
                    let named = at.and_then(|at| self.sequence.get(at));
                    if !same || named.is_none_or(|entry| entry.position != *through) {
                        return Err(format!(
                            "{node} installed a snapshot at {through} that differs from the \
                             entries applied so far"
                        ));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}
