//! Operators change the members. Each computer has one, and all retry the change that is wanted.

use std::sync::Arc;
use std::time::Duration;

use quorate_paxos_node::{ChangeFailed, MembersRefused, NodeId, QuorumSet, Refused};
use quorate_raft_sim::real::{Computer, lock};

use super::member::Member;

/// Voters have the ids up to this one.
const LAST_ID: u64 = 4;

pub(super) async fn run(member: Arc<Member>) {
    let computer = &member.computer;
    while lock(&member.shared).changes_members && !computer.is_calm() {
        computer.sleep(computer.up_to(Duration::from_secs(1))).await;
        if !computer.may_act() {
            continue;
        }
        // Sometimes an operator wants other voters than the rest.
        let is_idle = lock(&member.shared).goal.is_none();
        if computer.below(if is_idle { 6 } else { 10 }) == 0 {
            lock(&member.shared).goal = Some(draw_voters(computer));
        }
        let goal = lock(&member.shared).goal.clone();
        if let Some(goal) = goal {
            let within = [2, 50, 2_000][computer.below(3) as usize];
            change(&member, goal, Duration::from_millis(within)).await;
        }
    }
}

fn draw_voters(computer: &Computer) -> QuorumSet {
    let ids = (1..=LAST_ID).filter(|_| computer.below(3) > 0).map(NodeId);
    let voters = QuorumSet::majority(ids).unwrap_or_default();
    voters.members().into_iter().for_each(|id| computer.add(id));
    voters
}

/// Returns whether these are the voters. If another change is under way, that becomes the goal.
pub(super) async fn change(member: &Member, voters: QuorumSet, within: Duration) -> bool {
    let computer = &member.computer;
    let Some(node) = member.node() else {
        return false;
    };
    let changed = node.change_members(voters.clone(), within).await;
    computer.note(|| format!("changes to {:?}: {changed:?}", voters.members()));
    let goal = &mut lock(&member.shared).goal;
    let path = match &changed {
        Ok(()) => {
            goal.take_if(|goal| *goal == voters);
            "the members change"
        }
        Err(ChangeFailed::Refused(MembersRefused::Busy { members })) => {
            *goal = members.next().cloned().or_else(|| goal.take());
            "a change meets another one"
        }
        Err(ChangeFailed::Refused(MembersRefused::Empty)) => {
            goal.take_if(|goal| goal.is_empty());
            "a change is refused"
        }
        Err(
            ChangeFailed::Refused(MembersRefused::Refused(
                Refused::NotJoined | Refused::TooManyOperations { .. },
            ))
            | ChangeFailed::Stopped,
        ) => "a change is refused",
        Err(ChangeFailed::Overtaken) => "a change meets another one",
        Err(ChangeFailed::Incomplete) => "a change is incomplete",
        Err(error) => panic!("a change fails: {error}"),
    };
    computer.count(path);
    changed.is_ok()
}
