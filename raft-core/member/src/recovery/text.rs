//! The plan of a recovery, for an operator.

use std::fmt;

use quorate_raft_node::NodeId;

use super::RecoveryPlan;
use super::plan::{Dropped, State, Step};

impl RecoveryPlan {
    /// Whether a member that can lead has a newer log than the chosen one. That log then lacks a
    /// committed entry.
    fn passes_over_newer_log(&self) -> bool {
        let logs = self.members.iter().filter_map(|it| match it.state {
            State::Survivor { last, can_lead, .. } if can_lead => Some((it.id, last)),
            _ => None,
        });
        let chosen = logs.clone().find(|(id, _)| self.recover_on == Some(*id));
        logs.map(|(_, last)| last).max() > chosen.map(|(_, last)| last)
    }
}

impl fmt::Display for RecoveryPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ids = self.members.iter().map(|it| it.id.to_string().len());
        let width = ids.max().unwrap_or_default();
        for member in &self.members {
            write!(f, "{:width$}  {}", member.id.to_string(), member.state)?;
            if self.recover_on == Some(member.id) {
                f.write_str("; the longest")?;
                if self.passes_over_newer_log() {
                    f.write_str(" with all committed entries")?;
                }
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
        for id in &self.left_out {
            writeln!(
                f,
                "It leaves out {id}, which that log does not name. Let it join again, empty."
            )?;
        }
        for member in &self.members {
            if matches!(
                member.state,
                State::Survivor {
                    is_marked: true,
                    ..
                }
            ) {
                let id = member.id;
                writeln!(
                    f,
                    "{id} has wrong data. Replace it when a sound voter leads, and the other voters \
                     are a working majority."
                )?;
            }
        }
        self.afterwards
            .iter()
            .try_for_each(|step| writeln!(f, "{step}"))
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Promote(id) => write!(
                f,
                "Afterwards, let {id} take over with the right data: quorate members promote {}",
                id.0
            ),
            Self::ClearDiverged(id) => write!(
                f,
                "No sound survivor can take over, so consider a restore instead.\nIf no new voter \
                 takes over afterwards, accept the data of {id}: quorate members clear-diverged {}",
                id.0
            ),
            Self::Demote(id) => write!(
                f,
                "The read replica {id} becomes a voter. When other voters have joined: quorate \
                 members demote {}",
                id.0
            ),
        }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Survivor {
                last,
                before_damage,
                can_lead,
                state_ahead,
                is_marked,
                is_read_replica,
                is_older_copy,
            } => {
                write!(f, "log up to {} in term {}", last.index.0, last.term.0)?;
                if let Some(had) = before_damage {
                    write!(f, "; up to {} before damage", had.index.0)?;
                }
                if let Some(state) = state_ahead {
                    write!(f, "; state on disk up to {}", state.index.0)?;
                }
                if *is_read_replica {
                    f.write_str("; read replica")?;
                }
                if *is_older_copy {
                    f.write_str("; an older copy, whose later writes may be lost")?;
                }
                if *is_marked {
                    f.write_str("; marked as diverged")?;
                }
                f.write_str(if *can_lead { "" } else { "; cannot lead" })
            }
            Self::Unreadable => f.write_str(
                "runs, but sends no report; wait for its start, or check its token and its release",
            ),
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
