//! Starting the Raft node, and what is left to decide while it runs: getting a vote, finding
//! members that have moved, and noticing a split brain.

use std::time::Duration;

use quorate_raft_node::Founding;

use super::listed::Charter;
use super::manual::{JOIN_PATIENCE, Sight, sight};
use super::opening::other_cluster;
use super::{
    Action, Answer, FirstState, Joined, PAUSE, Refusal, Role, Stage, Standing, Start, State, Target,
};

/// The time between two attempts of a `Member` to get its vote.
const JOIN_PAUSE: Duration = Duration::from_millis(100);
/// The time between two looks at a running node.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The same while writes wait for the second voter.
const BOOTSTRAP_PAUSE: Duration = Duration::from_millis(50);

impl Start {
    /// The service has asked for a place before the start of its Raft node.
    pub(super) fn on_asked(&mut self, target: Target, joined: Joined) {
        let has_run = self.content.stage == Stage::Unadmitted;
        match joined {
            Joined::Done if has_run => self.start_as_configured(),
            Joined::Done | Joined::Unconfirmed => self.make_room_to_join(target),
            Joined::Later(why) if self.plan.is_manual() => {
                self.act(Action::Wait(why));
                self.wait_for_cluster(PAUSE);
            }
            // It may have a seat from the bootstrap, which the cluster needs to elect a leader. Or
            // it has joined before, and the leader finds it.
            Joined::Later(why) | Joined::Refused(why) if has_run => {
                self.act(Action::Warn(why));
                self.check_seeds();
            }
            Joined::Later(why) | Joined::Refused(why) => self.stop(Refusal::NotJoined(why)),
        }
    }

    pub(super) fn make_room_to_join(&mut self, target: Target) {
        if self.is_damaged {
            self.enter(State::Replacing { target }, Action::SetAside);
        } else {
            self.start_to_join(target);
        }
    }

    /// Starts an empty node for a cluster that exists. It can never bootstrap.
    pub(super) fn start_to_join(&mut self, target: Target) {
        let has_place = self.plan.kind.joins_before_node();
        self.act(Action::StartNode(Role {
            initial_members: Vec::new(),
            founding: Founding::Never,
            waits_for_seat: !has_place,
            is_gated: !has_place,
            has_unlisted_members: false,
        }));
        if !has_place {
            self.join_with_node(target);
        } else if self.plan.is_manual() {
            self.watch_join(Some(target));
        } else {
            self.keep_running();
        }
    }

    /// Starts the node with the list of its settings, if its log agrees.
    pub(super) fn start_as_configured(&mut self) {
        let is_listed = self.plan.is_listed();
        let mut role = Role {
            initial_members: Vec::new(),
            founding: self.founding,
            waits_for_seat: false,
            is_gated: false,
            has_unlisted_members: self.has_unlisted_members,
        };
        if is_listed && !self.content.has_other_list {
            role.initial_members.extend(self.plan.list.keys());
        }
        if self.plan.kind.joins_before_node() {
            self.act(Action::StartNode(role));
            return self.keep_running();
        }
        // Raft must not meet the other initial members before they have agreed on the first state.
        let compares_states = self.checksum().is_some() && !self.plan.contacts().is_empty();
        if compares_states || !self.plan.further_seeds().is_empty() {
            role.founding = Founding::Never;
        }
        role.waits_for_seat = self.may_join() && !self.has_written_first_state();
        role.is_gated = compares_states || !is_listed && self.content.stage != Stage::Used;
        self.act(Action::StartNode(role));
        let is_new = self.content.is_new || self.content.stage == Stage::Unused;
        if is_listed && is_new && !self.has_seen_cluster() {
            self.begin_charter();
        } else {
            self.continue_as_member(self.content.was_added);
        }
    }

    fn begin_charter(&mut self) {
        // The core asks the other initial members itself, but cannot compare first states.
        let state = State::Chartering(Charter {
            since: None,
            silent: match self.checksum() {
                Some(_) => self.plan.contacts(),
                None => self.plan.further_seeds(),
            },
            is_allowed: false,
        });
        self.enter(state, self.survey(self.plan.contacts(), Duration::ZERO));
    }

