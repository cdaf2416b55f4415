//! A member stores its vote, its candidacy and the entries that it acknowledges before it sends
//! them (Raft figure 2: "updated on stable storage before responding"; §5.5).

use quorate_raft_core::{AppendOutcome, Message};

use super::{Invariant, Step};
use crate::label::{label, vote};
use crate::record::Fact;

#[derive(Clone, Default)]
pub(crate) struct Promises;

impl Invariant for Promises {
    const NEEDS_OBSERVATIONS: bool = true;

    fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        for seen in step.seen {
            let Fact::Said { node, to, message } = seen else {
                continue;
            };
            let (Some(disk), Some(raft)) = (step.world.disk(*node), step.world.machine(*node))
            else {
                continue;
            };
            let is_durable = match message {
                Message::Vote(request) => disk.has_voted(request.term, *node),
                Message::VoteReply(reply) if reply.granted => disk.has_voted(reply.term, *to),
                // In a later term the entry may have been replaced.
                Message::AppendReply(reply) if reply.term == raft.term() => match reply.outcome {
                    AppendOutcome::Matched { index } => raft
                        .position_at(index)
                        .is_none_or(|position| disk.holds(position)),
                    _ => true,
                },
                _ => true,
            };
            if !is_durable {
                let state = vote(&disk.hard_state);
                let last = disk.last();
                return Err(format!(
                    "{node} sent \"{}\" to {to} before storing it: its disk has {state} and a log \
                     up to {last}",
                    label(message)
                ));
            }
        }
        Ok(())
    }
}
