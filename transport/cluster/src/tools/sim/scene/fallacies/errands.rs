//! A client (n1) asks a server (n2) many questions, one message at a time.

use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_sim::{Link, World};

use crate::tools::sim::scene::node::{Behaviour, Node, Simulated, act, new_world, run_until};

pub(super) const CLIENT: NodeId = NodeId(1);
pub(super) const SERVER: NodeId = NodeId(2);

#[derive(Clone, Debug, Hash)]
pub(super) enum Message {
    /// `number` counts messages from 1. Each one holds `questions` questions.
    Ask {
        number: u64,
        questions: u64,
    },
    Answer {
        number: u64,
        questions: u64,
    },
}

#[derive(Clone, Debug)]
pub(super) struct Errands {
    pub(super) questions: u64,
    pub(super) per_message: u64,
    pub(super) timeout: Duration,
    /// Whether to ask again after the timeout. Otherwise the question stays unanswered.
    pub(super) retries: bool,
    number: u64,
    since: Instant,
    pub(super) sent: u64,
    pub(super) answered: u64,
    pub(super) slowest: Duration,
    /// When the last question was answered or abandoned.
    pub(super) finished: Option<Instant>,
}

impl Errands {
    pub(super) fn new(questions: u64, per_message: u64, timeout: Duration, retries: bool) -> Self {
        Self {
            questions,
            per_message,
            timeout,
            retries,
            number: 0,
            since: Instant::ORIGIN,
            sent: 0,
            answered: 0,
            slowest: Duration::ZERO,
            finished: None,
        }
    }

    fn ask(&mut self, node: &mut Node<Message>) {
        self.sent += 1;
        let number = self.number;
        let questions = self.per_message;
        node.send(SERVER, Message::Ask { number, questions });
        node.wake_in(self.timeout);
    }

    fn next(&mut self, node: &mut Node<Message>) {
        self.number += 1;
        self.since = node.now;
        if self.number > self.questions / self.per_message {
            node.sleep();
            self.finished = Some(node.now);
        } else {
            self.ask(node);
        }
    }
}

impl Behaviour for Errands {
    type Message = Message;

    fn on_message(&mut self, from: NodeId, message: Message, node: &mut Node<Message>) {
        match message {
            Message::Ask { number, questions } => {
                node.send(from, Message::Answer { number, questions })
            }
            // A question that was asked twice may be answered twice.
            Message::Answer { number, .. } if number != self.number => {}
            Message::Answer { questions, .. } => {
                self.answered += questions;
                self.slowest = self.slowest.max(node.now.since(self.since));
                self.next(node);
            }
        }
    }

    fn on_timer(&mut self, node: &mut Node<Message>) {
        if self.number > 0 && self.retries {
            self.ask(node);
        } else {
            self.next(node);
        }
    }

    fn label(&self, message: &Message) -> String {
        let (noun, number, questions) = match *message {
            Message::Ask { number, questions } => ("question", number, questions),
            Message::Answer { number, questions } => ("answer", number, questions),
        };
        match questions {
            1 => format!("{noun} {number}"),
            _ => format!("{questions} {noun}s"),
        }
    }
}

/// Asks all questions over a link with the same properties in both directions.
pub(super) fn run(errands: Errands, link: Link) -> World<Simulated<Errands>> {
    let mut world = new_world(errands, 2);
    world.set_link(CLIENT, SERVER, Some(link));
    world.set_link(SERVER, CLIENT, Some(link));
    act(&mut world, CLIENT, |_, node| node.wake_in(Duration::ZERO));
    run_until(&mut world, 10_000_000);
    world
}
