//! A sender and a receiver, each with a disk, and a network between them that may be faulty.

use std::collections::{BTreeMap, VecDeque};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId, SplitMix64};
use quorate_transport::bulk::{
    Bulk, BulkConfig, BulkEvent, BulkMessage, BulkWrite, Manifest, TransferId,
};
use quorate_transport::{Faults, Faulty, Memory, Receipt, Transport, Write};

pub(super) const SENDER: NodeId = NodeId(1);
pub(super) const RECEIVER: NodeId = NodeId(2);

/// The data of that transfer on the sender's disk.
pub(super) fn contents(id: TransferId, offset: u64, length: u64) -> Bytes {
    let byte = |at: u64| ((at ^ (at >> 8)).wrapping_mul(31) ^ id.0) as u8;
    (offset..offset + length).map(byte).collect()
}

pub(super) fn manifest(id: u64, length: u64) -> Manifest {
    let id = TransferId(id);
    Manifest {
        id,
        length,
        tag: id.0 ^ length,
    }
}

/// A transfer on the receiver's disk.
#[derive(Clone, Default)]
pub(super) struct Copy {
    pub(super) bytes: BTreeMap<u64, Bytes>,
    pub(super) complete: bool,
}

impl Copy {
    /// The number of bytes from the start that are there.
    pub(super) fn prefix(&self) -> u64 {
        let mut end = 0;
        for (offset, bytes) in &self.bytes {
            if *offset > end {
                break;
            }
            end = end.max(offset + bytes.len() as u64);
        }
        end
    }

    pub(super) fn is(&self, manifest: &Manifest) -> bool {
        let right = |(offset, bytes): (&u64, &Bytes)| {
            *bytes == contents(manifest.id, *offset, bytes.len() as u64)
        };
        self.prefix() == manifest.length && self.bytes.iter().all(right)
    }
}

pub(super) struct Pair {
    pub(super) config: BulkConfig,
    pub(super) now: Instant,
    pub(super) sender: Bulk,
    pub(super) receiver: Bulk,
    links: [Faulty<Memory<BulkMessage>>; 2],
    /// Writes that are not durable yet.
    pub(super) disk: VecDeque<Write<BulkWrite>>,
    /// The number of writes that become durable in each turn.
    pub(super) disk_speed: usize,
    pub(super) copies: BTreeMap<TransferId, Copy>,
    pub(super) offers: BTreeMap<TransferId, Manifest>,
    pub(super) delivered: Vec<TransferId>,
    pub(super) events: Vec<BulkEvent>,
    pub(super) most_wanted: u64,
    random: SplitMix64,
}

impl Pair {
    pub(super) fn new(config: BulkConfig, faults: Faults, seed: u64) -> Self {
        let mesh = Memory::mesh([SENDER, RECEIVER], 4_096).into_iter();
        let links: Vec<_> = mesh
            .zip(seed..)
            .map(|(endpoint, seed)| Faulty::new(endpoint, faults, seed))
            .collect();
        Self {
            now: Instant::from_millis(1_000),
            sender: Bulk::new(config.clone(), seed).unwrap(),
            receiver: Bulk::new(config.clone(), !seed).unwrap(),
            config,
            links: links.try_into().ok().unwrap(),
            disk: VecDeque::new(),
            disk_speed: usize::MAX,
            copies: BTreeMap::new(),
            offers: BTreeMap::new(),
            delivered: Vec::new(),
            events: Vec::new(),
            most_wanted: 0,
            random: SplitMix64::new(seed),
        }
    }

    pub(super) fn offer(&mut self, manifest: Manifest) {
        self.offers.insert(manifest.id, manifest);
        self.sender.offer(RECEIVER, manifest, self.now).unwrap();
    }

    /// Runs one turn of both drivers. Returns whether anything happened.
    pub(super) fn turn(&mut self) -> bool {
        let mut moved = false;
        let mut cx = Context::from_waker(Waker::noop());
        let [one, two] = &mut self.links;
        for (link, machine) in [(one, &mut self.sender), (two, &mut self.receiver)] {
            while let Poll::Ready(received) = link.poll_recv(&mut cx) {
                machine.handle_message(received.from, received.message, self.now);
                moved = true;
            }
            while let Some(transmit) = machine.poll_transmit() {
                // A full queue loses the message.
                let _ = link.send(transmit);
                moved = true;
            }
        }
        while let Some(write) = self.receiver.poll_write() {
            self.disk.push_back(write);
            moved = true;
        }
        let durable = self.disk.len().min(self.disk_speed);
        let mut last = None;
        for Write { receipt, what } in self.disk.drain(..durable) {
            if what.from == SENDER {
                let copy = self.copies.entry(what.id).or_default();
                copy.bytes.insert(what.offset, what.bytes);
            }
            last = Some(receipt);
        }
        if let Some(receipt) = last {
            self.receiver.handle_written(receipt, self.now);
            moved = true;
        }
        moved | self.handle_events()
    }

