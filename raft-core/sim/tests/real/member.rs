//! A running member with its clients, its operator and its checks, as a single node or on a host.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use quorate_raft_node::{Fault, Index, Node, NodeStatus, Rejection, Role, StartError};

use super::book::{Forwarding, Member, Seat};
use super::state::State;
use super::{clients, operator};

/// How often the status is examined.
const LOOK_EVERY: Duration = Duration::from_millis(150);

/// Why a member is no longer used.
pub(super) enum End {
    /// It still runs. An operator stops it, and starts it again.
    Restart,
    /// It is no member any more, and may still run.
    Removed,
    /// It has failed. The process should exit.
    Failed,
}

/// Uses a node until it ends, or should.
pub(super) async fn attend<S: State>(node: &Node<S>, seat: &Seat) -> End {
    seat.member(|member| member.status = None);
    // A repair would hide a missing sync.
    let is_damaged = seat.book().damaged == Some(seat.computer.id());
    if let Some(lost) = node.status().raft.lost.filter(|_| !is_damaged) {
        seat.check(|_| {
            Err(format!(
                "repaired: a sound disk has lost entries up to {lost}"
            ))
        });
    }
    let mut failed = pin!(node.failed());
    let mut used = pin!(use_node(node, seat));
    poll_fn(|cx| match failed.as_mut().poll(cx) {
        Poll::Ready(fault) => Poll::Ready(judge_fault(seat, fault)),
        Poll::Pending => used.as_mut().poll(cx),
    })
    .await
}

async fn use_node<S: State>(node: &Node<S>, seat: &Seat) -> End {
    let computer = &seat.computer;
    let settings = &seat.settings;
    let restart_at = computer.true_now() + computer.up_to(settings.uptime);
    let mut look_at = computer.true_now();
    let mut arriving = incoming(seat);
    if !arriving.is_empty() {
        computer.count("a part of a snapshot outlives its node");
    }
    loop {
        let pause = if computer.is_calm() {
            LOOK_EVERY
        } else {
            computer.up_to(settings.pause)
        };
        computer.sleep(pause).await;
        if seat.member(|member| member.is_removed) == Some(true) {
            return End::Removed;
        }
        if computer.true_now() >= look_at
            && let Ok(status) = node.fresh_status().await
        {
            look_at = computer.true_now() + LOOK_EVERY / 2;
            examine(seat, &status, &mut arriving);
            if computer.is_calm() {
                write_as_wanted(node, seat, &status).await;
                forward_as_wanted(node, seat).await;
                seat.member(|member| member.status = Some(status));
            }
        }
        if !computer.may_act() {
            continue;
        }
        clients::act(node, seat);
        if settings.is_operated {
            if computer.true_now() >= restart_at {
                return End::Restart;
            }
            if computer.up_to(Duration::from_millis(300)) < pause {
                operator::act(node, seat);
            }
        }
    }
}

async fn write_as_wanted<S: State>(node: &Node<S>, seat: &Seat, status: &NodeStatus) {
    let raft = &status.raft;
    if raft.role == Role::Leader && raft.membership.is_joint() {
        clients::begin(
            seat,
            "leaving a joint membership",
            clients::drop_result(node.leave_joint()),
        );
    } else if raft.role == Role::Leader && operator::remove_refused(node, seat, raft) {
        // The script learns the new members from the next write.
        seat.book().writes_wanted += 1;
    } else if raft.role == Role::Leader && raft.membership_index <= raft.commit {
        while seat.book().writes_wanted > 0 && clients::propose(node, seat, false).await.is_ok() {
            let mut book = seat.book();
            book.writes_wanted = book.writes_wanted.saturating_sub(1);
            book.last_leader = Some((raft.id, raft.membership.clone()));
        }
    }
}

async fn forward_as_wanted<S: State>(node: &Node<S>, seat: &Seat) {
    let is_wanted = |of: &Forwarding| of.follower == seat.computer.id() && of.wanted > 0;
    while seat.book().forwarding.as_ref().is_some_and(is_wanted) {
        let result = clients::propose(node, seat, true).await;
        let mut book = seat.book();
        match (result, &mut book.forwarding) {
            (Ok(()), Some(forwarding)) => forwarding.wanted -= 1,
            (Err(failed), Some(forwarding)) if failed.may_have_happened() => {
                forwarding.unknown += 1
            }
            _ => return,
        }
    }
}

