//! While a node may read on its lease, nobody leads a later term (thesis §6.4.1).

use std::collections::BTreeMap;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{Role, Term};

use super::{Invariant, Step};
use crate::record::Fact;

#[derive(Clone, Default)]
pub(crate) struct LeaseExclusivity {
    /// The latest end of a permission to read in each term, in true time, and its node.
    permits: BTreeMap<Term, (Instant, NodeId)>,
    /// The newest term that had a leader, and that leader.
    newest: (Term, NodeId),
}

impl Invariant for LeaseExclusivity {
    fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        let (newest, leader) = self.newest;
        for seen in step.seen {
            // A lease ends with its process. After a crash, a sole voter can lead again at once.
            if let Fact::Started { node, .. } = seen {
                self.permits.retain(|_, (_, holder)| holder != node);
            }
            let Fact::Permitted { node, term, until } = seen else {
                continue;
            };
            if *term < newest {
                return Err(format!(
                    "{node} allowed a read on its lease of {term}, but {leader} leads {newest}"
                ));
            }
            let latest = self.permits.entry(*term).or_insert((*until, *node));
            latest.0 = latest.0.max(*until);
        }
        let Some((id, raft)) = step.touched else {
            return Ok(());
        };
        let term = raft.term();
        if raft.role() != Role::Leader || term <= newest {
            return Ok(());
        }
        self.newest = (term, id);
        let now = step.world.now();
        let mut earlier = self.permits.range(..term);
        match earlier.find(|(_, (until, _))| *until > now) {
            Some((led, (until, node))) => Err(format!(
                "{id} leads {term} since {now}, but {node} may read on its lease of {led} until \
                 {until}"
            )),
            None => Ok(()),
        }
    }
}
