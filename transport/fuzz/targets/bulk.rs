//! Sends invalid messages to a node that sends and receives bulk transfers. It must respect its
//! limits, and must not write outside of a transfer.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_clocks::{Instant, NodeId};
use quorate_transport::Wire;
use quorate_transport::bulk::{Bulk, BulkConfig, BulkEvent, BulkMessage, Manifest, TransferId};

const MAX_LENGTH_BYTES: u64 = 64;

/// Reads numbers from the input. Returns zeros after its end.
struct Input<'a>(&'a [u8]);

impl Input<'_> {
    fn byte(&mut self) -> u8 {
        let (first, rest) = self.0.split_first().unwrap_or((&0, &[]));
        self.0 = rest;
        *first
    }

    /// Usually small, sometimes close to `u64::MAX`.
    fn number(&mut self) -> u64 {
        match self.byte() {
            small @ 0..240 => u64::from(small % 80),
            large => u64::MAX - u64::from(large - 240),
        }
    }

    fn message(&mut self) -> Option<BulkMessage> {
        let kind = self.byte() % 4 + 1;
        let id = TransferId(u64::from(self.byte() % 3));
        if kind == 3 {
            let len = usize::from(self.byte() % 20);
            return Some(BulkMessage::chunk(id, self.number(), vec![7; len].into()));
        }
        let mut body = BytesMut::new();
        body.put_u64_le(id.0);
        body.put_u64_le(u64::from(self.byte() % 4));
        match kind {
            1 => {
                body.put_u64_le(self.number());
                body.put_u64_le(self.number());
                body.put_u32_le(u32::from(self.byte()));
            }
            2 => {
                body.put_u64_le(self.number());
                body.put_u64_le(self.number());
                body.put_u8(self.byte());
            }
            _ => {}
        }
        BulkMessage::decode(BulkMessage::VERSION, kind, body.freeze()).ok()
    }
}

/// If the bytes are a message, encoding it must give the same bytes.
fn read(bytes: &[u8]) {
    let [kind, body @ ..] = bytes else {
        return;
    };
    let body = Bytes::copy_from_slice(body);
    if let Ok(message) = BulkMessage::decode(BulkMessage::VERSION, *kind, body.clone()) {
        let mut again = BytesMut::new();
        message.encode(&mut again);
        assert_eq!(again, body);
    }
}

pub fn run(bytes: &[u8]) {
    read(bytes);

    let mut input = Input(bytes);
    let config = BulkConfig {
        chunk_bytes: 8,
        max_chunk_bytes: 16,
        window_chunks: 3,
        max_length_bytes: MAX_LENGTH_BYTES,
        max_incoming: 2,
        ..BulkConfig::default()
    };
    let mut node = Bulk::new(config, 7).expect("sound settings");
    let mut now = Instant::from_millis(1);
    let mut offered = BTreeMap::new();
    while !input.0.is_empty() {
        now = now + Duration::from_millis(u64::from(input.byte()) * 8);
        let peer = NodeId(u64::from(input.byte() % 3) + 2);
        match input.byte() % 8 {
            0 => node.handle_timeout(now),
            1 => {
                let manifest = Manifest {
                    id: TransferId(u64::from(input.byte() % 3)),
                    length: u64::from(input.byte() % 80),
                    tag: 0,
                };
                drop(node.offer(peer, manifest, now));
            }
            _ => {
                if let Some(message) = input.message() {
                    node.handle_message(peer, message, now);
                }
            }
        }
        while let Some(event) = node.poll_event() {
            match event {
                BulkEvent::Wanted {
                    to,
                    id,
                    offset,
                    length,
                } => drop(node.supply(to, id, offset, vec![7; length as usize].into())),
                BulkEvent::Offered { from, manifest } => {
                    assert!(manifest.length <= MAX_LENGTH_BYTES);
                    if node.accept(from, manifest.id, 0, now).is_ok() {
                        offered.insert((from, manifest.id), manifest.length);
                    }
                }
                _ => {}
            }
        }
        let is_slow = input.byte() % 4 == 0;
        while let Some(write) = node.poll_write() {
            let length = offered.get(&(write.what.from, write.what.id));
            let end = write.what.offset + write.what.bytes.len() as u64;
            assert!(length.is_some_and(|length| end <= *length), "{write:?}");
            if !is_slow {
                node.handle_written(write.receipt, now);
            }
        }
        assert!(std::iter::from_fn(|| node.poll_transmit()).count() < 1_000);
    }
}
