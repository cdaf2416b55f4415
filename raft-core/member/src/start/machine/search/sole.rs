//! Tries every order of events on the real start machine of a sole initial member, node 1.
//!
//! The nodes 2 and 3 join whenever a member takes them. Each node can lose its disk at any time,
//! and can be silent in any survey. The operator can give node 1 seeds before each of its starts.
//! Raft is abstract: a node that may bootstrap does so at once.

use std::collections::HashSet;

use quorate_clocks::Instant;
use quorate_raft_node::{Founding, NodeId};

use super::super::tests::sole;
use super::super::*;

/// The settings of node 1. The operator changes them only in this order.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
enum Seeds {
    None,
    /// Beside its list, a name that leads to node 1 itself.
    OwnName,
    BesideList,
    InPlaceOfList,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
struct World {
    seeds: Seeds,
    /// Whether each node has the data.
    has_data: [bool; 3],
    /// Whether the log of node 1 has another member.
    has_grown: bool,
    start: Start,
    runs_raft: bool,
}

fn plan(kind: Kind, seeds: Seeds) -> Plan {
    let mut plan = sole(kind);
    plan.seeds = match seeds {
        Seeds::None => Vec::new(),
        Seeds::OwnName => vec!["name-1".to_owned()],
        Seeds::BesideList | Seeds::InPlaceOfList => vec!["at-2".to_owned(), "at-3".to_owned()],
    };
    if seeds == Seeds::InPlaceOfList {
        plan.bootstrap = Bootstrap::Never;
        plan.list.clear();
    }
    plan
}

impl World {
    fn restarted(&self, seeds: Seeds) -> Self {
        Self {
            seeds,
            start: Start::new(plan(self.start.plan.kind, seeds), 0),
            runs_raft: false,
            ..*self
        }
    }

    fn standing(&self) -> Option<Standing> {
        self.runs_raft.then(|| Standing {
            is_new: !self.has_data[0],
            has_entries: self.has_data[0],
            is_only_member: !self.has_grown,
            ..Standing::default()
        })
    }

    fn content(&self) -> Content {
        if !self.has_data[0] {
            return Content::default();
        }
        Content {
            stage: Stage::Used,
            members: (1..=1 + u64::from(self.has_grown)).map(NodeId).collect(),
            ..Content::default()
        }
    }

    /// The last character of an address is the id of its node.
    fn answer(&self, address: &str, is_silent: bool) -> Answer {
        let id: u8 = address[address.len() - 1..].parse().unwrap();
        let phase = if self.has_data[usize::from(id) - 1] {
            Phase::Member(Cluster::of_older_release(Some(7), None))
        } else {
            Phase::Empty { first_state: None }
        };
        let card = Card {
            id: Some(NodeId(id.into())),
            process: None,
            phase,
            seats: None,
        };
        Answer {
            address: address.to_owned(),
            card: (!is_silent).then_some(card).ok_or_else(String::new),
        }
    }

    fn after(&self, event: Event) -> Self {
        let mut next = self.clone();
        next.start.handle(event, self.standing(), Instant::ORIGIN);
        next
    }

    /// Node 1 executes its actions up to the next one with a result. Its disk and the others do not
    /// change between a survey and the bootstrap that it allows.
    fn execute(mut self) -> Vec<Self> {
        while let Some(action) = self.start.poll_action() {
            let rule = match action {
                Action::Open => {
                    return vec![self.after(Event::Opened(Disk::Sound(self.content())))];
                }
                Action::Survey { addresses, .. } => {
                    let survey = |silent: u32| {
                        let asked = addresses.iter().enumerate();
                        let answers = asked.map(|(at, it)| self.answer(it, silent >> at & 1 == 1));
                        self.after(Event::Surveyed(answers.collect())).settled()
                    };
                    return (0..1 << addresses.len()).map(survey).collect();
                }
                Action::Join { .. } => {
                    return vec![self.after(Event::Joined(Joined::Later(String::new())))];
                }
                Action::StartNode(role) => {
                    self.runs_raft = true;
                    (!role.initial_members.is_empty()).then_some(role.founding)
                }
                _ => None,
            };
            self.allow(rule);
        }
        vec![self]
    }

