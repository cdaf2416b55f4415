//! The plan of a recovery, for an operator.

use std::fmt;

use quorate_raft_node::NodeId;

use super::RecoveryPlan;
use super::plan::{Dropped, State};

impl fmt::Display for RecoveryPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ids = self.members.iter().map(|it| it.id.to_string().len());
        let width = ids.max().unwrap_or_default();
        for member in &self.members {
            write!(f, "{:width$}  {}", member.id.to_string(), member.state)?;
            if self.recover_on == Some(member.id) {
                f.write_str("; the longest")?;
            }
            writeln!(f)?;
        }
        writeln!(f)?;
        if let Some(refusal) = &self.refusal {
            return writeln!(f, "A recovery would be refused: {refusal}.");
        }
        writeln!(f, "A recovery keeps the entries up to {}.", self.kept.0)?;
        for dropped in &self.dropped {
            let Dropped { member, last, .. } = dropped;
            let place = if dropped.is_damaged {
                "the folder damaged-* beside the log"
            } else {
                "the log"
            };
            writeln!(
                f,
                "It drops entries up to {} in term {}: see {place} of {member}.",
                last.index.0, last.term.0
            )?;
        }
        if !self.lost.is_empty() {
            let lost = names(&self.lost);
            writeln!(f, "It gives up {lost}.")?;
            writeln!(
                f,
                "Unknown: the writes that only {lost} had. They are lost."
            )?;
        }
        Ok(())
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Survivor {
                last,
                before_damage,
                can_lead,
            } => {
                write!(f, "log up to {} in term {}", last.index.0, last.term.0)?;
                if let Some(had) = before_damage {
                    write!(f, "; up to {} before damage", had.index.0)?;
                }
                f.write_str(if *can_lead { "" } else { "; cannot lead" })
            }
            Self::Unreadable => {
                f.write_str("runs, but sends no report; wait for its start, or check its token")
            }
            Self::OtherDisk => f.write_str("runs on another disk"),
            Self::Empty => f.write_str("empty"),
            Self::Damaged => f.write_str("has only damaged data"),
            Self::OtherCluster => f.write_str("belongs to another cluster"),
            Self::Silent => f.write_str("silent"),
        }
    }
}

pub(super) fn names(ids: &[NodeId]) -> String {
    Vec::from_iter(ids.iter().map(NodeId::to_string)).join(", ")
}
