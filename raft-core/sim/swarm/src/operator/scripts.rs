//! Situations that few seeds reach by chance. All checks of the random runs apply.

use std::time::Duration;

use quorate_raft::{NodeId, NodeStatus};
use quorate_raft_sim::real::lock;

use super::{Operator, Step};
use crate::site::{Crowding, LARGE_RESERVE};
use crate::{Action, Change, Product, Release, Site};

#[derive(Clone, Copy, Debug)]
pub enum Script {
    /// The operator removes the second node of a new cluster before that node can vote.
    MissingSecondVoter,
    /// The wall clock of the only survivor is behind the fencing tokens.
    SlowWallClock,
    /// The majority is lost while n3 joins. The plan gives up this learner, whose core answers.
    EmptyLearner,
    /// The operator runs `init` with one node, and forgets a hidden one that has the data.
    InitOmitsSurvivor,
    /// Two of four voters are lost, and the others get addresses that no leader can record.
    MovedSurvivors,
    /// The disk of the node that creates the cluster hangs.
    HangingFounder,
    /// A restore hangs before it has created its cluster. An `init` without the backup follows.
    InterruptedRestore,
    /// n4 joins after the read replica n3, and unknown to it. Then the other voters are lost.
    UnknownSurvivor,
    /// A group invites two machines with one id at once. The one that gets the vote is lost.
    InvitedTwins,
    /// The operator removes n3 before its first entry, and leaves it running.
    RemovedWhileEmpty,
    /// With `Founding::Auto`, two new nodes take over. One initial member is lost, and the other
    /// one is emptied.
    InitialMembersGone,
    /// With the defaults, two of three initial members are emptied while the third one is down.
    TwoEmptyVolumes,
    /// With the defaults, the only initial member gets a second one. It is emptied while that one
    /// is down.
    SoleMemberGrows,
    /// One of three voters is marked as diverged, and the operator removes the other two.
    LastSoundVoter,
    /// All links are thin, and large commands cross them.
    ThinLinks,
    /// Of two voters that a recovery has kept, one goes back to a copy from before that recovery.
    CopyFromBeforeRecovery,
    /// The only voter gets a second one, and then goes back to a copy that does not know it.
    ForgottenVoter,
    /// Between two looks of the checks, the only voter gets a wrong state, declares a sound read
    /// replica diverged, and loses power.
    WrongSoleVoter,
    /// A follower with a thin link falls behind.
    LaggingVoter,
    /// Other programs leave a follower room for its next entries, but less than the reserve.
    LittleSpace,
    /// Other programs take all inodes of a follower.
    NoInodes,
    /// A follower advertises the address of its neighbour. The others know the right one from their
    /// settings.
    WrongAddress,
    /// A follower advertises the address of its neighbour to clients.
    WrongClientAddress,
    /// One of three voters takes writes with this release, and is rolled back.
    Canary(Release),
}

impl Script {
    /// Fixes those choices of the seed that the script relies on.
    pub(crate) const fn fit(self, site: &mut Site) {
        match self {
            // A snapshot would give the voter another reason not to count.
            Self::LaggingVoter | Self::LittleSpace | Self::NoInodes => {
                site.takes_snapshots = false;
                site.reserved_bytes = LARGE_RESERVE;
            }
            Self::Canary(_) => site.takes_snapshots = true,
            _ => {}
        }
    }
}