    fn handle_events(&mut self) -> bool {
        let mut wanted = 0;
        let mut moved = false;
        while let Some(event) = self
            .sender
            .poll_event()
            .or_else(|| self.receiver.poll_event())
        {
            moved = true;
            match event {
                BulkEvent::Wanted {
                    to,
                    id,
                    offset,
                    length,
                } => {
                    wanted += 1;
                    let bytes = contents(id, offset, length.into());
                    self.sender.supply(to, id, offset, bytes).unwrap();
                }
                // Transfers from another node are not on this disk.
                BulkEvent::Offered { from, manifest } if from != SENDER => {
                    self.receiver
                        .accept(from, manifest.id, 0, self.now)
                        .unwrap();
                }
                BulkEvent::Received { from, .. } | BulkEvent::Abandoned { from, .. }
                    if from != SENDER => {}
                BulkEvent::Offered { from, manifest } => {
                    assert_eq!(self.offers.get(&manifest.id), Some(&manifest));
                    let have = self.copies.get(&manifest.id).map_or(0, Copy::prefix);
                    let accepted = self.receiver.accept(from, manifest.id, have, self.now);
                    accepted.unwrap();
                }
                BulkEvent::Received { id, .. } => {
                    let copy = self.copies.entry(id).or_default();
                    copy.complete = true;
                    assert!(
                        copy.is(&self.offers[&id]),
                        "the bytes of {id} differ from those sent"
                    );
                }
                BulkEvent::Delivered { id, .. } => {
                    assert!(self.copies[&id].is(&self.offers[&id]), "{id} is not there");
                    self.delivered.push(id);
                }
                other => self.events.push(other),
            }
        }
        self.most_wanted = self.most_wanted.max(wanted);
        moved
    }

    /// Moves time to the next deadline.
    pub(super) fn wait(&mut self) {
        let deadlines = [self.sender.poll_timeout(), self.receiver.poll_timeout()];
        let next = deadlines.into_iter().flatten().min();
        self.now = next.unwrap_or(self.now).max(self.now) + Duration::from_nanos(1);
        self.sender.handle_timeout(self.now);
        self.receiver.handle_timeout(self.now);
    }

    /// Runs until every offered transfer is delivered. Returns the number of turns.
    pub(super) fn run(&mut self) -> u32 {
        for turn in 0..200_000 {
            if self.delivered.len() >= self.offers.len() {
                return turn;
            }
            // A link that delays messages needs polls, not time.
            if !self.turn() && !(0..20).any(|_| self.turn()) {
                self.wait();
            }
            // In small steps, so that answers can arrive before the timer retries.
            self.now = self.now + Duration::from_micros(self.random.below(100));
        }
        panic!(
            "{} of {} were delivered; {:?} {:?} {:?}",
            self.delivered.len(),
            self.offers.len(),
            self.sender.counts(),
            self.receiver.counts(),
            self.events
        );
    }

    /// Restarts the receiver. Writes that were not durable are lost.
    pub(super) fn restart_receiver(&mut self) {
        self.disk.clear();
        self.receiver = Bulk::new(self.config.clone(), self.random.next_u64()).unwrap();
    }

    /// Restarts the sender. It offers its unfinished transfers again.
    pub(super) fn restart_sender(&mut self) {
        self.sender = Bulk::new(self.config.clone(), self.random.next_u64()).unwrap();
        for (id, manifest) in &self.offers {
            if !self.delivered.contains(id) {
                self.sender.offer(RECEIVER, *manifest, self.now).unwrap();
            }
        }
    }

    pub(super) fn set_faults(&mut self, faults: Faults) {
        for link in &mut self.links {
            link.set_faults(faults);
        }
    }

    pub(super) fn faults_fired(&self) -> bool {
        self.links.iter().all(|link| {
            let counts = link.counts();
            counts.lost > 0 && counts.doubled > 0 && counts.reordered > 0 && counts.delayed > 0
        })
    }
}

/// Reports all pending writes as durable, with one receipt.
pub(super) fn last_receipt(disk: &VecDeque<Write<BulkWrite>>) -> Option<Receipt> {
    disk.back().map(|write| write.receipt)
}
