//! The real machines of a search, numbered. A state of the world then is a few numbers, and each
//! step of a machine is computed once.

use std::collections::HashMap;
use std::hash::Hash;

use quorate_clocks::Instant;
use quorate_raft_node::NodeId;

use super::super::tests::manual;
use super::super::*;
use super::MAX_NODES;

/// The card of each node in a survey. `None` for a node that is missing from DNS.
pub(super) type Seen = [Option<u16>; MAX_NODES];

/// What the driver of a machine reports.
#[derive(Clone, Copy, Eq, Hash, PartialEq)]
pub(super) enum Input {
    Opened {
        stage: Stage,
        has_file: bool,
    },
    Surveyed(Seen),
    Prepared,
    Joined {
        is_accepted: bool,
    },
    /// The end of an action without a result.
    Executed,
    Request {
        nonce: u64,
        attempt: u8,
        nodes: u8,
    },
}

/// An action that changes the world, or that asks it.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) enum Step {
    Open,
    Discard,
    Prepare,
    Survey {
        asks: bool,
    },
    /// Through this node.
    Join(usize),
    StartNode {
        may_bootstrap: bool,
    },
    Campaign,
    FinishBootstrap,
    Idle,
}

struct Numbered<T> {
    all: Vec<T>,
    numbers: HashMap<T, u16>,
}

impl<T: Clone + Eq + Hash> Numbered<T> {
    fn new() -> Self {
        Self {
            all: Vec::new(),
            numbers: HashMap::new(),
        }
    }

    fn number(&mut self, value: T) -> u16 {
        *self.numbers.entry(value).or_insert_with_key(|value| {
            self.all.push(value.clone());
            u16::try_from(self.all.len() - 1).unwrap()
        })
    }
}

pub(super) struct Machines {
    kind: Kind,
    nodes: u32,
    /// Each with the step that it waits for.
    machines: Numbered<(Start, Step)>,
    cards: Numbered<Card>,
    inputs: HashMap<(u16, Input, Option<Standing>), u16>,
    shown: HashMap<(u16, Option<Standing>), u16>,
}

impl Machines {
    pub(super) fn new(kind: Kind, nodes: usize) -> Self {
        Self {
            kind,
            nodes: nodes as u32,
            machines: Numbered::new(),
            cards: Numbered::new(),
            inputs: HashMap::new(),
            shown: HashMap::new(),
        }
    }

    pub(super) fn start(&mut self, node: usize, nonce: u64) -> u16 {
        self.settle(Start::new(manual(self.kind, node as u64), nonce))
    }

    pub(super) fn get(&self, machine: u16) -> (&Start, Step) {
        let (start, step) = &self.machines.all[usize::from(machine)];
        (start, *step)
    }

    /// Whether the machine works on a request to initialize.
    pub(super) fn is_initializing(&self, machine: u16) -> bool {
        self.get(machine).0.open_request().is_some()
    }

    /// The attempt that the machine works on.
    pub(super) fn attempt(&self, machine: u16) -> Option<u8> {
        let request = self.get(machine).0.open_request()?;
        Some(request.attempt as u8)
    }

    pub(super) fn card(&mut self, machine: u16, node: Option<Standing>) -> u16 {
        let start = &self.machines.all[usize::from(machine)].0;
        let card = || self.cards.number(start.card(node.as_ref()));
        *self.shown.entry((machine, node)).or_insert_with(card)
    }

    pub(super) fn feed(&mut self, machine: u16, input: Input, node: Option<Standing>) -> u16 {
        if let Some(next) = self.inputs.get(&(machine, input, node)) {
            return *next;
        }
        let (mut start, step) = self.machines.all[usize::from(machine)].clone();
        let next = if let Input::Request {
            nonce,
            attempt,
            nodes,
        } = input
        {
            let request = InitRequest {
                nonce,
                attempt: attempt.into(),
                nodes: nodes.into(),
                from: None,
                after: None,
            };
            start.request_init(request, node.as_ref());
            self.machines.number((start, step))
        } else {
            if let Some(event) = self.event(input) {
                start.handle(event, node, Instant::ORIGIN);
            }
            self.settle(start)
        };
        self.inputs.insert((machine, input, node), next);
        next
    }

    fn event(&self, input: Input) -> Option<Event> {
        Some(match input {
            Input::Opened { stage, has_file } => Event::Opened(Disk::Sound(Content {
                stage,
                bootstrap_size: has_file.then_some(self.nodes),
                is_new: stage != Stage::Used,
                ..Content::default()
            })),
            Input::Surveyed(seen) => {
                let answer = |(node, card): (usize, Option<u16>)| {
                    Some(Answer {
                        address: NodeId(node as u64).to_string(),
                        card: Ok(self.cards.all[usize::from(card?)].clone()),
                    })
                };
                Event::Surveyed(seen.into_iter().enumerate().filter_map(answer).collect())
            }
            Input::Prepared => Event::Prepared(Ok(0)),
            Input::Joined { is_accepted: true } => Event::Joined(Joined::Done),
            Input::Joined { is_accepted: false } => Event::Joined(Joined::Later(String::new())),
            Input::Executed | Input::Request { .. } => return None,
        })
    }

    /// Skips the actions that neither a disk nor another node can notice.
    fn settle(&mut self, mut start: Start) -> u16 {
        let step = loop {
            break match start.poll_action() {
                None => Step::Idle,
                Some(Action::Open) => Step::Open,
                Some(Action::Discard) => Step::Discard,
                Some(Action::PrepareInit { .. }) => Step::Prepare,
                Some(Action::Survey { addresses, .. }) => Step::Survey {
                    asks: !addresses.is_empty(),
                },
                // The name of the seeds leads to any node, such as the first.
                Some(Action::Join { through, .. }) => {
                    Step::Join(through[0][1..].parse().unwrap_or(0))
                }
                Some(Action::StartNode(role)) => Step::StartNode {
                    may_bootstrap: role.founding != Founding::Never,
                },
                Some(Action::Campaign) => Step::Campaign,
                Some(Action::FinishBootstrap) => Step::FinishBootstrap,
                Some(Action::Wait(_) | Action::Warn(_) | Action::OpenGate) => continue,
                Some(Action::Suggest { .. } | Action::Announce { .. }) => continue,
                Some(other) => panic!("{other:?} in {start:?}"),
            };
        };
        self.machines.number((start, step))
    }
}
