//! An empty node without `quorate init`: it joins, or bootstraps from a list of initial members.
//!
//! The core agrees on such a bootstrap. This file only decides whether the core may try. It rests
//! on timeouts, so nodes that have all lost their disks cannot tell that from the first day.
//!
//! With a first state, every initial member reads it. The one with the lowest id writes it, and
//! bootstraps alone when all others have answered with the same checksum. They then join.

use std::mem::take;
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft_node::Founding;

use super::card::failures;
use super::{Action, Answer, FirstState, PAUSE, Phase, Refusal, Stage, Start, State, Target};

/// How long [`Founding::Auto`] waits for a seed that belongs to no initial member.
const MAX_SILENCE: Duration = Duration::from_secs(10);
/// How long the service tries to join. The members may start at the same time, and need a leader.
const JOIN_PATIENCE: Duration = Duration::from_secs(60);
/// The same for a node that was accepted before, and that the leader finds by itself.
const REJOIN_PATIENCE: Duration = Duration::from_secs(6);

/// How far an initial member is from letting its core bootstrap.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Charter {
    /// The end of the first survey.
    pub(super) since: Option<Instant>,
    /// The addresses that must say once that they have no cluster, and have not done so yet.
    pub(super) silent: Vec<String>,
    pub(super) is_allowed: bool,
}

impl Start {
    /// Whether the core would bootstrap as soon as it has heard all other initial members.
    pub fn needs_all_founders(&self) -> bool {
        self.founding == Founding::All
            && self.plan.is_listed()
            && !self.plan.is_sole()
            && self.first_state == FirstState::None
            && !matches!(self.state, State::Joining { .. })
    }

    pub(super) fn begin_without_data(&mut self) {
        let contacts = self.plan.contacts();
        if self.plan.has_first_state() && self.founding == Founding::Never {
            let why = "no backup or first state is used: `founding` is `never`, or the directory \
                       has a folder `damaged-*`";
            self.act(Action::Warn(why.to_owned()));
        }
        let uses_first_state = self.plan.has_first_state() && self.founding != Founding::Never;
        let asks_first = self.plan.kind.joins_before_node() && !contacts.is_empty();
        if uses_first_state || asks_first && self.plan.is_listed() {
            self.enter(State::Waiting, self.survey(contacts, Duration::ZERO));
        } else if asks_first {
            self.ask_contacts();
        } else {
            self.start_as_configured();
        }
    }

    /// Asks for a place at all addresses of the settings, before the Raft node starts.
    pub(super) fn ask_contacts(&mut self) {
        let content = &self.content;
        let has_joined = content.stage == Stage::Unadmitted && content.initial_members.is_empty();
        let patience = if has_joined && !self.plan.is_listed() {
            REJOIN_PATIENCE
        } else {
            JOIN_PATIENCE
        };
        let target = self.any_contact();
        let through = target.addresses.clone();
        self.enter(State::Asking { target }, Action::Join { through, patience });
    }

    pub(super) fn any_contact(&self) -> Target {
        Target {
            cluster: None,
            addresses: self.plan.contacts(),
        }
    }

    /// An initial member has looked for its cluster before the start of its Raft node.
    pub(super) fn on_list_survey(&mut self, answers: &[Answer]) {
        let member = self.member_among(answers);
        if self.plan.has_first_state() {
            return self.decide_on_first_state(member);
        }
        if member.is_some() {
            return self.ask_contacts();
        }
        // A wrong count loses no data: the core decides by itself whether it may bootstrap.
        let needed = match self.founding {
            Founding::Auto => answers.len().div_ceil(2),
            Founding::All => answers.len(),
            _ => usize::MAX,
        };
        if answers.iter().filter(|it| self.has_no_cluster(it)).count() >= needed {
            return self.check_seeds();
        }
        self.act(Action::Wait(format!(
            "this node has no data, and waits for the other initial members to tell whether the \
             cluster exists{}. If it has gone on without them, replace their list with seeds \
             (--join) that lead to its members",
            failures(answers)
        )));
        self.act(self.survey(self.plan.contacts(), PAUSE));
    }

    /// A first state is skipped if the cluster runs, and this node has only lost its disk.
    fn decide_on_first_state(&mut self, member: Option<String>) {
        if let Some(address) = member {
            self.act(Action::Warn(format!(
                "a cluster runs at {address}, so this member joins it, and uses no backup or \
                 first state"
            )));
            self.first_state = FirstState::Skipped;
            self.founding = Founding::Never;
            return self.start_as_configured();
        }
        let state = State::Preparing { empty: [].into() };
        let writes = self.is_lowest_listed();
        self.enter(state, Action::PrepareListed { writes });
    }

    pub(super) fn on_list_prepared(&mut self, result: Result<u32, String>) {
        match result {
            Ok(checksum) => {
                self.first_state = FirstState::Ready { checksum };
                self.founding = Founding::All;
                self.start_as_configured();
            }
            Err(why) => self.stop(Refusal::FirstState(why)),
        }
    }