    /// Whether the node has skipped its first state for a cluster, and must not bootstrap without.
    fn has_seen_cluster(&self) -> bool {
        self.first_state == FirstState::Skipped && self.founding == Founding::Never
    }

    /// A `Member` that `was_added` may have stopped before its promotion, whatever its settings
    /// are.
    pub(super) fn continue_as_member(&mut self, was_added: bool) {
        if !self.plan.is_listed() || self.may_join() || was_added {
            self.join_with_node(self.any_contact());
        } else {
            self.keep_running();
        }
    }

    pub(super) fn join_with_node(&mut self, target: Target) {
        let join = Action::Join {
            through: target.addresses.clone(),
            patience: JOIN_PATIENCE,
        };
        let target = Some(target);
        self.enter(State::Joining { target }, join);
    }

    pub(super) fn on_join_round(&mut self, target: Option<Target>, joined: Joined) {
        match joined {
            Joined::Done if self.plan.kind.joins_before_node() => self.watch_join(target),
            Joined::Done => self.keep_running(),
            Joined::Unconfirmed => self.watch_join(target),
            Joined::Refused(why) if !self.plan.kind.joins_before_node() => {
                self.stop(Refusal::NotJoined(why));
            }
            Joined::Later(why) | Joined::Refused(why) => {
                self.act(Action::Wait(why));
                // No cluster has accepted the service, so it asks again after the next survey.
                self.watch_join(target.filter(|_| !self.plan.kind.joins_before_node()));
            }
        }
    }

    /// Surveys if the cluster may be gone, or if its members may have moved.
    fn watch_join(&mut self, target: Option<Target>) {
        let needs_survey = self.node.is_none_or(|node| {
            if node.is_new {
                self.plan.is_manual() || self.plan.is_listed()
            } else {
                !node.cluster.has_leader
            }
        });
        let mut addresses = self.plan.contacts();
        addresses.retain(|_| needs_survey);
        let has_target = target.is_some() && !self.plan.kind.joins_before_node();
        let survey = self.survey(addresses, if has_target { JOIN_PAUSE } else { PAUSE });
        self.enter(State::Joining { target }, survey);
    }

    pub(super) fn on_joining_survey(&mut self, target: Option<Target>, answers: &[Answer]) {
        let node = self.node.unwrap_or_default();
        self.look_for_leader(&node, answers);
        self.finish_bootstrap(&node);
        if let Some(address) = self.lacks_first_state_of(answers) {
            return self.stop(Refusal::LacksFirstState { address });
        }
        if self.plan.kind.joins_before_node() && !node.is_empty() {
            return self.keep_running();
        }
        if self.plan.is_manual() && node.is_empty() {
            return self.follow_sight(target, answers);
        }
        let is_gone = answers.iter().all(|answer| self.has_no_cluster(answer));
        if self.plan.is_listed() && node.is_empty() && is_gone {
            if self.has_seen_cluster() {
                return self.stop(Refusal::ClusterVanished);
            }
            return self.begin_charter();
        }
        // A name may lead to other nodes, too. Prefer the addresses of this node's own cluster.
        let is_peer = |it: &&Answer| {
            it.cluster()
                .is_some_and(|it| it.is_related_to(&node.cluster))
        };
        let peers = Vec::from_iter(answers.iter().filter(is_peer).map(|it| it.address.clone()));
        let mut target = target.unwrap_or_else(|| self.any_contact());
        if self.plan.is_manual() && !peers.is_empty() {
            target.addresses = peers;
        }
        self.join_with_node(target);
    }

