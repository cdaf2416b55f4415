//! How many failures a quorum survives.

use alloc::vec;

use quorate_clocks::NodeId;

use super::quorum::Who;
use super::{Membership, QuorumSet};

impl Membership {
    /// The smallest number of further failures that can leave the working voters without a quorum.
    #[doc(hidden)]
    pub fn failures_to_stop(&self, works: &dyn Fn(NodeId) -> bool) -> usize {
        let sets = self.outgoing().into_iter().chain([self.voters()]);
        sets.map(|set| set.failures_to_stop(works))
            .min()
            .unwrap_or(0)
    }
}

impl QuorumSet {
    /// This is a knapsack problem: each part costs some failures, and half of the weight must go.
    fn failures_to_stop(&self, works: &dyn Fn(NodeId) -> bool) -> usize {
        // For each number of failures, the greatest weight that they can take away.
        let mut lost = vec![0_u64];
        let mut total = 0;
        for part in &self.parts {
            let cost = match &part.who {
                Who::Member(id) => usize::from(works(*id)),
                Who::Group(group) => group.failures_to_stop(works),
            };
            let weight = u64::from(part.weight);
            lost.resize(lost.len() + cost, total);
            for failures in (cost..lost.len()).rev() {
                lost[failures] = lost[failures].max(lost[failures - cost] + weight);
            }
            total += weight;
        }
        lost.partition_point(|weight| 2 * weight < total)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_is_that_of_the_smallest_set_whose_failure_ends_the_quorum() {
        let plain = |ids: &[u64]| QuorumSet::majority(ids.iter().copied().map(NodeId)).unwrap();
        let groups = [plain(&[0, 1, 2]), plain(&[3]), plain(&[4, 5])];
        let memberships = [
            plain(&[0]),
            plain(&[2, 3, 4, 5]),
            plain(&[0, 1, 2, 3, 4]),
            QuorumSet::weighted((0..).map(NodeId).zip([1, 3, 1, 2, 1, 1])).unwrap(),
            QuorumSet::majority_of(groups.clone()).unwrap(),
            QuorumSet::weighted_of(groups.into_iter().zip([3, 1, 1])).unwrap(),
        ]
        .map(Membership::new);
        let joint = memberships
            .windows(2)
            .map(|pair| pair[0].joint_with(&pair[1], false));
        let within = |set: u32| move |id: NodeId| set & (1 << id.0) != 0;
        for members in joint.chain(memberships.clone()) {
            for working in 0..64_u32 {
                let fatal =
                    (0..64_u32).filter(|failed| !members.is_quorum(within(working & !failed)));
                let fewest = fatal.map(u32::count_ones).min().unwrap() as usize;
                assert_eq!(
                    members.failures_to_stop(&within(working)),
                    fewest,
                    "{members} {working:b}"
                );
            }
        }
    }
}
