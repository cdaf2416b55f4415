//! A node: its machine, disk and clock.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use quorate_clocks::{Instant, NodeId};
use quorate_transport::{Receipt, Write};

use super::agenda::Action;
use crate::process::{MessageOf, WriteOf};
use crate::{Clock, Process};

/// The largest number of messages that wait for a paused node. Further messages are lost, as if a
/// socket's buffer were full.
const MAX_STALLED: usize = 10_000;

#[derive(Clone)]
pub(crate) struct Node<P: Process> {
    pub(crate) id: NodeId,
    pub(crate) clock: Clock,
    /// `None` when the node is down.
    pub(crate) machine: Option<P::Machine>,
    pub(crate) incarnation: u64,
    pub(crate) paused: bool,
    /// The node was removed.
    pub(crate) is_gone: bool,
    /// The disk was damaged or wiped. Random faults do this to at most a minority of the nodes.
    pub(crate) was_harmed: bool,
    /// The node refuses to start from this disk.
    pub(crate) refuses: bool,
    pub(crate) is_full: bool,
    /// The clock before it was frozen.
    pub(crate) clock_before_freeze: Option<Clock>,
    /// Events that wait until the node resumes.
    pub(crate) stalled: Vec<Action<MessageOf<P>>>,
    /// The disk as the process sees it.
    pub(crate) disk: P::Disk,
    /// The content that is really durable, once a sync has lied. A crash goes back to it.
    honest: Option<P::Disk>,
    pub(crate) unsynced: VecDeque<Write<WriteOf<P>>>,
    /// The number of writes in the running sync.
    pub(crate) syncing: Option<usize>,
    pub(crate) syncs: u64,
    /// The instant of the scheduled timer.
    pub(crate) timer_at: Option<Instant>,
    /// The number of calls by the test. Identifies the random decisions of those turns.
    pub(crate) calls: u64,
}

impl<P: Process> Node<P> {
    pub(crate) fn new(id: NodeId, clock: Clock) -> Self {
        Self {
            id,
            clock,
            machine: None,
            incarnation: 0,
            paused: false,
            is_gone: false,
            was_harmed: false,
            refuses: false,
            is_full: false,
            clock_before_freeze: None,
            stalled: Vec::new(),
            disk: P::Disk::default(),
            honest: None,
            unsynced: VecDeque::new(),
            syncing: None,
            syncs: 0,
            timer_at: None,
            calls: 0,
        }
    }

    pub(crate) fn is_running(&self) -> bool {
        self.machine.is_some() && !self.paused
    }

    /// Keeps a message until the node resumes. Returns `false` if the queue is full.
    pub(crate) fn stall(&mut self, action: Action<MessageOf<P>>) -> bool {
        let room = self.stalled.len() < MAX_STALLED;
        if room {
            self.stalled.push(action);
        }
        room
    }

    /// Completes the running sync. Returns the receipt of its last write.
    pub(crate) fn synced(&mut self, process: &mut P, honest: bool) -> Option<Receipt> {
        if honest {
            self.honest = None;
        } else {
            let disk = &self.disk;
            self.honest.get_or_insert_with(|| disk.clone());
        }
        let count = self.syncing.take()?;
        self.write_through(process, count)
    }

    /// Crashes the node. The first `kept` of the unsynced writes survive. Returns how many were
    /// lost, and the first of them, which may be torn.
    pub(crate) fn crash(&mut self, process: &mut P, kept: usize) -> (usize, Option<WriteOf<P>>) {
        let honest = self.honest.take();
        let has_lied = honest.is_some();
        match honest {
            // Earlier writes are lost because syncs have lied, so no later write can survive.
            Some(honest) => self.disk = honest,
            None => {
                self.write_through(process, kept);
            }
        }
        let lost = self.unsynced.len();
        let torn = self.unsynced.pop_front().filter(|_| !has_lied);
        self.unsynced.clear();
        self.stalled.clear();
        self.machine = None;
        self.paused = false;
        self.syncing = None;
        self.timer_at = None;
        (lost, torn.map(|write| write.what))
    }

    fn write_through(&mut self, process: &mut P, count: usize) -> Option<Receipt> {
        let mut last = None;
        for write in self.unsynced.drain(..count.min(self.unsynced.len())) {
            process.persist(self.id, &mut self.disk, &write.what);
            last = Some(write.receipt);
        }
        last
    }
}
