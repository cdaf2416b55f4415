//! Holders and candidates keep the contract of a machine: any order of calls, time that goes back,
//! and the same result for the same calls. One of the nodes also has a lease table.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::fmt::Debug;
use std::time::Duration;

use quorate_clocks::{Incarnation, Instant, NodeId};
use quorate_leases::{
    Ask, Candidate, CandidateConfig, ElectionEvent, FencingToken, HolderConfig, HolderEvent,
    HolderRequest, LeaseHolder, LeaseTable, Limits, Refusal, Ticket,
};
use quorate_test_kit::{bound, is_thorough, seeds};
use quorate_transport::contract::{self, Cue, Plan};
use quorate_transport::{Lane, Machine, Receipt, Transmit, Write};

/// The clock of these tests goes back by up to two seconds, which the holder has to tolerate.
fn config() -> HolderConfig {
    HolderConfig {
        clock_tolerance: Duration::from_secs(3),
        min_pause: Duration::from_millis(1),
        max_pause: Duration::from_millis(50),
        ..HolderConfig::new(Duration::from_secs(20))
    }
}

const GRANTOR: NodeId = NodeId(1);

/// A holder or a candidate.
trait Wants: Clone {
    type Event: Debug;

    fn handle_answer(&mut self, ticket: Ticket, answer: Answer, now: Instant);
    fn handle_timeout(&mut self, now: Instant);
    fn poll_transmit(&mut self, now: Instant) -> Option<HolderRequest>;
    fn poll_event(&mut self) -> Option<Self::Event>;
    fn poll_timeout(&self) -> Option<Instant>;
}

#[derive(Clone, Copy, Debug)]
enum Answer {
    Granted(FencingToken, Duration),
    Renewed(Duration),
    Released,
    Refused(Refusal),
}

macro_rules! wants {
    ($who:ty, $event:ty) => {
        impl Wants for $who {
            type Event = $event;

            fn handle_answer(&mut self, ticket: Ticket, answer: Answer, now: Instant) {
                match answer {
                    Answer::Granted(token, left) => self.handle_granted(ticket, token, left, now),
                    Answer::Renewed(left) => self.handle_renewed(ticket, left, now),
                    Answer::Released => self.handle_released(ticket, now),
                    Answer::Refused(refusal) => self.handle_refused(ticket, refusal, now),
                };
            }

            fn handle_timeout(&mut self, now: Instant) {
                self.handle_timeout(now);
            }

            fn poll_transmit(&mut self, now: Instant) -> Option<HolderRequest> {
                self.poll_transmit(now)
            }

            fn poll_event(&mut self) -> Option<$event> {
                self.poll_event()
            }

            fn poll_timeout(&self) -> Option<Instant> {
                self.poll_timeout()
            }
        }
    };
}

wants!(LeaseHolder, HolderEvent);
wants!(Candidate, ElectionEvent);

#[derive(Clone, Copy, Debug)]
enum Message {
    Asks(HolderRequest),
    Answers(Ticket, Answer),
}

/// A node that wants the lease. The first node is the lock service as well.
#[derive(Clone)]
struct Node<W> {
    id: NodeId,
    wants: W,
    table: LeaseTable,
    answers: VecDeque<(NodeId, Message)>,
    now: Instant,
}

impl<W> Node<W> {
    fn new(id: NodeId, wants: W) -> Self {
        Self {
            id,
            wants,
            table: LeaseTable::new(Limits::default()).with_hash_secret([1, 2]),
            answers: VecDeque::new(),
            now: Instant::ORIGIN,
        }
    }