/// `arriving` are the transfers that had a folder at the last look.
fn examine(seat: &Seat, status: &NodeStatus, arriving: &mut BTreeSet<(Index, String)>) {
    let raft = &status.raft;
    let computer = &seat.computer;
    operator::observe(seat, raft);
    seat.member(|member| member.has_entries |= raft.durable > Index::ZERO);
    if let Some(by) = raft.paused_by {
        seat.check(|_| Err(format!("paused: by {by}, but there is only one cluster")));
    }
    if !status.diverged.is_empty() {
        seat.check(|_| {
            Err(format!(
                "false alarm: the digests differ from {:?}",
                status.diverged
            ))
        });
    }
    if raft.start.index > Index::ZERO && seat.member(|member| member.is_witness) == Some(true) {
        computer.count("a witness that has joined has a snapshot");
    }
    if status.applied > raft.durable && raft.role == Role::Leader {
        computer.count("a leader has answered before its own sync");
    }
    if status.counters.snapshots_restored > 0 {
        computer.count("a member runs on a snapshot of another");
    }
    let before = std::mem::replace(arriving, incoming(seat));
    // A snapshot that is committed here may wait for the state machine.
    let unfinished = arriving.iter().filter(|(index, _)| *index > raft.commit);
    let has_begun = unfinished.clone().any(|folder| !before.contains(folder));
    if has_begun && unfinished.count() > 1 && !computer.has_failed_io() {
        seat.check(|_| {
            Err(format!(
                "abandoned transfers: {arriving:?} take the room of the next"
            ))
        });
    }
}

/// The folders of transfers, with the index of their snapshot.
fn incoming(seat: &Seat) -> BTreeSet<(Index, String)> {
    let folder = seat.directory.join("snapshots");
    let paths = seat.computer.disk().sizes().into_keys();
    let transfer = |path: std::path::PathBuf| {
        let name = path.file_name()?.to_str()?;
        let index = name
            .strip_prefix("incoming-")?
            .split_once('-')?
            .0
            .parse()
            .ok()?;
        (path.parent()? == folder).then(|| (Index(index), name.to_owned()))
    };
    paths.filter_map(transfer).collect()
}

pub(super) fn judge_fault(seat: &Seat, fault: Option<Fault>) -> End {
    let Some(fault) = fault else {
        return End::Restart;
    };
    let cause = match fault {
        Fault::Rejected(Rejection::Removed { .. }) => return judge_removal(seat, &fault),
        Fault::Abandoned => return End::Restart,
        Fault::Restore { .. }
        | Fault::State {
            doing: "open a snapshot",
            ..
        } => Cause::Unpacking,
        Fault::Write { .. } | Fault::Read { .. } | Fault::State { .. } | Fault::Store { .. } => {
            Cause::Disk
        }
        _ => Cause::Other,
    };
    judge(seat, "fault", cause, &fault)
}

pub(super) fn judge_start(seat: &Seat, error: &StartError) -> End {
    let cause = match error {
        StartError::Removed { .. } => return judge_removal(seat, error),
        StartError::Restore { .. } | StartError::State { .. } => Cause::Unpacking,
        StartError::Log(_) | StartError::Claim(_) | StartError::Store(_) => Cause::Disk,
        _ => Cause::Other,
    };
    judge(seat, "no start", cause, error)
}

fn refuse(seat: &Seat) -> End {
    seat.computer.count("a returning id is refused");
    seat.member(|member| {
        member.is_refused = true;
        member.may_be_removed = true;
        member.status = None;
    });
    End::Removed
}

fn judge_removal(seat: &Seat, error: &dyn Display) -> End {
    // A voter is admitted before its change commits. If that is lost, the removal of its id holds
    // again.
    let may_be_undone = |member: &mut Member| {
        let is_add_lost = member.adds > u64::from(member.listed_at.is_some());
        member.is_refused || member.has_returned && is_add_lost && !member.may_be_removed
    };
    if seat.member(may_be_undone) == Some(true) {
        return refuse(seat);
    }
    if seat.member(|member| member.may_be_removed) == Some(false) {
        return judge(seat, "not removed", Cause::Other, error);
    }
    seat.computer.count("a member learns of its removal");
    seat.member(|member| member.is_removed = true);
    End::Removed
}

pub(super) enum Cause {
    Disk,
    /// The log has been replaced by then, so it must need no room.
    Unpacking,
    Other,
}

/// Fails the run unless the lab has caused the error.
pub(super) fn judge(seat: &Seat, kind: &str, cause: Cause, error: &dyn Display) -> End {
    let computer = &seat.computer;
    let is_injected = match cause {
        Cause::Disk => computer.has_failed_io() || computer.was_full(),
        Cause::Unpacking => computer.has_failed_io(),
        Cause::Other => false,
    };
    computer.note(|| error.to_string());
    if is_injected {
        computer.count("a member ends because of its disk");
    } else {
        seat.check(|_| Err(format!("{kind}: {error}")));
    }
    End::Failed
}

/// In some incarnations, leaves room for a snapshot from the leader and little else.
pub(super) fn squeeze_disk(seat: &Seat) {
    let computer = &seat.computer;
    if computer.below(3) == 0 {
        let snapshot = seat.settings.filler_bytes as u64 * 3 / 2 + 400;
        let reserved = computer.env().limits().reserved_bytes;
        computer.fill_disk(reserved + snapshot + computer.below(snapshot / 2));
    }
}
