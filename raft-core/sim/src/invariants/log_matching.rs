//! If two logs have an entry with the same index and term, they are equal up to this entry (Raft
//! §5.3).
//!
//! It is enough to check that an entry always has the same content and the same predecessor. The
//! rest follows by induction.

use quorate_raft_core::{Payload, Position};

use super::{Invariant, Step};
use crate::label;
use crate::record::Fact;

/// An entry as it was first written.
#[derive(Clone, Debug)]
struct Written {
    previous: Position,
    position: Position,
    /// `None` if only witnesses have written it, because they do not store commands.
    payload: Option<Payload>,
}

#[derive(Clone, Default)]
pub(crate) struct LogMatching {
    /// By index. Usually there is one entry for each.
    entries: Vec<Vec<Written>>,
}

impl Invariant for LogMatching {
    const NEEDS_OBSERVATIONS: bool = true;

    fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        for seen in step.seen {
            let Fact::Wrote {
                node,
                previous,
                entry,
            } = seen
            else {
                continue;
            };
            let previous = *previous;
            let position = entry.position;
            if previous.index.next() != position.index || previous.term > position.term {
                return Err(format!(
                    "{node} wrote entry {position} directly after {previous}"
                ));
            }
            let at = position.index.0 as usize;
            if at >= self.entries.len() {
                self.entries.resize_with(at + 1, Vec::new);
            }
            let is_unknown =
                entry.payload == Payload::Empty && step.world.process().is_witness(*node);
            let payload = (!is_unknown).then_some(&entry.payload);
            let known = &mut self.entries[at];
            let Some(first) = known.iter_mut().find(|known| known.position == position) else {
                known.push(Written {
                    previous,
                    position,
                    payload: payload.cloned(),
                });
                continue;
            };
            if first.payload.is_none() {
                first.payload = payload.cloned();
            }
            if first.previous != previous || payload.is_some() && first.payload.as_ref() != payload
            {
                return Err(format!(
                    "{node} wrote entry {position} as {} after {previous}, but it was first \
                     written as {} after {}",
                    label::payload(&entry.payload),
                    first
                        .payload
                        .as_ref()
                        .map_or_else(String::new, label::payload),
                    first.previous
                ));
            }
            if let (Some(Payload::Membership(first)), Payload::Membership(written)) =
                (&first.payload, &entry.payload)
                && !first.is_identical(written)
            {
                return Err(format!(
                    "{node} wrote entry {position} with other contacts or removed members than it \
                     first had"
                ));
            }
        }
        Ok(())
    }
}
