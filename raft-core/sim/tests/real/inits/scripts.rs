//! Situations that few seeds reach by chance. All checks of the random runs apply.

use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft_sim::Plan;
use quorate_raft_sim::real::{Report, lock};
use quorate_sim::Failure;

use super::operate;
use crate::site::HANGING_DISK;

/// The operator removes the second node of a new cluster before that node can vote.
pub(crate) fn missing_second_voter(seed: u64, plan: &Plan) -> Result<Report, Failure> {
    operate(seed, plan, None, &|operator| {
        operator.hands.lab.afflict(NodeId(2), Some(HANGING_DISK));
        operator.scale_to(2);
        operator.init()?;
        operator.shrink()?;
        operator.hands.lab.afflict(NodeId(2), None);
        operator.settle()
    })
}

/// The wall clock of the only survivor is an hour behind the fencing tokens.
pub(crate) fn slow_wall_clock(seed: u64, plan: &Plan) -> Result<Report, Failure> {
    operate(seed, plan, None, &|operator| {
        let lost = [1, 2].map(NodeId);
        for id in lost {
            *lock(operator.setup.clock(id)) = Duration::from_secs(3_600);
        }
        operator.scale_to(3);
        operator.settle()?;
        lost.iter().for_each(|id| operator.wipe(*id));
        operator.settle()
    })
}

/// The majority is lost while n3 joins. The plan gives up this empty learner, whose core answers.
pub(crate) fn empty_learner(seed: u64, plan: &Plan) -> Result<Report, Failure> {
    operate(seed, plan, None, &|operator| {
        operator.scale_to(2);
        operator.settle()?;
        let addresses = &operator.hands.site.addresses;
        addresses.set_blocked(NodeId(3), true);
        operator.scale_to(3);
        operator.hands.lab.pass(2_000)?;
        operator.wipe(NodeId(1));
        operator.hands.lab.pass(2_000)?;
        addresses.set_blocked(NodeId(3), false);
        operator.settle()
    })
}
