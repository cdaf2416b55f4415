//! A client that withdraws 100 from its bank.

use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_idempotency::{Claim, Class, Fingerprint, Key, KeyStore, Limits, Request};
use quorate_sim::World;

use super::node::{Behaviour, Node, Simulated, act, new_world};

pub(super) const CLIENT: NodeId = NodeId(1);
pub(super) const BANK: NodeId = NodeId(2);
pub(super) const TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Hash)]
pub(super) enum Message {
    /// Every retry is the same message with the same idempotency key.
    Withdraw,
    Withdrawn {
        balance: u64,
    },
}

#[derive(Clone)]
pub(super) struct Bank {
    pub(super) balance: u64,
    /// If set, the bank recognizes retries.
    keys: Option<KeyStore>,
    max_attempts: u32,
    pub(super) asked: u32,
    /// The balance that the client was told last.
    pub(super) told: Option<u64>,
    gave_up: bool,
}

impl Bank {
    /// An account that holds 500, and a client that asks at most `max_attempts` times.
    pub(super) fn new(max_attempts: u32) -> Self {
        Self {
            balance: 500,
            keys: None,
            max_attempts,
            asked: 0,
            told: None,
            gave_up: false,
        }
    }

    /// Answers a retry with the first answer, and does not run it again.
    pub(super) fn with_keys(mut self) -> Self {
        // The secret may be known: nobody here chooses keys that collide.
        self.keys = Some(KeyStore::with_hash_secret(Limits::default(), [1, 2]));
        self
    }

    fn ask(&mut self, node: &mut Node<Message>) {
        self.asked += 1;
        node.send(BANK, Message::Withdraw);
        node.wake_in(TIMEOUT);
    }

    /// Returns the balance for the answer. `None` sends no answer.
    fn serve(&mut self, now: Instant) -> Option<u64> {
        let after = self.balance.saturating_sub(100);
        let Some(keys) = &mut self.keys else {
            self.balance = after;
            return Some(after);
        };
        let key = Key::new("client-1", "withdrawal-1").ok()?;
        let request =
            Request::new(&key, Fingerprint::of([("withdraw", &b"100"[..])])).lease(TIMEOUT);
        match keys.claim(now, request).ok()? {
            Claim::Run(attempt) => {
                self.balance = after;
                let answer = Bytes::copy_from_slice(&after.to_le_bytes());
                let completed = keys.complete(now, &key, attempt.token, Class::Success, answer);
                completed.is_ok().then_some(after)
            }
            Claim::Replay(answer) => Some(u64::from_le_bytes(answer[..].try_into().ok()?)),
            _ => None,
        }
    }
}

impl Behaviour for Bank {
    type Message = Message;

    fn on_message(&mut self, from: NodeId, message: Message, node: &mut Node<Message>) {
        match message {
            Message::Withdraw => {
                if let Some(balance) = self.serve(node.now) {
                    node.send(from, Message::Withdrawn { balance });
                }
            }
            Message::Withdrawn { balance } => {
                self.told = Some(balance);
                node.sleep();
            }
        }
    }

    fn on_timer(&mut self, node: &mut Node<Message>) {
        if self.asked < self.max_attempts {
            self.ask(node);
        } else {
            self.gave_up = true;
        }
    }

    fn label(&self, message: &Message) -> String {
        match message {
            Message::Withdraw => "\"withdraw 100\"".to_owned(),
            Message::Withdrawn { balance } => format!("\"done, {balance} left\""),
        }
    }

    fn show(&self, me: NodeId) -> String {
        match (me, self.told) {
            (BANK, _) => format!("at {}", self.balance),
            (_, Some(_)) => "answered".to_owned(),
            _ if self.gave_up => "without an answer".to_owned(),
            _ if self.asked > 0 => "waiting".to_owned(),
            _ => String::new(),
        }
    }
}

/// Creates the client and the bank, calls `before`, and lets the client send its first request.
pub(super) fn begin(
    bank: Bank,
    before: impl FnOnce(&mut World<Simulated<Bank>>),
) -> World<Simulated<Bank>> {
    let mut world = new_world(bank, 2);
    before(&mut world);
    act(&mut world, CLIENT, Bank::ask);
    world
}

/// Describes what the client was told.
pub(super) fn heard(told: Option<u64>) -> String {
    told.map_or_else(
        || "nothing".to_owned(),
        |balance| format!("\"{balance} left\""),
    )
}
