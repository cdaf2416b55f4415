//! "The network is secure."

use bytes::{Bytes, BytesMut};
use quorate_clocks::NodeId;
use quorate_sim::Ladder;
use quorate_transport::{Frame, FrameDecoder, Lane};

use crate::tools::sim::scene::node::{Behaviour, Node, new_world, run_until};
use crate::tools::sim::scene::{Answers, Played, Scene, View, row};

pub(super) const SCENE: Scene = Scene {
    name: "secure-network",
    about: "Fallacy 4: the network is secure",
    play,
};

const CLIENT: NodeId = NodeId(1);
const BETWEEN: NodeId = NodeId(2);
const BANK: NodeId = NodeId(3);
const MAX_BYTES: usize = 100;

/// Encodes a message as a frame with a checksum.
fn framed(words: &'static str) -> Bytes {
    let body = Bytes::from_static(words.as_bytes());
    let frame = Frame {
        version: 1,
        channel: 0,
        lane: Lane::Urgent,
        kind: 1,
        body,
    };
    let mut bytes = BytesMut::new();
    match frame.encode(MAX_BYTES, &mut bytes) {
        Ok(_) => bytes.freeze(),
        Err(_) => Bytes::new(),
    }
}

fn opened(bytes: &[u8]) -> Result<String, String> {
    let mut decoder = FrameDecoder::new(MAX_BYTES);
    decoder.push(bytes);
    match decoder.next_frame() {
        Ok(Some(frame)) => Ok(String::from_utf8_lossy(&frame.body).into_owned()),
        Ok(None) => Err("the frame is incomplete".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// The node in the middle forwards the first message, damages the second, and replaces the third.
#[derive(Clone, Default)]
struct Wire {
    passed: u32,
    heard: Vec<Result<String, String>>,
}

impl Behaviour for Wire {
    type Message = Bytes;

    fn on_message(&mut self, _: NodeId, message: Bytes, node: &mut Node<Bytes>) {
        if node.id == BANK {
            self.heard.push(opened(&message));
            return;
        }
        self.passed += 1;
        let forwarded = match self.passed {
            1 => message,
            2 => {
                let mut noise = message.to_vec();
                if let Some(last) = noise.last_mut() {
                    *last ^= 1;
                }
                noise.into()
            }
            _ => framed("pay 900"),
        };
        node.send(BANK, forwarded);
    }

    fn label(&self, message: &Bytes) -> String {
        opened(message).map_or_else(|_| "damaged bytes".to_owned(), |words| format!("{words:?}"))
    }

    fn show(&self, me: NodeId) -> String {
        match (me, self.heard.last()) {
            (BANK, Some(Ok(words))) => format!("about to {words}"),
            (BANK, Some(Err(_))) => "refusing it".to_owned(),
            _ => String::new(),
        }
    }
}

fn run() -> (Ladder, Vec<Result<String, String>>) {
    let mut world = new_world(Wire::default(), 3);
    for second in 0..3 {
        run_until(&mut world, second * 1_000);
        world.call(CLIENT, |node, _| node.send(BETWEEN, framed("pay 100")));
    }
    run_until(&mut world, 4_000);
    (world.ladder(), world.process().0.heard.clone())
}

fn play() -> Played {
    let (ladder, heard) = run();
    let whats = ["forwarded unchanged", "damaged by one bit", "replaced"];
    let said = |heard: &Result<String, String>| match heard {
        Ok(words) => format!("accepts it: {words:?}"),
        Err(error) => format!("refuses it: {error}"),
    };
    let rows = whats.iter().zip(&heard);
    let rows = rows.map(|(what, heard)| row([what, &said(heard)]));
    let head = row(["on its way, the message is", "the bank"]);
    Played {
        story: "A client (n1) sends \"pay 100\" to its bank (n3) three times, each time in a \
                frame with a checksum. A machine between them (n2) forwards the first message, \
                flips one bit of the second, and replaces the third.",
        views: vec![View {
            ladder: Some(ladder),
            table: std::iter::once(head).chain(rows).collect(),
            ..View::default()
        }],
        lesson: "A checksum detects accidents, and they do happen: memory without error \
                 correction, a broken switch. It does not stop an attacker, who can compute a \
                 checksum too. Only cryptographic keys prove who sent a message, and that nobody \
                 read or changed it. Use mutual TLS, with the name of each node in its \
                 certificate.",
        answers: Answers {
            network: "With checksums alone: that nobody attacks it. With TLS: nothing.",
            consistency: "Nowhere. But consensus relies on it that a message from n2 really is \
                          from n2.",
            partition: "An attacker who can change messages can also drop them, and so cause a \
                        partition. No key prevents that. A majority survives it.",
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checksum_keeps_out_noise_and_not_a_forger() {
        let heard = run().1;
        assert_eq!(heard[0], Ok("pay 100".to_owned()));
        assert!(heard[1].is_err());
        assert_eq!(heard[2], Ok("pay 900".to_owned()));
    }
}
