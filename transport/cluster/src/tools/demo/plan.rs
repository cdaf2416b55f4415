//! The phases of a run, and the attacks that a seed chooses.

use std::time::Duration;

use super::random;

#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub(crate) enum Phase {
    /// No attack.
    Healthy,
    /// The leader is killed with SIGKILL, and started again halfway on a damaged log.
    LeaderKilled,
    /// The links between the leader and all other nodes are cut, and repaired at the end.
    LeaderCutOff,
    /// The leader is stopped with SIGSTOP, and continues at the end as if no time had passed.
    LeaderFrozen,
    /// A follower loses its disk, is refused with an empty one, and is replaced by a new node.
    DiskLost,
    /// No attack, after all attacks.
    Healed,
}

impl Phase {
    /// In the order of the report. The [`Plan`] chooses the order of the attacks.
    pub(super) const ALL: [Self; 6] = [
        Self::Healthy,
        Self::LeaderKilled,
        Self::LeaderCutOff,
        Self::LeaderFrozen,
        Self::DiskLost,
        Self::Healed,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::LeaderKilled => "leader killed",
            Self::LeaderCutOff => "leader cut off",
            Self::LeaderFrozen => "leader frozen",
            Self::DiskLost => "disk lost",
            Self::Healed => "healed",
        }
    }

    /// The share of the whole run, in percent.
    fn share(self) -> u32 {
        match self {
            Self::Healthy | Self::DiskLost | Self::Healed => 10,
            Self::LeaderKilled | Self::LeaderCutOff => 25,
            Self::LeaderFrozen => 20,
        }
    }

    /// The planned length in a run of `seconds`. A phase lasts longer if, for example, an election
    /// takes longer.
    pub(super) fn length(self, seconds: u64) -> Duration {
        Duration::from_secs(seconds) * self.share() / 100
    }
}

/// An attack on one node.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub(super) enum Harm {
    /// SIGKILL, and a restart.
    Kill,
    /// All links to other nodes are cut, and repaired later.
    CutOff,
    /// SIGSTOP, and later SIGCONT.
    Freeze,
}

impl Harm {
    const ALL: [Self; 3] = [Self::Kill, Self::CutOff, Self::Freeze];

    /// Describes the node during the attack.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Kill => "killed",
            Self::CutOff => "cut off",
            Self::Freeze => "frozen",
        }
    }

    /// The phase with this attack on the leader.
    pub(super) fn phase(self) -> Phase {
        match self {
            Self::Kill => Phase::LeaderKilled,
            Self::CutOff => Phase::LeaderCutOff,
            Self::Freeze => Phase::LeaderFrozen,
        }
    }
}

/// The attacks of a run. The seed chooses them.
#[derive(Clone, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub(super) struct Plan {
    /// The attacks on the leader, in their order.
    pub(super) attacks: [Harm; 3],
    /// The phase in which a follower is attacked too, after the leader.
    pub(super) follower_in: Phase,
    pub(super) follower_harm: Harm,
    /// Chooses the followers: their distance from the leader in the list of nodes.
    pub(super) follower_distance: usize,
}

impl Plan {
    pub(super) fn of(seed: u64, nodes: usize) -> Self {
        // No client uses this stream.
        let mut random = random::stream(seed, u64::MAX);
        let mut attacks = Harm::ALL;
        // R. Durstenfeld, Algorithm 235, CACM 1964: every order is equally likely.
        for last in (1..attacks.len()).rev() {
            attacks.swap(last, random.index(last + 1));
        }
        let follower_in = Harm::ALL[random.index(Harm::ALL.len())].phase();
        let follower_harm = Harm::ALL[random.index(Harm::ALL.len())];
        Self {
            attacks,
            follower_in,
            follower_harm,
            follower_distance: 1 + random.index(nodes.saturating_sub(1)),
        }
    }

    /// All phases in the order of the run.
    pub(super) fn phases(&self) -> impl Iterator<Item = (Phase, Option<Harm>)> {
        let attacks = self.attacks.map(|harm| (harm.phase(), Some(harm)));
        [(Phase::Healthy, None)]
            .into_iter()
            .chain(attacks)
            .chain([(Phase::DiskLost, None), (Phase::Healed, None)])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn the_phases_fill_the_run_and_come_in_order() {
        let whole: Duration = Phase::ALL.iter().map(|phase| phase.length(20)).sum();
        assert_eq!(whole, Duration::from_secs(20));
        assert!(Phase::ALL.is_sorted());
    }

    #[test]
    fn a_seed_chooses_the_order_of_the_attacks_and_a_follower_and_never_leaves_one_out() {
        let plans: BTreeSet<_> = (0..2_000).map(|seed| Plan::of(seed, 4)).collect();
        // The seeds cover every combination of six orders, three phases, three harms and three
        // followers.
        assert_eq!(plans.len(), 6 * 3 * 3 * 3);
        for plan in plans {
            let mut phases: Vec<_> = plan.phases().map(|(phase, _)| phase).collect();
            assert_eq!(phases.first(), Some(&Phase::Healthy));
            assert_eq!(phases.last(), Some(&Phase::Healed));
            phases.sort();
            assert_eq!(phases, Phase::ALL);
            assert!((1..4).contains(&plan.follower_distance));
        }
        assert_eq!(Plan::of(7, 3), Plan::of(7, 3));
    }
}
