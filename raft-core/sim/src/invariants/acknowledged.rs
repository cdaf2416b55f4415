//! If a client knows that its command is committed, a quorum has stored this command at this
//! position (Raft §5.3; §5.5 for crashes).

use quorate_raft_core::{Entry, Payload};

use super::deciders::{Decided, holders};
use super::{Invariant, Step};
use crate::label;
use crate::record::Fact;

#[derive(Clone, Default)]
pub(crate) struct Acknowledged {
    decided: Decided,
}

impl Invariant for Acknowledged {
    fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        let said = || "was acknowledged".to_owned();
        for seen in step.seen {
            let Fact::Acknowledged { position, command } = seen else {
                continue;
            };
            for (id, entry) in holders(step.world, *position) {
                if let Some(Entry { payload, .. }) = entry
                    && !step.world.process().is_witness(id)
                    && !matches!(payload, Payload::Command(held) if held == command)
                {
                    return Err(format!(
                        "a client was told that {} is committed at {position}, but {id} has {} \
                         there",
                        label::quoted(command),
                        label::payload(payload)
                    ));
                }
            }
            self.decided.check(step, *position, said)?;
        }
        self.decided.check_restarts(step, said)
    }
}
