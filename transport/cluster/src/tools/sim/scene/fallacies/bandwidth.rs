//! "Bandwidth is infinite."

use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_sim::{Ladder, Link, Rate};

use crate::tools::sim::scene::node::{Behaviour, Node, act, new_world, run_until};
use crate::tools::sim::scene::{Answers, Played, Scene, View, row};

pub(super) const SCENE: Scene = Scene {
    name: "infinite-bandwidth",
    about: "Fallacy 3: bandwidth is infinite",
    play,
};

const SENDER: NodeId = NodeId(1);
const LISTENER: NodeId = NodeId(2);
const FILE_BYTES: u64 = 10_000_000;
const RATE: Rate = Rate {
    bytes_per_second: 10_000_000,
    queue_bytes: 20_000_000,
};
/// Time between two heartbeats.
const BEAT: Duration = Duration::from_millis(100);
/// After this time without a heartbeat, the receiver considers the sender dead.
const TIMEOUT: Duration = Duration::from_millis(500);
/// Parts in flight at a time. Two keep the link busy without a long queue.
const WINDOW: u64 = 2;

#[derive(Clone, Debug, Hash)]
enum Message {
    Alive,
    Part { bytes: u64 },
    Stored,
}

/// A node sends a file and heartbeats over the same link.
#[derive(Clone)]
struct Upload {
    part_bytes: u64,
    left: u64,
    heard: Option<Instant>,
    longest: Duration,
    suspected: bool,
}

impl Upload {
    fn send_part(&mut self, node: &mut Node<Message>) {
        let bytes = self.part_bytes.min(self.left);
        self.left -= bytes;
        if bytes > 0 {
            node.send(LISTENER, Message::Part { bytes });
        }
    }
}

impl Behaviour for Upload {
    type Message = Message;

    fn on_message(&mut self, from: NodeId, message: Message, node: &mut Node<Message>) {
        match message {
            Message::Alive => {
                let now = node.now;
                let silence = self.heard.map_or(Duration::ZERO, |heard| now.since(heard));
                self.longest = self.longest.max(silence);
                self.heard = Some(now);
                self.suspected = false;
                node.wake_in(TIMEOUT);
            }
            Message::Part { .. } => node.send(from, Message::Stored),
            Message::Stored => self.send_part(node),
        }
    }

    fn on_timer(&mut self, node: &mut Node<Message>) {
        match node.id {
            SENDER => {
                node.send(LISTENER, Message::Alive);
                node.wake_in(BEAT);
            }
            _ => self.suspected = true,
        }
    }

    fn size(&self, message: &Message) -> usize {
        match message {
            Message::Part { bytes } => usize::try_from(*bytes).unwrap_or(usize::MAX),
            Message::Alive | Message::Stored => 50,
        }
    }

    fn label(&self, message: &Message) -> String {
        match message {
            Message::Alive => "\"I am alive\"".to_owned(),
            Message::Part { bytes } => format!("{bytes} bytes of the file"),
            Message::Stored => "\"stored\"".to_owned(),
        }
    }

    fn show(&self, me: NodeId) -> String {
        match (me, self.heard) {
            (LISTENER, Some(_)) if self.suspected => "without contact to n1".to_owned(),
            (LISTENER, Some(_)) => "in contact with n1".to_owned(),
            _ => String::new(),
        }
    }
}

/// Returns the picture, and the longest time between two heartbeats at the receiver.
fn run(part_bytes: u64) -> (Ladder, Duration) {
    let upload = Upload {
        part_bytes,
        left: FILE_BYTES,
        heard: None,
        longest: Duration::ZERO,
        suspected: false,
    };
    let mut world = new_world(upload, 2);
    let link = Link {
        rate: Some(RATE),
        ..Link::CLEAN
    };
    world.set_link(SENDER, LISTENER, Some(link));
    act(&mut world, SENDER, |_, node| node.wake_in(Duration::ZERO));
    run_until(&mut world, 250);
    act(&mut world, SENDER, |upload, node| {
        (0..WINDOW).for_each(|_| upload.send_part(node));
    });
    run_until(&mut world, 2_000);
    (world.ladder(), world.process().0.longest)
}

fn play() -> Played {
    let (whole, silence) = run(FILE_BYTES);
    let mut table = vec![row([
        "the file is sent",
        "longest silence",
        "n2 takes n1 for dead",
    ])];
    let mut count = |what: String, silence: Duration| {
        let dead = if silence > TIMEOUT { "yes" } else { "no" };
        let silence = format!("{} ms", silence.as_millis());
        table.push(row([&what, &silence, dead]));
    };
    count("in one message".to_owned(), silence);
    for bytes in [1_000_000, 100_000, 10_000] {
        count(
            format!("in parts of {bytes} bytes, two at a time"),
            run(bytes).1,
        );
    }
    Played {
        story: "A node (n1) sends a heartbeat ten times a second. Another node (n2) takes it for \
                dead after half a second without one. Then n1 sends a file of 10 MB over the same \
                link, which carries 10 MB per second.",
        views: vec![
            View::picture("The file in one message", whole),
            View::table("The larger the parts, the longer the silence", table),
        ],
        lesson: "Nothing was lost and no node was slow: the heartbeats waited in a queue behind \
                 the file. In the same way, a leader that sends a snapshot may be replaced by an \
                 election. Send large data in parts, few of them at a time, and give urgent \
                 messages a lane of their own. `bulk` and `Lane` of quorate-transport do this.",
        answers: Answers {
            network: "That a link has a fixed capacity, which all its users share.",
            consistency: "Nowhere. A false alarm costs an election, but breaks no guarantee.",
            partition: "When the network is repaired, everything that waited is sent at once, \
                        with the same effect as this file. Limit the length of queues, and let \
                        urgent messages pass them.",
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_message_silences_the_small_ones_behind_it() {
        assert!(run(FILE_BYTES).1 > TIMEOUT);
        assert!(run(100_000).1 < BEAT * 2);
    }
}
