//! Causal order, restored from messages that arrive out of order.

use std::time::Duration;

use quorate_clocks::{
    Actor, BroadcastLimits, BroadcastMessage, CausalBroadcast, Incarnation, MatrixClock, NodeId,
    Relation, VersionVector,
};
use quorate_sim::Ladder;

use super::node::{Behaviour, Node, act, new_world, run_until};
use super::{Answers, Played, Scene, View, delayed};

pub(super) const SCENE: Scene = Scene {
    name: "causes",
    about: "Messages arrive out of order, and each still follows its cause",
    play,
};

const ANN: NodeId = NodeId(1);
const BOB: NodeId = NodeId(2);
const CID: NodeId = NodeId(3);
const ALL: [NodeId; 3] = [ANN, BOB, CID];

const LOST: &str = "I lost my ring!";
const FOUND: &str = "Found it!";
const GLAD: &str = "I am so glad!";
const RAIN: &str = "It rains.";

type Message = BroadcastMessage<&'static str>;

#[derive(Clone)]
struct Chat {
    members: Vec<CausalBroadcast<&'static str>>,
    /// Whether a message is shown only after those that its sender had seen.
    in_order: bool,
    /// The messages that each member has read, in the order in which they were shown.
    read: [Vec<&'static str>; 3],
    /// Each message, with the messages that its sender had seen and this one.
    said: Vec<(&'static str, VersionVector)>,
}

const fn index(id: NodeId) -> usize {
    (id.0 - 1) as usize
}

impl Chat {
    fn new(in_order: bool) -> Self {
        let actors = ALL.map(|id| Actor::new(id, Incarnation(1)));
        let group = MatrixClock::with_members(actors).unwrap_or_default();
        let member = |me| CausalBroadcast::new(me, group.clone(), BroadcastLimits::default());
        Self {
            members: actors
                .into_iter()
                .filter_map(|me| member(me).ok())
                .collect(),
            in_order,
            read: Default::default(),
            said: Vec::new(),
        }
    }

    fn say(&mut self, text: &'static str, node: &mut Node<Message>) {
        let me = node.id;
        let Ok(message) = self.members[index(me)].broadcast(text) else {
            return;
        };
        self.said.push((text, message.vector().clone()));
        self.read[index(me)].push(text);
        for to in ALL.into_iter().filter(|to| *to != me) {
            node.send(to, message.clone());
        }
    }
}

impl Behaviour for Chat {
    type Message = Message;

    fn on_message(&mut self, _: NodeId, message: Message, node: &mut Node<Message>) {
        let me = node.id;
        let text = *message.payload();
        let member = &mut self.members[index(me)];
        if member.receive(message).is_err() {
            return;
        }
        let delivered: Vec<&str> = std::iter::from_fn(|| member.poll_deliver())
            .map(|message| *message.payload())
            .collect();
        if self.in_order {
            self.read[index(me)].extend(delivered);
        } else {
            self.read[index(me)].push(text);
        }
        if me == BOB && text == FOUND {
            self.say(GLAD, node);
        }
    }

    fn on_timer(&mut self, node: &mut Node<Message>) {
        self.say(if node.id == ANN { FOUND } else { RAIN }, node);
    }

    fn label(&self, message: &Message) -> String {
        format!("{:?}", message.payload())
    }

    fn show(&self, me: NodeId) -> String {
        match (me, self.read[2].last()) {
            (CID, Some(last)) => format!("reading {last:?}"),
            _ => String::new(),
        }
    }
}

fn run(in_order: bool) -> (Ladder, Chat) {
    let mut world = new_world(Chat::new(in_order), 3);
    // The slow path from Ann to Cid.
    world.set_link(ANN, CID, Some(delayed(Duration::from_millis(60))));
    act(&mut world, ANN, |chat, node| {
        chat.say(LOST, node);
        node.wake_in(Duration::from_millis(20));
    });
    act(&mut world, CID, |_, node| {
        node.wake_in(Duration::from_millis(5))
    });
    run_until(&mut world, 200);
    (world.ladder(), world.process().0.clone())
}

/// A table of the relation between any two messages.
fn relations(said: &[(&'static str, VersionVector)]) -> Vec<Vec<String>> {
    let quoted = |text: &str| format!("{text:?}");
    let head = std::iter::once(String::new()).chain(said.iter().map(|(text, _)| quoted(text)));
    let row = |(text, vector): &(&str, VersionVector)| {
        let cells = said.iter().map(|(_, other)| match vector.relation(other) {
            Relation::Equal => "-".to_owned(),
            relation => relation.to_string(),
        });
        std::iter::once(quoted(text)).chain(cells).collect()
    };
    std::iter::once(head.collect())
        .chain(said.iter().map(row))
        .collect()
}

fn play() -> Played {
    let view = |caption: &str, in_order: bool| {
        let (ladder, chat) = run(in_order);
        let read: Vec<String> = chat.read[index(CID)]
            .iter()
            .map(|text| format!("{text:?}"))
            .collect();
        let view =
            View::picture(caption, ladder).outcome(format!("Cid reads: {}", read.join(", ")));
        (view, chat)
    };
    let (arriving, _) = view("Shown in order of arrival", false);
    let (causal, chat) = view("Each message shown after its causes", true);
    Played {
        story: "Ann (n1) tells Bob (n2) and Cid (n3) that she lost her ring. A little later she \
                tells them that she found it, and Bob replies that he is glad. Ann's messages \
                take a slow path to Cid, so Bob's reply reaches him first.",
        views: vec![
            arriving,
            causal,
            View::table(
                "How each message relates to the others, by version vector",
                relations(&chat.said),
            )
            .outcome(
                "\"Concurrent\" means that neither message can have caused the other, such as the \
                 lost ring and Cid's remark about the rain. A clock that is a single number \
                 cannot show this.",
            ),
        ],
        lesson: "Wall clocks do not help here, and are not needed. Each message carries a version \
                 vector, which counts the messages of each member that its sender had seen. For \
                 any two messages, the vectors show whether one can have caused the other. A \
                 message that arrives before its causes waits for them. The chat uses \
                 `CausalBroadcast` of quorate-clocks.",
        answers: Answers {
            network: "That every message arrives eventually, in any order. A lost message must be \
                      sent again. The vectors show which one is missing.",
            consistency: "In waiting: a reply is shown only after the message that it replies to. \
                          Independent messages may appear in a different order to each reader.",
            partition: "Each side keeps talking, and nothing is refused. When the sides \
                        reconnect, they exchange what they missed, still with every cause before \
                        its effect. Causal consistency is about the strongest guarantee that a \
                        side without a majority can keep.",
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cid_reads_the_answer_first_unless_it_waits_for_its_cause() {
        let read = |in_order| run(in_order).1.read[index(CID)].clone();
        assert_eq!(read(false), [RAIN, GLAD, LOST, FOUND]);
        assert_eq!(read(true), [RAIN, LOST, FOUND, GLAD]);
    }

    #[test]
    fn the_vectors_know_cause_from_coincidence() {
        let (_, chat) = run(true);
        let vector = |text| &chat.said.iter().find(|(said, _)| *said == text).unwrap().1;
        assert_eq!(vector(LOST).relation(vector(GLAD)), Relation::Before);
        assert_eq!(vector(GLAD).relation(vector(FOUND)), Relation::After);
        assert_eq!(vector(LOST).relation(vector(RAIN)), Relation::Concurrent);
    }
}