    /// Executes the permission to bootstrap that a survey has given.
    fn settled(mut self) -> Self {
        if let Some(&Action::Allow(rule)) = self.start.actions.front() {
            self.allow(Some(rule));
        }
        self
    }

    fn allow(&mut self, rule: Option<Founding>) {
        if !self.has_data[0] && rule.is_some_and(|it| it != Founding::Never) {
            assert_eq!(self.has_data, [false; 3], "a second cluster: {self:?}");
            self.has_data[0] = true;
        }
    }

    fn successors(&self) -> Vec<Self> {
        let mut all = self.clone().execute();
        let choices: &[_] = match self.start.plan.kind {
            Kind::Service => &[Seeds::None, Seeds::InPlaceOfList],
            Kind::Member => &[
                Seeds::None,
                Seeds::OwnName,
                Seeds::BesideList,
                Seeds::InPlaceOfList,
            ],
        };
        for &seeds in choices.iter().filter(|it| **it >= self.seeds) {
            let mut wiped = self.restarted(seeds);
            all.push(wiped.clone());
            wiped.has_data[0] = false;
            wiped.has_grown = false;
            all.push(wiped);
        }
        let takes = |node| self.start.check_newcomer(NodeId(2), &node).is_ok();
        let first_takes = self.has_data[0] && self.standing().is_some_and(takes);
        for other in [1, 2] {
            if self.has_data[other] || first_takes || self.has_data[3 - other] {
                let mut next = self.clone();
                next.has_data[other] = !self.has_data[other];
                next.has_grown |= self.has_data[0] && next.has_data[other];
                all.push(next);
            }
        }
        all
    }
}

/// Every world that can follow `first`.
fn search(first: World) -> HashSet<World> {
    let mut open = vec![first];
    let mut visited = HashSet::new();
    while let Some(world) = open.pop() {
        let new = world.successors().into_iter();
        open.extend(new.filter(|it| visited.insert(it.clone())));
    }
    visited
}

fn first_day(kind: Kind) -> World {
    World {
        seeds: Seeds::None,
        has_data: [false; 3],
        has_grown: false,
        start: Start::new(plan(kind, Seeds::None), 0),
        runs_raft: false,
    }
}

#[test]
fn a_sole_initial_member_creates_no_cluster_beside_one_with_data() {
    for kind in super::KINDS {
        let worlds = search(first_day(kind));
        assert!(worlds.iter().any(|it| it.has_data == [true; 3]));
    }
}

#[test]
fn a_node_that_has_grown_without_seeds_does_not_start() {
    for kind in super::KINDS {
        let grown = World {
            has_data: [true; 3],
            has_grown: true,
            ..first_day(kind)
        };
        let opened = grown.execute().remove(0);
        let first = opened.start.actions.front();
        let is_refused = matches!(first, Some(Action::Stop(Refusal::LacksSeeds(_))));
        assert!(is_refused, "{first:?}");
    }
}

/// With the rule of the majority, a silent seed counts as empty after some seconds.
#[test]
fn the_default_rule_waits_for_every_answer() {
    let mut settings = crate::Settings::new(NodeId(1), "data", "at-1");
    settings.founders = [(NodeId(1), "at-1".to_owned())].into();
    settings.join = vec!["at-2".to_owned()];
    let mut world = World {
        has_data: [false, true, false],
        start: Start::new(settings.plan(1), 0),
        ..first_day(Kind::Member)
    };
    world = world.execute().remove(0);
    world.runs_raft = true;
    for hour in 0..3 {
        world.start.actions.clear();
        let silence = Event::Surveyed(vec![world.answer("at-2", true)]);
        let now = Instant::from_millis(hour * 3_600_000);
        world.start.handle(silence, world.standing(), now);
        let allows = |it: &Action| matches!(it, Action::Allow(_));
        assert!(!world.start.actions.iter().any(allows), "{world:?}");
    }
}
