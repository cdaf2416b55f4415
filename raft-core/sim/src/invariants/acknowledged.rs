//! If a client knows that its command is committed, a quorum has stored this command at this
//! position (Raft §5.3; §5.5 for crashes).

use quorate_raft_core::Payload;

use super::deciders::{Decided, holders};
use super::{Invariant, Step};
use crate::label;
use crate::record::Seen;

#[derive(Clone, Default)]
pub(crate) struct Acknowledged {
    decided: Decided,
}

impl Invariant for Acknowledged {
    fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        let said = || "was acknowledged".to_owned();
        for seen in step.seen {
            let Seen::Acknowledged { position, command } = seen else {
                continue;
            };
            for (id, entry) in holders(step.world, *position) {
                let payload = entry.map(|entry| &entry.payload);
                let is_same = |payload: &&Payload| matches!(payload, Payload::Command(held) if held == command);
                let has_commands = !step.world.process().is_witness(id);
                if has_commands && payload.is_some() && payload.filter(is_same).is_none() {
                    return Err(format!(
                        "a client was told that {} is committed at {position}, but {id} has {} there",
                        label::quoted(command),
                        payload.map_or_else(String::new, label::payload)
                    ));
                }
            }
            self.decided.check(step, *position, said)?;
        }
        self.decided.check_restarts(step, said)
    }
}
