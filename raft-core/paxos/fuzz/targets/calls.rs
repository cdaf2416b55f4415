//! Makes calls on one node in any order, with arbitrary messages. No call may panic, the epoch of
//! the members may never go back, and what waits must stay within the settings.

use bytes::Bytes;
use quorate_clocks::{Incarnation, Instant, NodeId};
use quorate_paxos::{
    Ballot, Body, Change, Config, Event, Expected, Founding, Identity, Introduction, KnownDisk,
    Listed, Members, Message, Paxos, Read, Recovered, Standing, Tag, Ticket, Version,
};
use quorate_raft_core::QuorumSet;
use quorate_transport::Receipt;

const MAX_OPERATIONS: usize = 4;
const MAX_OUTBOX: usize = 8;

/// The input. Reads zeros after the end.
struct Input<'a>(&'a [u8]);

impl Input<'_> {
    fn byte(&mut self) -> u8 {
        let Some((first, rest)) = self.0.split_first() else {
            return 0;
        };
        self.0 = rest;
        *first
    }

    fn below(&mut self, end: u8) -> u64 {
        u64::from(self.byte() % end)
    }

    /// Usually a small number, sometimes one close to `u64::MAX`.
    fn number(&mut self) -> u64 {
        match self.byte() {
            small @ 0..240 => u64::from(small % 8),
            large => u64::MAX - u64::from(large - 240),
        }
    }

    /// One of eight keys. The first one is empty.
    fn key(&mut self) -> Bytes {
        let keys: [&[u8]; 8] = [b"", b"a", b"b", b"c", b"d", b"e", b"f", b"gg"];
        Bytes::from_static(keys[self.below(8) as usize])
    }

    fn value(&mut self) -> Bytes {
        vec![7; self.below(6) as usize].into()
    }

    fn ballot(&mut self) -> Ballot {
        Ballot {
            epoch: self.number(),
            round: self.number(),
            node: NodeId(self.below(5)),
            life: Incarnation(self.below(3)),
        }
    }

    fn change(&mut self) -> Change {
        Change {
            accepted: self.ballot(),
            origin: self.ballot(),
            value: (self.below(4) > 0).then(|| self.value()),
        }
    }

    fn voters(&mut self) -> QuorumSet {
        let count = self.below(4);
        QuorumSet::majority((0..count).map(|_| NodeId(self.below(5)))).unwrap_or_default()
    }

    fn members(&mut self) -> Members {
        let voters = self.voters();
        let next = self.voters();
        let next = (self.below(2) > 0).then_some(next);
        let joined = (0..self.below(6)).map(|_| self.number()).collect();
        let epoch = self.number();
        let floor = self.number();
        Members::from_parts(epoch, voters, next, floor, joined).unwrap_or_default()
    }

    fn introduction(&mut self) -> Introduction {
        let mut introduction = Introduction::default();
        introduction.joined = self.number();
        introduction.disk = self.number();
        introduction.wants_answer = self.below(2) > 0;
        for _ in 0..self.below(4) {
            let life = Incarnation(self.number());
            introduction.lives.push(life);
            let node = NodeId(self.below(5));
            let known = KnownDisk::new(node, self.number(), self.number(), life);
            introduction.known.push(known);
        }
        introduction
    }

    fn message(&mut self) -> Message {
        let body = match self.below(14) {
            0 => Body::Prepare,
            1 => Body::Promise(self.change()),
            2 => Body::Accept {
                change: self.change(),
                and_next: self.below(2) > 0,
            },
            3 => Body::Accepted,
            4 => Body::Query,
            5 => Body::Answer(self.change()),
            6 => Body::Refused(self.ballot()),
            7 => Body::Forget,
            8 => Body::Forgotten,
            9 => Body::Behind,
            10 => Body::Members(Box::new(self.members())),
            11 => Body::List(self.key()),
            12 => Body::Introduction(Box::new(self.introduction())),
            _ => Body::Listed(Box::new(Listed {
                keys: (0..self.below(4)).map(|_| self.key()).collect(),
                has_more: self.below(2) > 0,
                floor: self.number(),
            })),
        };
        let message = Message::new(self.key(), self.ballot(), body);
        let standing = match self.below(6) {
            0 => Standing::Member(self.number()),
            1 => Standing::Unnamed,
            2 => Standing::Empty,
            3 => Standing::Backs(NodeId(self.below(5)), self.number()),
            _ => return message,
        };
        let disk = self.number();
        message.tagged(Tag { disk, standing })
    }

    fn expected(&mut self) -> Expected {
        match self.below(3) {
            0 => Expected::Missing,
            1 => Expected::Any,
            _ => Expected::Version(Version(self.number())),
        }
    }
}

/// Returns how many operations have begun, less those that have ended.
fn call(paxos: &mut Paxos, input: &mut Input<'_>, now: Instant, newest: Receipt) -> i32 {
    match input.below(16) {
        0..=6 => paxos.handle_message(NodeId(input.below(5)), input.message(), now),
        7 | 8 => paxos.handle_timeout(now),
        9 => paxos.handle_written(newest, now),
        10 => paxos.handle_written(Receipt(input.number()), now),
        11 => {
            let read = if input.below(2) > 0 {
                Read::Newest
            } else {
                Read::Settled
            };
            return i32::from(paxos.load(input.key(), read, now).is_ok());
        }
        12 => {
            let key = input.key();
            let expected = input.expected();
            let value = input.value();
            return i32::from(paxos.swap(key, expected, value, now).is_ok());
        }
        13 => {
            let key = input.key();
            let expected = input.expected();
            return i32::from(paxos.delete(key, expected, now).is_ok());
        }
        14 => {
            let abandoned = paxos.abandon(&input.key(), Ticket(input.below(20)));
            return -i32::from(abandoned.is_some());
        }
        _ => return i32::from(paxos.change_members(input.voters(), now).is_ok()),
    }
    0
}

pub fn run(bytes: &[u8]) {
    let mut input = Input(bytes);
    let config = Config {
        max_key_bytes: 1,
        max_value_bytes: 4,
        max_keys: 4,
        max_operations: MAX_OPERATIONS,
        max_outbox: MAX_OUTBOX,
        ..Config::new(NodeId(1), [1, 2, 3].map(NodeId))
    };
    // Arbitrary messages seldom pass the admission, so half of the runs have none.
    let identity = match input.below(2) {
        0 => Identity::trusting_any_disk(),
        _ => Identity::from(None).with_founding(Founding::Auto),
    };
    let paxos = Paxos::new(config, Recovered::default(), identity, 1, Instant::ORIGIN);
    let mut paxos = paxos.expect("the settings are valid");
    let mut newest = Receipt::default();
    let mut open = 0;
    while !input.0.is_empty() {
        let now = Instant::from_millis(input.below(255) * 10);
        let epoch = paxos.members().epoch();
        open += call(&mut paxos, &mut input, now, newest);
        assert!(
            (0..=MAX_OPERATIONS as i32).contains(&open),
            "{open} operations"
        );
        assert!(paxos.members().epoch() >= epoch);
        if input.below(3) == 0 {
            continue;
        }
        while let Some(write) = paxos.poll_write() {
            assert!(write.receipt > newest);
            newest = write.receipt;
        }
        let sent = core::iter::from_fn(|| paxos.poll_transmit()).count();
        assert!(sent <= MAX_OUTBOX, "{sent} messages waited");
        while let Some(event) = paxos.poll_event() {
            open -= i32::from(matches!(event, Event::Done { .. }));
        }
    }
}
