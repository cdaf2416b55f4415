//! The reports of `quorate-raft` as the bodies of the HTTP API.

use quorate_raft::seam::recovery::{Answer, Listed};
use quorate_raft::{Index, NodeId, Position, Report, Term};

use crate::api::{LogEntry, Member, MemberProgress, MemberRole, Members, Recovery};

/// The members in a node's report, without their HTTP addresses.
pub(crate) fn members_of(cluster: &str, report: &Report) -> Members {
    let mut body = Members::default();
    for seat in &report.members {
        let progress = seat.behind.map(|behind| {
            let mut progress = MemberProgress::default();
            progress.active = seat.is_active;
            progress.behind = behind;
            progress.diverged_at = seat.diverged_at.map(|index| index.0);
            progress
        });
        let mut member = Member::voter(seat.id.0, seat.address.clone(), progress);
        if seat.is_learner {
            member.role = MemberRole::Learner;
        }
        member.read_replica = seat.is_read_replica;
        body.open_seats.extend(seat.is_open.then_some(member.id));
        body.members.push(member);
    }
    body.cluster = cluster.to_owned();
    body.leader = report.leader.map(|leader| leader.0);
    body.last_entry = log_entry(report.last);
    body.cluster_id = report.cluster_id.clone();
    body.paused_by = report.paused_by.map(|id| id.0);
    body.stall = report.stall.clone();
    body.slow_disk = report.has_slow_disk;
    body.healing = report.is_healing;
    body.repaired = report.has_repaired;
    body.diverged = report.has_diverged;
    let survivor = report.survivor.as_ref();
    body.survivor = survivor.and_then(|details| serde_json::to_value(details).ok());
    body.health = report.health.as_ref().map(|it| serde_json::json!(it));
    body
}

/// What the node `id` says with `body` for the plan of a recovery.
pub(crate) fn answer_of(id: u64, body: Members) -> Answer {
    let members = body.members.into_iter().map(|member| Listed {
        id: NodeId(member.id),
        address: member.http,
        is_voter: member.role == MemberRole::Voter,
        is_read_replica: member.read_replica,
    });
    Answer {
        id: NodeId(id),
        cluster_id: body.cluster_id,
        leader: body.leader.map(NodeId),
        last: Position {
            term: Term(body.last_entry.term),
            index: Index(body.last_entry.index),
        },
        members: members.collect(),
        is_marked: body.diverged,
        details: body.survivor.and_then(|it| serde_json::from_value(it).ok()),
    }
}

pub(crate) fn recovery_of(recovery: &quorate_raft::Recovery) -> Recovery {
    let mut body = Recovery::default();
    body.lost = recovery.lost.iter().map(|id| id.0).collect();
    for (id, last) in &recovery.dropped {
        body.dropped.insert(id.0, log_entry(*last));
    }
    body
}

pub(crate) fn log_entry(position: Position) -> LogEntry {
    let term = position.term.0;
    let index = position.index.0;
    LogEntry { term, index }
}
