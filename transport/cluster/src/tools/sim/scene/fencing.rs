//! Split brain: two workers believe that they hold the same lock, without and with a fence.

use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_leases::{Fence, FencingToken, LeaseTable, Limits};
use quorate_sim::Ladder;

use super::node::{Behaviour, Node, act, new_world, run_until};
use super::{Answers, Played, Scene, View};

pub(super) const SCENE: Scene = Scene {
    name: "split-brain",
    about: "Split brain: two workers hold the same lock, without and with a fence",
    play,
};

const LOCKS: NodeId = NodeId(1);
const ANN: NodeId = NodeId(2);
const BOB: NodeId = NodeId(3);
const FILE: NodeId = NodeId(4);
const LEASE: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Hash)]
enum Message {
    Acquire {
        owner: &'static str,
        request: u128,
    },
    Granted {
        token: FencingToken,
    },
    Taken,
    Write {
        text: &'static str,
        token: FencingToken,
    },
    Written,
    Fenced {
        newest: FencingToken,
    },
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Work {
    Idle,
    Asks,
    Holds(FencingToken),
    Done,
    Refused,
}

#[derive(Clone)]
struct Workers {
    locks: LeaseTable,
    requests: u128,
    fence: Option<Fence>,
    file: Vec<&'static str>,
    ann: Work,
    bob: Work,
}

impl Workers {
    fn new(fence: Option<Fence>) -> Self {
        Self {
            locks: LeaseTable::new(Limits::default()).with_hash_secret([1, 2]),
            requests: 0,
            fence,
            file: Vec::new(),
            ann: Work::Idle,
            bob: Work::Idle,
        }
    }

    const fn work(&mut self, me: NodeId) -> &mut Work {
        match me {
            ANN => &mut self.ann,
            _ => &mut self.bob,
        }
    }

    fn ask(&mut self, node: &mut Node<Message>) {
        self.requests += 1;
        let owner = if node.id == ANN { "Ann" } else { "Bob" };
        *self.work(node.id) = Work::Asks;
        let request = self.requests;
        node.send(LOCKS, Message::Acquire { owner, request });
    }
}

impl Behaviour for Workers {
    type Message = Message;

    fn on_message(&mut self, from: NodeId, message: Message, node: &mut Node<Message>) {
        match message {
            Message::Acquire { owner, request } => {
                let grant = self
                    .locks
                    .acquire_once(node.now, "the file", owner, LEASE, request);
                let answer = grant.map_or(Message::Taken, |grant| Message::Granted {
                    token: grant.token,
                });
                node.send(from, answer);
            }
            Message::Granted { token } => {
                // The worker works for a second, and then writes the result.
                *self.work(node.id) = Work::Holds(token);
                node.wake_in(Duration::from_secs(1));
            }
            Message::Taken => node.wake_in(Duration::from_secs(4)),
            Message::Write { text, token } => {
                let checked = self
                    .fence
                    .as_mut()
                    .map(|fence| fence.check_and_raise(token));
                let answer = match checked {
                    Some(Err(stale)) => Message::Fenced {
                        newest: stale.newest,
                    },
                    _ => {
                        self.file.push(text);
                        Message::Written
                    }
                };
                node.send(from, answer);
            }
            Message::Written => *self.work(node.id) = Work::Done,
            Message::Fenced { .. } => *self.work(node.id) = Work::Refused,
        }
    }

    fn on_timer(&mut self, node: &mut Node<Message>) {
        let text = if node.id == ANN { "Ann's" } else { "Bob's" };
        match *self.work(node.id) {
            Work::Holds(token) => node.send(FILE, Message::Write { text, token }),
            _ => self.ask(node),
        }
    }

    fn label(&self, message: &Message) -> String {
        match message {
            Message::Acquire { .. } => "\"may I have the lock?\"".to_owned(),
            Message::Granted { token } => {
                format!("\"yes, for {} s, token {token}\"", LEASE.as_secs())
            }
            Message::Taken => "\"it is taken\"".to_owned(),
            Message::Write { text, token } => format!("\"write {text}, token {token}\""),
            Message::Written => "\"written\"".to_owned(),
            Message::Fenced { newest } => format!("\"refused: I have seen token {newest}\""),
        }
    }

    fn show(&self, me: NodeId) -> String {
        let work = if me == ANN { self.ann } else { self.bob };
        match (me, work, self.file.last()) {
            (FILE, _, Some(text)) => format!("holding {text} work"),
            (ANN | BOB, Work::Holds(token), _) => format!("holder {token}"),
            (ANN | BOB, Work::Done, _) => "done".to_owned(),
            (ANN | BOB, Work::Refused, _) => "refused".to_owned(),
            _ => String::new(),
        }
    }
}

fn run(fence: Option<Fence>) -> (Ladder, Vec<&'static str>) {
    let mut world = new_world(Workers::new(fence), 4);
    for (worker, millis) in [(ANN, 10), (BOB, 3_000)] {
        let delay = Duration::from_millis(millis);
        act(&mut world, worker, |_, node| node.wake_in(delay));
    }
    run_until(&mut world, 500);
    world.pause(ANN);
    run_until(&mut world, 14_000);
    world.resume(ANN);
    run_until(&mut world, 20_000);
    (world.ladder(), world.process().0.file.clone())
}

fn play() -> Played {
    let view = |caption: &str, fence: Option<Fence>| {
        let (ladder, file) = run(fence);
        let outcome = match file[..] {
            [.., "Bob's"] => "The file holds Bob's work. Ann is told that her write came too late.",
            _ => "The file holds Ann's work. Bob's work is lost, and nobody was told.",
        };
        View::picture(caption, ladder).outcome(outcome)
    };
    Played {
        story: "Ann (n2) gets a lock for ten seconds from a lock service (n1). She checks that \
                she holds it, and then her process stops right before it writes: a garbage \
                collection, or a suspended virtual machine. The service cannot tell a stopped \
                process from a dead one, so after ten seconds it gives the lock to Bob (n3). He \
                writes to the file (n4). Then Ann wakes up and writes too.",
        views: vec![
            view("Without a fence", None),
            view("With a fence at the file", Some(Fence::new())),
        ],
        lesson: "No duration of the lease solves this. Neither does another check by Ann, because \
                 the pause may come right after it. The file itself must protect its content. \
                 Every grant of the lock has a higher number than the grants before, its fencing \
                 token. Every write carries this token, and the file refuses a token that is \
                 lower than one it has seen. The old leader of a cluster is the same case, and \
                 its term is the token. This scene uses `LeaseTable` and `Fence` of \
                 quorate-leases.",
        answers: Answers {
            network: "Nothing, about messages or clocks. Only the lease needs clocks that run at \
                      about the same rate, so that another worker gets the lock eventually. The \
                      fence alone ensures that only one of them has an effect.",
            consistency: "In one number per write, and one comparison at the file, in the same \
                          step as the write.",
            partition: "If the holder and the lock service are on different sides, there is a \
                        second holder as soon as the lease ends. Both may reach the file, but \
                        only the newer one can change it.",
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_fence_keeps_the_late_write_out() {
        assert_eq!(run(None).1, ["Bob's", "Ann's"]);
        assert_eq!(run(Some(Fence::new())).1, ["Bob's"]);
    }
}