impl<P: Product> Operator<'_, P> {
    /// Most scripts begin with two machines, which have the production settings.
    pub(crate) fn play(&mut self, script: Script) -> Step {
        let [first, second, third] = [1, 2, 3].map(NodeId);
        (self.size, self.is_manual) = match script {
            Script::SoleMemberGrows => (1, false),
            Script::InitialMembersGone => (2, false),
            Script::TwoEmptyVolumes | Script::WrongAddress => (3, false),
            _ => (2, true),
        };
        self.bootstraps_by_majority = matches!(script, Script::InitialMembersGone);
        self.has_name = self.is_manual;
        self.calm();
        self.install()?;
        match script {
            Script::MissingSecondVoter => {
                self.hang(second, Some("disk"));
                self.init(false)?;
                self.change(self.hosts(), Change::Remove(second))?;
                self.sell(second);
                self.size = 1;
            }
            Script::HangingFounder => {
                self.pass(1_000)?;
                self.hang(first, Some("disk"));
                if !self.init(false)? {
                    self.site.outside().count("an init gives up");
                }
            }
            Script::InterruptedRestore => {
                self.init_and_write()?;
                self.take_backup(first)?;
                self.hang(first, Some("disk"));
                if !self.start_over()? {
                    self.site.outside().count("a restore is interrupted");
                }
                self.stop(first);
                self.hang(first, None);
                self.boot(first);
                self.init_and_write()?;
            }
            Script::SlowWallClock => {
                self.set_clocks_forward();
                self.init_and_write()?;
                self.wipe(first);
                *lock(&self.site.clock_lead) = Duration::ZERO;
            }
            Script::EmptyLearner => {
                self.init_and_write()?;
                self.add(None, false)?;
                self.site.state().machine(third).is_firewalled = true;
                self.pass(2_000)?;
                self.wipe(first);
                self.pass(2_000)?;
            }
            Script::MovedSurvivors => {
                self.init_and_write()?;
                self.size = 4;
                self.repair()?;
                self.lose(third);
                self.lose(NodeId(4));
                for machine in [first, second] {
                    self.stop(machine);
                    self.move_away(machine);
                }
                self.size = 2;
            }
            Script::UnknownSurvivor => {
                self.init_and_write()?;
                self.add(None, true)?;
                self.pass(3_000)?;
                self.site.state().machine(third).is_firewalled = true;
                self.add(None, false)?;
                self.pass(3_000)?;
                self.lose(first);
                self.lose(second);
                self.pass(3_000)?;
                let plan = self
                    .product
                    .clone()
                    .plan_recovery(self.site.setup(third).host);
                let plan = self.wait(&self.begin(plan))?;
                if plan.is_ok_and(|it| it.recover_on == Some(NodeId(4))) {
                    self.site.outside().count("a seed leads to the longest log");
                }
            }
            Script::InvitedTwins => {
                self.init_and_write()?;
                let twins = [self.buy(None, false)?, self.buy(Some(third), false)?];
                twins.into_iter().for_each(|it| self.boot(it));
                self.pass(500)?;
                let additions = twins.map(|it| {
                    let add = Change::Add(third, self.site.setup(it).host);
                    self.begin(self.product.clone().change(self.hosts(), add))
                });
                for addition in &additions {
                    let _ = self.wait(addition)?;
                }
                for (machine, status) in self.statuses()? {
                    if status.id == third && status.cluster.is_some() {
                        self.lose(machine);
                        self.site.outside().count("a twin with a copy is lost");
                    }
                }
                self.size = 3;
                // Their tables get the address of the other twin.
                self.boot(first);
                self.boot(second);
            }
            Script::RemovedWhileEmpty => {
                self.init_and_write()?;
                self.add(None, false)?;
                self.site.state().machine(third).is_firewalled = true;
                self.pass(2_000)?;
                if self.change(self.hosts(), Change::Remove(third))? {
                    self.site.outside().count("an empty learner is removed");
                }
            }
            Script::InitialMembersGone => {
                self.add(None, false)?;
                self.add(None, false)?;
                self.repair()?;
                self.pass(3_000)?;
                self.change(self.hosts(), Change::Remove(first))?;
                self.lose(first);
                self.wipe(second);
            }
            Script::TwoEmptyVolumes => {
                self.repair()?;
                self.pass(3_000)?;
                self.stop(third);
                self.empty(second);
                self.wipe(first);
                self.boot(second);
                self.pass(15_000)?;
            }
            Script::SoleMemberGrows => {
                self.repair()?;
                self.add(None, false)?;
                self.repair()?;
                self.pass(3_000)?;
                self.stop(second);
                self.wipe(first);
                self.pass(15_000)?;
            }
            Script::LastSoundVoter => {
                self.init_three()?;
                self.take_on(Action::Diverge, first)?;
                self.write_in_turn(second, 16)?;
                self.change(self.hosts(), Change::Remove(third))?;
                self.sell(third);
                self.change(self.hosts(), Change::Transfer(Some(second)))?;
                self.pass(3_000)?;
                self.change(self.hosts(), Change::Remove(second))?;
            }
            Script::CopyFromBeforeRecovery => {
                self.init_and_write()?;
                self.copy(second)?;
                self.copy_or_go_back(second)?;
                self.pass(2_000)?;
                self.copy(first)?;
                self.repair()?;
                self.pass(2_000)?;
                self.copy_or_go_back(first)?;
            }
            Script::ForgottenVoter => {
                self.init_and_write()?;
                self.change(self.hosts(), Change::Remove(second))?;
                self.sell(second);
                self.pass(2_000)?;
                self.copy_volume(first, false)?;
                self.repair()?;
                self.stop(third);
                self.copy_or_go_back(first)?;
                // Each start begins a term. Otherwise the newer log of n3 would win an election.
                for _ in 0..4 {
                    self.pass(1_000)?;
                    self.boot(first);
                }
            }
            Script::WrongSoleVoter => {
                self.init_and_write()?;
                self.change(self.hosts(), Change::Remove(second))?;
                self.sell(second);
                self.size = 1;
                self.add(None, true)?;
                self.pass(3_000)?;
                self.take_on(Action::Diverge, first)?;
                // `Lab::pass` runs no checks, unlike `Operator::pass`.
                self.lab.pass(Duration::from_secs(3))?;
                self.lab.switch_off(first);
                self.pass(1_000)?;
                let replica = self.site.state().machine(third).status();
                if replica.is_some_and(|it| it.mark().is_some()) {
                    self.site.outside().count("a sound replica is marked");
                }
                self.boot(first);
            }
            Script::LaggingVoter => {
                self.init_three()?;
                self.site.state().is_sparing_links = true;
                let thin = self.follower();
                self.take_on(Action::ThinLink, thin)?;
                // Its own writes would be as slow on their way to the leader.
                let other = self.fleet().into_iter().find(|it| *it != thin);
                self.import(other.expect("the fleet has three machines"))?;
                self.settled_statuses()?;
            }
            Script::LittleSpace | Script::NoInodes => {
                self.init_three()?;
                let crowding = match script {
                    Script::NoInodes => Crowding::NoInodes,
                    _ => Crowding::FreeBytes(LARGE_RESERVE - 1),
                };
                self.crowd_disk(self.follower(), crowding);
                // Without inodes, the next segment of the log would end the follower.
                self.site.state().is_quiet = true;
                self.settled_statuses()?;
                self.site.state().is_quiet = false;
            }
            Script::WrongAddress | Script::WrongClientAddress => {
                self.init_three()?;
                let is_for_clients = matches!(script, Script::WrongClientAddress);
                let follower = self.follower();
                let neighbour = if follower == first { second } else { first };
                self.advertise(follower, self.site.setup(neighbour).host, is_for_clients);
                self.pass(3_000)?;
                self.settled_statuses()?;
            }
            Script::Canary(release) => {
                self.init_three()?;
                self.start_canary(third, release);
                self.pass(2_000)?;
                self.write_in_turn(third, 40)?;
                self.write_in_turn(first, 40)?;
            }
            Script::ThinLinks => {
                self.init_three()?;
                self.site.state().is_sparing_links = true;
                for machine in self.fleet() {
                    self.take_on(Action::ThinLink, machine)?;
                }
                let term = |it: &Self| {
                    it.site
                        .state()
                        .machine(first)
                        .status()
                        .map(|it| it.raft.term)
                };
                let before = term(self);
                self.write_in_turn(first, 130)?;
                if term(self) == before {
                    self.site.outside().count("thin links cause no election");
                }
            }
            Script::InitOmitsSurvivor => {
                self.init_and_write()?;
                self.stop(second);
                self.site.state().machine(second).is_listed = false;
                // The operator counts only its voters.
                self.site.state().machine(second).setup.is_read_replica = true;
                self.wipe(first);
                self.init_and_write()?;
            }
        }
        self.repair()
    }

    fn follower(&self) -> NodeId {
        let follows = |it: NodeStatus| it.raft.leader.is_some_and(|id| id != it.raft.id);
        self.machines(|it| it.status().is_some_and(follows))[0]
    }

    fn init_three(&mut self) -> Step {
        if self.is_manual {
            self.init_and_write()?;
        }
        self.size = 3;
        self.repair()?;
        // The inspection after a repair may have restarted a machine.
        self.pass(2_000)
    }

    fn init_and_write(&mut self) -> Step {
        self.init(false)?;
        self.pass(3_000)
    }
}