    /// An empty node joins the cluster that its seeds show now. That may be a recovered or a new
    /// one.
    fn follow_sight(&mut self, asked: Option<Target>, answers: &[Answer]) {
        let has_place = self.plan.kind.joins_before_node();
        match sight(answers) {
            Sight::Led(seen) => match asked {
                Some(asked) if has_place && asked.cluster == seen.cluster => {
                    self.watch_join(Some(asked));
                }
                _ => self.join_with_node(seen),
            },
            Sight::Unusable(why) => {
                self.act(Action::Wait(why));
                self.watch_join(asked);
            }
            Sight::Nothing => {
                let why = "the cluster that this node has begun to join does not answer";
                self.act(Action::Wait(why.to_owned()));
                self.watch_join(None);
            }
        }
    }

    /// Looks at the node now and then, unless no look could change anything.
    pub(super) fn keep_running(&mut self) {
        self.state = State::Running;
        let mut addresses = self.plan.contacts();
        addresses.retain(|_| self.may_join());
        if addresses.is_empty() && self.bootstrap_size.is_none() {
            return;
        }
        if self.bootstrap_size.is_some() && self.node.is_some_and(|node| node.cluster.has_leader) {
            // A silent seed must not delay the first write.
            return self.act(self.survey(Vec::new(), BOOTSTRAP_PAUSE));
        }
        let needs_survey = self.node.is_none_or(|node| {
            !node.cluster.has_leader || node.is_only_member && !self.has_reported_split_brain
        });
        addresses.retain(|_| needs_survey);
        let pause = self.bootstrap_size.map_or(LOOK_EVERY, |_| BOOTSTRAP_PAUSE);
        self.act(self.survey(addresses, pause));
    }

    pub(super) fn on_running_survey(&mut self, answers: &[Answer]) {
        let node = self.node.unwrap_or_default();
        self.look_for_leader(&node, answers);
        self.finish_bootstrap(&node);
        if node.is_only_member
            && node.cluster.id.is_some()
            && !self.has_reported_split_brain
            && let Some(address) = other_cluster(&node.cluster, answers)
        {
            self.has_reported_split_brain = true;
            self.act(Action::Warn(format!(
                "this node is alone, and its options name a node of another cluster, {address}. \
                 Keep one cluster, and let the other nodes join it with empty directories"
            )));
        }
        // A recovery can take the vote away, and so can a late request of an earlier disk.
        if node.is_learner && node.cluster.has_leader && !self.plan.kind.joins_before_node() {
            return self.join_with_node(self.any_contact());
        }
        self.keep_running();
    }

    fn finish_bootstrap(&mut self, node: &Standing) {
        let is_complete = |nodes: &mut u32| node.cluster.voters >= (*nodes).min(2);
        if self.bootstrap_size.take_if(is_complete).is_some() {
            self.act(Action::FinishBootstrap);
        }
    }

    /// All addresses in the log may be outdated, and only a leader could correct them. That leader
    /// may not know this node's address, or may not list the node at all.
    fn look_for_leader(&mut self, node: &Standing, answers: &[Answer]) {
        let follows_strangers = self.plan.kind.follows_strangers();
        if node.cluster.has_leader || node.is_new && follows_strangers {
            return;
        }
        let mut through = Vec::new();
        for answer in answers {
            let theirs = answer.cluster().unwrap_or_default();
            let process = answer.card.as_ref().ok().and_then(|card| card.process);
            let has_name = process.is_some_and(|it| it.name == self.plan.name);
            let may_be_peer = match (node.cluster.id, theirs.id) {
                (Some(_), Some(_)) => theirs.is_related_to(&node.cluster),
                // A node without a cluster id can compare only the name, as it did to join.
                (None, _) if !follows_strangers => answer.cluster().is_some() && has_name,
                (_, theirs) => theirs.is_none() && follows_strangers,
            };
            if let Some(id) = answer.id().filter(|id| *id != self.plan.id && may_be_peer) {
                let address = answer.address.clone();
                self.act(Action::Suggest { id, address });
                // Only its own cluster may tell a node with entries to give them up.
                let is_own = theirs.id.is_some() && theirs.id == node.cluster.id;
                if theirs.has_leader && (is_own || !node.has_entries) {
                    through.push(answer.address.clone());
                }
            }
        }
        if !through.is_empty() {
            self.act(Action::Announce { through });
        }
    }
}
