//! Two wall clocks disagree about which write came later.

use std::time::Duration;

use quorate_clocks::{HybridClock, HybridStamp, Instant, NodeId, WallTime};
use quorate_sim::{Clock, Ladder};

use super::node::{Behaviour, Node, act, new_world, run_until};
use super::{Answers, Played, Scene, View};

pub(super) const SCENE: Scene = Scene {
    name: "dates",
    about: "Two wall clocks disagree, and a write is lost",
    play,
};

const ANN: NodeId = NodeId(1);
const BOB: NodeId = NodeId(2);
const STORE: NodeId = NodeId(3);
/// Ann's wall clock is ahead of the others by this much.
const AHEAD: Duration = Duration::from_millis(80);

#[derive(Clone, Debug, Hash)]
enum Message {
    YourTurn {
        stamp: HybridStamp,
    },
    Write {
        text: &'static str,
        date: WallTime,
        stamp: HybridStamp,
    },
}

/// The store keeps the latest write twice: by wall-clock time and by hybrid stamp.
#[derive(Clone)]
struct Writers {
    ann: HybridClock,
    bob: HybridClock,
    by_date: Written<WallTime>,
    by_stamp: Written<HybridStamp>,
}

/// A write, ordered by its time and then by its text.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
struct Written<T> {
    at: T,
    text: &'static str,
}

impl Writers {
    fn write(&mut self, text: &'static str, node: &mut Node<Message>) {
        let date = wall(node.now);
        let clock = if node.id == ANN {
            &mut self.ann
        } else {
            &mut self.bob
        };
        if let Ok(stamp) = clock.now(date) {
            node.send(STORE, Message::Write { text, date, stamp });
        }
    }
}

/// The wall-clock time of a node. The scene starts at the epoch.
const fn wall(now: Instant) -> WallTime {
    WallTime::from_nanos(now.as_nanos())
}

impl Behaviour for Writers {
    type Message = Message;

    fn on_message(&mut self, from: NodeId, message: Message, node: &mut Node<Message>) {
        match message {
            Message::YourTurn { stamp } => {
                if self.bob.receive(from, stamp, wall(node.now)).is_ok() {
                    self.write("final", node);
                }
            }
            Message::Write { text, date, stamp } => {
                self.by_date = self.by_date.max(Written { at: date, text });
                self.by_stamp = self.by_stamp.max(Written { at: stamp, text });
            }
        }
    }

    /// Ann tells Bob that it is his turn.
    fn on_timer(&mut self, node: &mut Node<Message>) {
        if let Ok(stamp) = self.ann.now(wall(node.now)) {
            node.send(BOB, Message::YourTurn { stamp });
        }
    }

    fn label(&self, message: &Message) -> String {
        match message {
            Message::YourTurn { .. } => "\"your turn\"".to_owned(),
            Message::Write { text, date, stamp } => {
                let millis = stamp.millis();
                let counter = stamp.counter();
                format!(
                    "{text:?}, wall {} ms, stamp {millis}.{counter}",
                    date.as_millis()
                )
            }
        }
    }

    fn show(&self, me: NodeId) -> String {
        match me {
            STORE if !self.by_date.text.is_empty() => {
                format!(
                    "at {:?} by wall clock, {:?} by stamp",
                    self.by_date.text, self.by_stamp.text
                )
            }
            _ => String::new(),
        }
    }
}

fn run() -> (Ladder, [&'static str; 2]) {
    let drift = Duration::from_millis(500);
    let writers = Writers {
        ann: HybridClock::new(drift),
        bob: HybridClock::new(drift),
        by_date: Written {
            at: WallTime::UNIX_EPOCH,
            text: "",
        },
        by_stamp: Written {
            at: HybridStamp::ZERO,
            text: "",
        },
    };
    let mut world = new_world(writers, 3);
    world.set_clock(ANN, Clock::new(AHEAD, 0));
    run_until(&mut world, 10);
    act(&mut world, ANN, |writers, node| {
        writers.write("draft", node);
        node.wake_in(Duration::from_millis(20));
    });
    run_until(&mut world, 100);
    let store = &world.process().0;
    (world.ladder(), [store.by_date.text, store.by_stamp.text])
}

fn play() -> Played {
    let (ladder, [by_date, by_stamp]) = run();
    Played {
        story: "Ann (n1) writes \"draft\" to a store (n3) and tells Bob (n2) that it is his turn. \
                Bob then writes \"final\". Each write carries the time of its writer's wall \
                clock, and a stamp of a hybrid logical clock. The latest write wins. But Ann's \
                wall clock is 80 ms ahead of Bob's, which is a small error in practice.",
        views: vec![View::picture("", ladder).outcome(format!(
            "By wall-clock time, the store ends with {by_date:?}. By hybrid stamp, it ends with \
             {by_stamp:?}."
        ))],
        lesson: "Bob wrote 20 ms after Ann, because of her message, but his wall clock showed an \
                 earlier time. His write is lost, and nobody is told. No two machines agree \
                 exactly on what time it is. A hybrid logical clock keeps the order of cause and \
                 effect instead: Ann's message carries her stamp, and everything that Bob does \
                 afterwards gets a later stamp, whatever his own clock shows. This is \
                 `HybridClock` of quorate-clocks.",
        answers: Answers {
            network: "That every message carries the stamp of its sender. Wall-clock times assume \
                      more: that all clocks differ by less than the time between two writes.",
            consistency: "In eight bytes per message. They buy one guarantee: an effect has a \
                          later stamp than its cause. The order of two independent writes is \
                          still arbitrary. Version vectors can detect such writes.",
            partition: "Both sides keep writing. When they reconnect, one write of each key wins, \
                        the same one on every node, and the other is lost. Where that is not \
                        acceptable, keep both values in a `DottedSet`.",
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_date_loses_the_later_write_and_the_stamp_does_not() {
        assert_eq!(run().1, ["draft", "final"]);
    }
}
