//! A read returns everything that was acknowledged before it began (Raft §8; thesis §6.4, and
//! §6.4.1 for leases). All nodes apply the same sequence, so comparing indices is enough. For a
//! history of appends and reads this is linearizability.

use super::{Invariant, Step};
use crate::record::Fact;

#[derive(Clone, Default)]
pub(crate) struct Reads;

impl Invariant for Reads {
    const NEEDS_OBSERVATIONS: bool = true;

    fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        for seen in step.seen {
            if let Fact::Read {
                node,
                level,
                acknowledged,
                shown,
            } = seen
                && shown < acknowledged
            {
                return Err(format!(
                    "a {level} read on {node} returned the state at index {shown}, but index \
                     {acknowledged} was acknowledged before the read began"
                ));
            }
        }
        Ok(())
    }
}
