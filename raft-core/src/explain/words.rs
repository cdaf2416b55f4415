//! Explanations as text.

use core::fmt;
use core::time::Duration;

use quorate_clocks::NodeId;
use quorate_transport::phrases::{
    NEEDS_SNAPSHOT, RECEIVES_SNAPSHOT, RECOVERED_WITHOUT, REFUSES_SNAPSHOT,
};

use super::{Commitment, Explanation, Leadership, PeerState, UnansweredEvent};

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = self.id;
        match &self.leadership {
            Leadership::Here {
                hands_over_to,
                for_another,
            } => {
                write!(f, "{id} leads")?;
                if let Some(to) = hands_over_to {
                    write!(f, " and is transferring the leadership to {to}")?;
                }
                // While all followers answer, the time is only that of the next check.
                let is_silent = |(_, state): &(_, _)| matches!(state, PeerState::Silent { .. });
                if self.peers.iter().any(is_silent) {
                    let remaining = Rounded(*for_another);
                    write!(
                        f,
                        ", and checks in {remaining} that a majority still answers"
                    )?;
                }
            }
            Leadership::There { leader, heard_ago } => {
                write!(f, "{leader} leads")?;
                if let Some(ago) = heard_ago {
                    write!(f, "; last heard {} ago", Rounded(*ago))?;
                }
            }
            Leadership::Waiting {
                for_another,
                is_bound,
            } => {
                let remaining = Rounded(*for_another);
                write!(
                    f,
                    "no leader is known; {id} stands for election in {remaining}"
                )?;
                if *is_bound {
                    f.write_str(", and does not vote until an earlier leader's lease has expired")?;
                }
            }
            Leadership::OlderCopy => write!(
                f,
                "no leader is known, and {id} does not vote: it runs on an older copy of its disk"
            )?,
            Leadership::CanNotLead => write!(
                f,
                "no leader is known, and {id} cannot lead: it is a learner, a witness or not a \
                 member"
            )?,
            Leadership::LacksEntries {
                held,
                is_halted: true,
            } => write!(
                f,
                "{id} has halted: its disk lost acknowledged entries up to {held}; check the \
                 disk, then restart {id}"
            )?,
            Leadership::LacksEntries {
                held,
                is_halted: false,
            } => write!(
                f,
                "no leader is known, and {id} cannot lead: its disk lost acknowledged entries up \
                 to {held}; start a member that has them, or if none has, recover the cluster"
            )?,
            Leadership::NotAdmitted { unaware } => {
                write!(f, "{id} runs on a new disk, and does not vote yet")?;
                if unaware.is_empty() {
                    f.write_str("; it waits for the leader to add it")?;
                }
                list(f, "; it waits for the initial members", unaware)?;
            }
            Leadership::Superseded { by } => write!(
                f,
                "{by} {RECOVERED_WITHOUT} {id}, so {id} does not vote; stop {id}, \
                 or the recovered cluster if that was a mistake"
            )?,
            Leadership::Paused { by } => write!(
                f,
                "{id} leads, but refuses commands and reads: {by} belongs to another cluster, \
                 which may have the real data. To keep this one, stop {by}, or remove it if it is \
                 a member"
            )?,
            Leadership::Rejected(cause) => write!(f, "{cause}")?,
            Leadership::Standing {
                term,
                waits_for_disk,
                refused,
                silent,
            } => {
                write!(
                    f,
                    "no leader: {id} asks for votes in term {term} and has no majority yet"
                )?;
                if *waits_for_disk {
                    f.write_str("; its own vote is not on its disk yet")?;
                }
                list(f, "; refused by", refused)?;
                list(f, "; no answer from", silent)?;
            }
        }
        write!(f, "\n{}", self.commit)?;
        for (id, state) in &self.peers {
            write!(f, "\n{id} {state}")?;
        }
        Ok(())
    }
}

fn list(f: &mut fmt::Formatter<'_>, title: &str, ids: &[NodeId]) -> fmt::Result {
    if ids.is_empty() {
        return Ok(());
    }
    f.write_str(title)?;
    ids.iter().try_for_each(|id| write!(f, " {id}"))
}

impl fmt::Display for Commitment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DiskStalls => f.write_str(
                "this node's disk stalls, so it applies nothing; check the disk. A write or an \
                 `Event::Load` is unanswered",
            ),
            Self::WaitsForDriver {
                event,
                since,
                commit,
            } => {
                let (event, answer) = match event {
                    UnansweredEvent::Record => ("Save::Record", "handle_written"),
                    UnansweredEvent::Load => ("Event::Load", "provide_entries"),
                };
                write!(
                    f,
                    "`{event}` is unanswered for {}: check this node's disk, and that its \
                     driver calls `Raft::{answer}`; {commit}",
                    Rounded(*since)
                )
            }
            Self::StateMachineStalls => {
                f.write_str("this node's state machine stalls, so it applies nothing")
            }
            Self::Complete { last } => write!(f, "all entries are committed, up to {last}"),
            Self::WaitsForLeader { commit, last } => write!(
                f,
                "committed up to {commit} of {last}; the leader has not confirmed the rest"
            ),
            Self::WaitsForZone { commit, last } => write!(
                f,
                "committed up to {commit} of {last}; a majority holds the next entry, but only in \
                 one zone"
            ),
            Self::WaitsForQuorum {
                commit,
                last,
                own_disk,
                missing,
            } => {
                write!(
                    f,
                    "committed up to {commit} of {last}; no majority holds the next entry"
                )?;
                if *own_disk {
                    f.write_str("; this node's disk has not written it")?;
                }
                list(f, "; no acknowledgement from", missing)
            }
        }
    }
}

impl fmt::Display for PeerState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UpToDate => f.write_str("is up to date"),
            Self::Silent { since } => write!(f, "has not answered for {}", Rounded(*since)),
            Self::Probing { next } => write!(
                f,
                "is asked where its log agrees with the leader's, before entry {next}"
            ),
            Self::Streaming {
                behind,
                in_flight,
                is_full,
            } => {
                let entries = if *behind == 1 { "entry" } else { "entries" };
                let appends = if *in_flight == 1 { "append" } else { "appends" };
                write!(
                    f,
                    "is {behind} {entries} behind, with {in_flight} unanswered {appends}"
                )?;
                if *is_full {
                    f.write_str(", the maximum")?;
                }
                Ok(())
            }
            Self::NeedsSnapshot => {
                write!(
                    f,
                    "{NEEDS_SNAPSHOT}, which this node has not provided yet for \
                 `Event::SnapshotWanted`"
                )
            }
            Self::TakesSnapshot { arrived, total } => {
                write!(f, "has received {arrived} of {total} {RECEIVES_SNAPSHOT}")
            }
            Self::RefusesSnapshot { bytes, limit_bytes } => write!(
                f,
                "{REFUSES_SNAPSHOT} of {bytes} bytes: the limit is {limit_bytes}; raise \
                 `Config::max_snapshot_bytes` on every member"
            ),
        }
    }
}

/// A duration in milliseconds, or in seconds from ten seconds on, rounded up.
struct Rounded(Duration);

impl fmt::Display for Rounded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let millis = self.0.as_nanos().div_ceil(1_000_000);
        if millis < 10_000 {
            write!(f, "{millis} ms")
        } else {
            write!(f, "{} s", millis.div_ceil(1_000))
        }
    }
}