    fn decide(&mut self, from: NodeId, ask: Ask, now: Instant) -> Answer {
        let owner = from.to_string();
        let refused = |refusal| Answer::Refused(refusal);
        match ask {
            Ask::Acquire { request, ttl } => {
                let request = request.as_u128();
                match self.table.acquire_once(now, "disk", &owner, ttl, request) {
                    Ok(grant) => Answer::Granted(grant.token, grant.remaining),
                    Err(error) => refused((&error).into()),
                }
            }
            Ask::Renew { token, ttl } => match self.table.renew(now, "disk", token, ttl) {
                Ok(grant) => Answer::Renewed(grant.remaining),
                Err(error) => refused((&error).into()),
            },
            Ask::Release { token } => {
                let _ = self.table.release(now, "disk", token);
                Answer::Released
            }
        }
    }
}

impl<W: Wants> Machine for Node<W> {
    type Message = Message;
    type Write = Infallible;
    type Event = W::Event;

    fn handle_message(&mut self, from: NodeId, message: Message, now: Instant) {
        self.now = now;
        match message {
            Message::Asks(HolderRequest { ticket, ask, .. }) => {
                if self.id == GRANTOR && self.answers.len() < 16 {
                    let answer = self.decide(from, ask, now);
                    self.answers
                        .push_back((from, Message::Answers(ticket, answer)));
                }
            }
            Message::Answers(ticket, answer) => self.wants.handle_answer(ticket, answer, now),
        }
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.now = now;
        self.wants.handle_timeout(now);
    }

    fn handle_written(&mut self, _: Receipt, _: Instant) {}

    fn poll_transmit(&mut self) -> Option<Transmit<Message>> {
        let (to, message) = match self.answers.pop_front() {
            Some(answer) => answer,
            None => (GRANTOR, Message::Asks(self.wants.poll_transmit(self.now)?)),
        };
        let lane = Lane::Urgent;
        Some(Transmit { to, lane, message })
    }

    fn poll_write(&mut self) -> Option<Write<Infallible>> {
        None
    }

    fn poll_event(&mut self) -> Option<W::Event> {
        self.wants.poll_event()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.wants.poll_timeout()
    }
}

fn assert_tried(report: &contract::Report) {
    assert!(report.deliveries > 50, "{report:?}");
    assert!(report.deadlines > 50, "{report:?}");
}

#[test]
fn a_holder_keeps_the_contract_of_a_machine() {
    let mut events = 0;
    for seed in seeds(0..40) {
        let holder =
            |id: NodeId| LeaseHolder::new(config(), Incarnation(id.0), seed ^ id.0).unwrap();
        let report = contract::check(
            &Plan::new(seed),
            |id| Node::new(id, holder(id)),
            |node, cue, now| match cue {
                Cue::Command(random) if random % 4 == 0 => node.wants.release(now),
                Cue::Command(_) => node.wants.acquire(now),
                Cue::Event(HolderEvent::Ended { stretch, .. }) => {
                    node.wants.handle_stopped(stretch, now);
                }
                _ => {}
            },
        )
        .unwrap();
        assert_tried(&report);
        events += report.events;
    }
    if is_thorough() {
        assert!(events > 100, "{events}");
    }
}

#[test]
fn a_candidate_keeps_the_contract_of_a_machine() {
    let mut events = 0;
    for seed in seeds(0..bound(5, 40)) {
        let candidate = |id: NodeId| {
            let mut candidate = CandidateConfig::new(id.to_string(), config().ttl);
            candidate.holder = config();
            Candidate::new(candidate, Incarnation(id.0), seed ^ id.0).unwrap()
        };
        let report = contract::check(
            &Plan::new(seed),
            |id| Node::new(id, candidate(id)),
            |node, cue, now| match cue {
                Cue::Command(random) => match random % 8 {
                    0 => node.wants.resign(now),
                    1 => drop(node.wants.yield_to("n2", now)),
                    2 => drop(node.wants.handle_leader(FencingToken::NONE, "n3", now)),
                    _ => node.wants.campaign(now),
                },
                Cue::Event(ElectionEvent::Deposed { term, .. }) => {
                    node.wants.handle_stopped(term, now);
                }
                _ => {}
            },
        )
        .unwrap();
        assert_tried(&report);
        events += report.events;
    }
    if is_thorough() {
        assert!(events > 100, "{events}");
    }
}
