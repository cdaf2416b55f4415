//! Changes of the members and of the leader.

use quorate_clocks::NodeId;
use quorate_raft_node::{MembershipChange, Node, Role, Status, Transition};

use super::book::{Member, Seat};
use super::clients::{begin, drop_result};
use super::state::State;

/// The most members that a group ever gets beyond its founders.
const MAX_NEW: u64 = 3;

pub(super) fn act<S: State>(node: &Node<S>, seat: &Seat) {
    let status = node.status().raft;
    let computer = &seat.computer;
    let members = status.membership.members();
    let anybody = members
        .get(computer.below(members.len() as u64) as usize)
        .copied();
    match (computer.below(12), anybody) {
        (0, _) if computer.below(4) == 0 => begin(seat, "a campaign", drop_result(node.campaign())),
        (1, _) if computer.below(4) == 0 => begin(
            seat,
            "forgetting the leader",
            drop_result(node.forget_leader()),
        ),
        (2, _) => begin(seat, "an explanation", drop_result(node.explain())),
        _ if status.role != Role::Leader => {}
        (3, Some(to)) => begin(
            seat,
            "a transfer",
            drop_result(node.transfer_leadership(to)),
        ),
        (4, _) => begin(seat, "a handover", drop_result(node.hand_over())),
        _ if status.membership.is_joint() => begin(
            seat,
            "leaving a joint membership",
            drop_result(node.leave_joint()),
        ),
        _ if remove_refused(node, seat, &status) => {}
        (_, Some(member)) => {
            if let Some((change, path)) = choose(seat, &status, member) {
                let changed = node.change_membership(change);
                let computer = computer.clone();
                begin(seat, "a change of the members", async move {
                    let changed = changed.await;
                    computer.note(|| format!("{path}: {changed:?}"));
                    if changed.is_ok() {
                        computer.count(path);
                    }
                });
            }
        }
        (_, None) => {}
    }
}

/// The repair for a refused member: the leader removes it, and then its host deletes it. Returns
/// whether that is under way.
pub(super) fn remove_refused<S: State>(node: &Node<S>, seat: &Seat, leader: &Status) -> bool {
    let is_refused = |id: &&NodeId| {
        seat.book()
            .members
            .get(id)
            .is_some_and(|member| member.is_refused)
    };
    let Some(&id) = leader.membership.members().iter().find(is_refused) else {
        return false;
    };
    let change = MembershipChange::of(leader.membership_index, &leader.membership).remove(id);
    begin(
        seat,
        "a repair",
        drop_result(node.change_membership(change)),
    );
    true
}

/// A change, and its name as a rare path. At least two voters with a state stay.
fn choose(
    seat: &Seat,
    status: &Status,
    member: NodeId,
) -> Option<(MembershipChange, &'static str)> {
    let membership = &status.membership;
    let computer = &seat.computer;
    let transitions = [
        Transition::Shortest,
        Transition::Shortest,
        Transition::Joint,
        Transition::JointUntilLeft,
    ];
    let change = MembershipChange::of(status.membership_index, membership);
    let change = change.through(transitions[computer.below(4) as usize]);
    let others = membership
        .members()
        .iter()
        .filter(|id| **id != member && membership.can_lead(**id));
    let can_go = others.count() >= 2;
    let remove = |change: MembershipChange| {
        seat.book().members.get_mut(&member)?.may_be_removed = true;
        Some(change.remove(member))
    };
    let address = |id| seat.settings.addresses.of(id);
    let learner = membership.learners().first().copied();
    match (computer.below(6), learner) {
        (0 | 1, None) => {
            let id = newcomer(seat, status, false)?;
            Some((change.learner(id).at(id, address(id)), "a learner joins"))
        }
        (2, _) if membership.witnesses().is_empty() => {
            let id = newcomer(seat, status, true)?;
            seat.book().members.get_mut(&id)?.adds += 1;
            Some((
                change.witness(id).at(id, address(id)).even_if_behind(),
                "a witness joins",
            ))
        }
        (0 | 1, Some(learner)) => Some((change.voter(learner), "a learner is promoted")),
        (3, Some(learner)) if learner != member => {
            Some((remove(change.voter(learner))?, "a member is replaced"))
        }
        (4, _) if can_go => Some((remove(change)?, "a member is removed")),
        (5, _) if can_go && membership.can_lead(member) => {
            Some((change.learner(member), "a voter becomes a learner"))
        }
        _ => None,
    }
}

/// Starts a member that waits to be added, unless there is one.
fn newcomer(seat: &Seat, status: &Status, is_witness: bool) -> Option<NodeId> {
    let mut book = seat.book();
    let waits = |(id, member): &(&NodeId, &Member)| {
        let is_new = member.listed_at.is_none() && !member.may_be_removed;
        is_new && member.is_witness == is_witness && !status.membership.contains(**id)
    };
    if let Some((id, _)) = book.members.iter().find(waits) {
        return Some(*id);
    }
    let founders = seat.settings.founders.members().len() as u64;
    let has_returned = !book.returning.is_empty();
    let id = match book.returning.pop() {
        Some(id) => id,
        None if book.next_id > founders + MAX_NEW => return None,
        None => {
            book.next_id += 1;
            NodeId(book.next_id - 1)
        }
    };
    let member = Member {
        is_witness,
        has_returned,
        ..Member::default()
    };
    book.members.insert(id, member);
    seat.computer.add(id);
    Some(id)
}

/// Learns from a committed membership who was added, and who was removed.
pub(super) fn observe(seat: &Seat, status: &Status) {
    let at = status.membership_index;
    if status.role != Role::Leader || at > status.commit {
        return;
    }
    let mut book = seat.book();
    let is_news = at >= book.membership_index;
    book.membership_index = book.membership_index.max(at);
    for (id, member) in book.members.iter_mut().filter(|_| is_news) {
        if status.membership.contains(*id) {
            member.listed_at = Some(at);
        } else {
            member.is_removed |= member.listed_at.is_some();
        }
    }
}