    /// The Raft node of an initial member runs on a new disk.
    pub(super) fn on_charter_survey(
        &mut self,
        mut charter: Charter,
        answers: &[Answer],
        now: Instant,
    ) {
        let node = self.node.unwrap_or_default();
        if !node.is_new {
            self.act(Action::OpenGate);
            return self.continue_as_member(node.was_added);
        }
        if let Some(address) = self.lacks_first_state_of(answers) {
            return self.stop(Refusal::LacksFirstState { address });
        }
        if self.may_join() {
            if self.member_among(answers).is_some() {
                return self.give_up_charter();
            }
            if self.has_written_first_state()
                && let Err(why) = self.check_import(answers)
            {
                return self.stop(Refusal::FirstState(why));
            }
            for answer in answers.iter().filter(|answer| self.consents(answer)) {
                charter.silent.retain(|address| *address != answer.address);
            }
            if let Some(seeds) = self.seeds_against_bootstrap(answers)
                && !charter.is_allowed
            {
                charter.silent = seeds;
            }
            let waited = charter
                .since
                .map_or(Duration::ZERO, |since| now.since(since));
            let is_late = self.founding == Founding::Auto && waited >= MAX_SILENCE;
            if !charter.is_allowed && (charter.silent.is_empty() || is_late) {
                charter.is_allowed = true;
                self.allow_charter(&take(&mut charter.silent));
            }
            // Most bootstraps are over before the second survey.
            if charter.since.is_some() {
                self.report_charter(&charter.silent);
            }
        }
        charter.since.get_or_insert(now);
        let survey = self.survey(self.plan.contacts(), PAUSE);
        self.enter(State::Chartering(charter), survey);
    }

    fn give_up_charter(&mut self) {
        self.act(Action::Allow(Founding::Never));
        if self.has_written_first_state() {
            return self.stop(Refusal::ClusterAppeared);
        }
        self.act(Action::OpenGate);
        self.join_with_node(self.any_contact());
    }

    fn allow_charter(&mut self, silent: &[String]) {
        if !silent.is_empty() {
            self.act(Action::Warn(format!(
                "the `join` addresses {} have not answered for 10 s, so this member may bootstrap \
                 a new cluster. To wait for them, set `founding` (QUORATE_FOUND) to `all`",
                silent.join(", ")
            )));
        }
        if self.checksum().is_none() || self.has_written_first_state() {
            self.act(Action::Allow(self.founding));
        }
    }

    fn report_charter(&mut self, silent: &[String]) {
        let addresses = silent.join(", ");
        let awaited = if silent.is_empty() {
            "its cluster".to_owned()
        } else if self.checksum().is_some() {
            format!("{addresses} to start with the same first state or file in `restore`")
        } else {
            format!("an answer from another node at {addresses}")
        };
        self.act(Action::Wait(format!(
            "it has no data, and waits for {awaited}. `founding` (QUORATE_FOUND) is `{}`. It \
             counts as `never` beside a folder `damaged-*`. If the cluster has gone on without the \
             other initial members, name its members in `join` (QUORATE_JOIN)",
            self.founding
        )));
    }

    /// Whether a node has no cluster, and as an initial member the same first state.
    pub(super) fn consents(&self, answer: &Answer) -> bool {
        let is_listed = answer
            .id()
            .is_none_or(|id| self.plan.list.contains_key(&id));
        match answer.phase() {
            Phase::Empty { first_state } if is_listed => first_state == self.checksum(),
            _ => self.has_no_cluster(answer),
        }
    }

    /// The address of a node that waits with a first state, if this initial member has none. A
    /// majority of such members would bootstrap an empty cluster.
    pub(super) fn lacks_first_state_of(&self, answers: &[Answer]) -> Option<String> {
        let has_one = |it: &&Answer| {
            matches!(
                it.phase(),
                Phase::Empty {
                    first_state: Some(_)
                }
            )
        };
        let is_undecided = self.plan.is_listed()
            && self.first_state == FirstState::None
            && self.node.is_some_and(|node| node.is_new);
        let other = answers.iter().find(has_one).filter(|_| is_undecided)?;
        Some(other.address.clone())
    }

    /// The address of a node that belongs to a cluster.
    fn member_among(&self, answers: &[Answer]) -> Option<String> {
        let is_member = |it: &&Answer| it.cluster().is_some() && !self.has_no_cluster(it);
        Some(answers.iter().find(is_member)?.address.clone())
    }

    /// An address can lead to this node, whose new disk may have entries.
    pub(super) fn has_no_cluster(&self, answer: &Answer) -> bool {
        match answer.phase() {
            Phase::Empty { .. } => true,
            Phase::Member(cluster) => cluster.id.is_none() && answer.id() == Some(self.plan.id),
            Phase::Loading | Phase::Undecided | Phase::Damaged | Phase::Initializing => false,
        }
    }

    /// Whether an empty initial member asks a running cluster for a place.
    pub(super) fn may_join(&self) -> bool {
        self.plan.replaces_itself
            || !self.plan.seeds.is_empty()
            || self.founding == Founding::Never
            || self.first_state != FirstState::None
    }

    pub(super) const fn checksum(&self) -> Option<u32> {
        match self.first_state {
            FirstState::Ready { checksum } => Some(checksum),
            FirstState::None | FirstState::Skipped => None,
        }
    }

    pub(super) fn has_written_first_state(&self) -> bool {
        self.checksum().is_some() && self.is_lowest_listed()
    }

    fn is_lowest_listed(&self) -> bool {
        self.plan.list.keys().next() == Some(&self.plan.id)
    }
}
