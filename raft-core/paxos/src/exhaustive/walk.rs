//! Random walks: far longer than the search can go, but they do not visit everything.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_clocks::{NodeId, SplitMix64};

use super::history::History;
use super::node::{Input, Node, Noticed};
use super::{Ask, BOUNDS, Bounds};
use crate::{Message, Read};

/// The number of operations in a walk.
const ASKS: usize = 12;

struct Walk {
    random: SplitMix64,
    bounds: Bounds,
    nodes: [Node; 4],
    history: History,
    /// Each message once. It may arrive late, again, or never.
    network: Vec<(NodeId, NodeId, Message)>,
    asked: usize,
    /// The events, if they are to be told.
    told: Option<String>,
}

/// Lets four nodes do random things, and then lets all messages arrive. All operations must end
/// then.
pub(super) fn walk(seed: u64, has_replacement: bool) {
    if Walk::new(seed, has_replacement, None).run().is_err() {
        let mut walk = Walk::new(seed, has_replacement, Some(String::new()));
        let wrong = walk.run().expect_err("the same happens again");
        panic!("seed {seed}: {wrong}\n{}", walk.told.unwrap_or_default());
    }
}

impl Walk {
    fn new(seed: u64, has_replacement: bool, told: Option<String>) -> Self {
        let mut random = SplitMix64::new(seed);
        let asks = (0..ASKS).map(|at| {
            let ask = match random.below(12) {
                _ if has_replacement && at == ASKS / 3 => Ask::Replace,
                0..2 => Ask::Write,
                2..6 => Ask::Swap,
                6..8 => Ask::Load(Read::Newest),
                8 => Ask::Load(Read::Settled),
                9 => Ask::Delete,
                _ => Ask::DeleteSeen,
            };
            (random.below(3) as u8 + 1, ask)
        });
        let asks: Vec<(u8, Ask)> = asks.collect();
        Self {
            bounds: Bounds {
                waiting_writes: random.below(3) as usize,
                asks: asks.leak(),
                ..BOUNDS
            },
            random,
            nodes: [1, 2, 3, 4].map(|id| Node::new(NodeId(id))),
            history: History::default(),
            network: Vec::new(),
            asked: 0,
            told,
        }
    }

    fn run(&mut self) -> Result<(), String> {
        for _ in 0..self.random.below(1_000) {
            self.step(false)?;
        }
        let mut steps = 0;
        while self.asked < ASKS || self.nodes.iter().any(|node| !node.asked.is_empty()) {
            self.step(true)?;
            steps += 1;
            if steps > 10_000 {
                return Err(format!("an operation does not end: {:?}", self.nodes));
            }
        }
        Ok(())
    }

    fn step(&mut self, is_calm: bool) -> Result<(), String> {
        let at = self.random.index(4);
        let node = &self.nodes[at];
        match self.random.below(20) {
            0 if !is_calm && node.paxos.members.epoch() > 0 && self.random.one_in(4) => {
                let written = self.random.below(node.writing.len() as u64 + 1);
                self.let_happen(at, Input::Crash(written as u8))
            }
            0 if self.asked < ASKS => {
                let (node, ask) = self.bounds.asks[self.asked];
                self.asked += 1;
                self.let_happen(usize::from(node) - 1, Input::Ask(self.asked as u8 - 1, ask))
            }
            1 => self.let_happen(at, Input::Expire(true)),
            2 => self.let_happen(at, Input::Expire(false)),
            3 => self.let_happen(at, Input::Remove),
            4..8 => self.let_happen(at, Input::Written),
            _ if self.network.is_empty() => Ok(()),
            _ => {
                let index = self.random.index(self.network.len());
                let is_last = is_calm || self.random.one_in(2);
                let (from, to, message) = if is_last {
                    self.network.swap_remove(index)
                } else {
                    self.network[index].clone()
                };
                if !is_calm && self.random.one_in(8) {
                    return Ok(());
                }
                self.let_happen(to.0 as usize - 1, Input::Deliver(from, &message))
            }
        }
    }

    fn let_happen(&mut self, at: usize, input: Input<'_>) -> Result<(), String> {
        if let Some(told) = &mut self.told {
            *told += &format!("n{}: {input:?}\n", at + 1);
        }
        let (next, noticed) = self.nodes[at].after(input, &self.bounds)?;
        let Noticed { sent, begun, ended } = noticed;
        self.nodes[at] = next;
        for transmit in sent {
            let message = (NodeId(at as u64 + 1), transmit.to, transmit.message);
            if !self.network.contains(&message) {
                self.network.push(message);
            }
        }
        if let Some((number, change)) = begun {
            self.history.begin(usize::from(number), change);
        }
        let has_ended = !ended.is_empty();
        for (number, outcome) in ended {
            self.history.end(usize::from(number), outcome);
        }
        if has_ended && !self.history.is_linearizable() {
            return Err(format!("not linearizable: {:?}", self.history));
        }
        Ok(())
    }
}
