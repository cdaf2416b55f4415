//! A cluster of Quorate's Paxos registers in one thread.

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_paxos::{Config, Event, Expected, Outcome, Paxos, Read, Recovered};
use quorate_transport::Transmit;

use crate::Due;

/// A cluster of registers in one thread, whose network and disks take no time.
///
/// ```
/// use quorate_benches::PaxosCluster;
///
/// let mut cluster = PaxosCluster::new(3);
/// let key = "key".into();
/// cluster.write(0, &key, "value".into());
/// assert_eq!(cluster.read(1, &key).unwrap(), "value");
/// ```
#[derive(Clone)]
pub struct PaxosCluster {
    nodes: Vec<Paxos>,
    due: Due,
}

impl PaxosCluster {
    /// Starts a cluster.
    ///
    /// # Panics
    ///
    /// Panics with more than 64 members.
    pub fn new(members: u64) -> Self {
        let ids = (0..members).map(NodeId);
        let start = |id: NodeId| {
            let config = Config::new(id, ids.clone());
            let paxos = Paxos::new(config, Recovered::default(), None, id.0, Instant::ORIGIN);
            paxos.expect("the configuration is valid")
        };
        let mut cluster = Self {
            nodes: ids.clone().map(start).collect(),
            due: Due::first(members),
        };
        // The members bootstrap the cluster.
        cluster.deliver();
        for paxos in &mut cluster.nodes {
            while paxos.poll_event().is_some() {}
        }
        cluster
    }

    /// Writes a key on one of the members. Returns when all of them have the value.
    ///
    /// # Panics
    ///
    /// Panics if the write does not succeed, which would be a bug in the machine.
    #[inline]
    pub fn write(&mut self, member: usize, key: &Bytes, value: Bytes) {
        let paxos = &mut self.nodes[member];
        let ticket = paxos.swap(key.clone(), Expected::Any, value, Instant::ORIGIN);
        ticket.expect("the member accepts a write");
        let outcome = self.outcome(member);
        assert!(matches!(outcome, Outcome::Applied(_)), "{outcome:?}");
    }

    /// Reads a key on one of the members.
    ///
    /// # Panics
    ///
    /// Panics if the read does not end, which would be a bug in the machine.
    #[inline]
    pub fn read(&mut self, member: usize, key: &Bytes) -> Option<Bytes> {
        let ticket = self.nodes[member].load(key.clone(), Read::Newest, Instant::ORIGIN);
        ticket.expect("the member accepts a read");
        match self.outcome(member) {
            Outcome::Found(cell) => cell.map(|cell| cell.value),
            outcome => unreachable!("a read ends with {outcome:?}"),
        }
    }

    /// Delivers all messages, and returns the outcome of the only operation.
    fn outcome(&mut self, member: usize) -> Outcome {
        self.due.add(member);
        self.deliver();
        match self.nodes[member].poll_event() {
            Some(Event::Done { outcome, .. }) => outcome,
            event => unreachable!("an operation ends, not {event:?}"),
        }
    }

    fn deliver(&mut self) {
        while !self.due.is_empty() {
            for at in std::mem::take(&mut self.due) {
                self.drain(at);
            }
        }
    }

    /// Completes the writes of a member, and delivers its messages.
    fn drain(&mut self, at: usize) {
        while let Some(write) = self.nodes[at].poll_write() {
            self.nodes[at].handle_written(write.receipt, Instant::ORIGIN);
        }
        while let Some(Transmit { to, message, .. }) = self.nodes[at].poll_transmit() {
            let to = to.0 as usize;
            self.due.add(to);
            self.nodes[to].handle_message(NodeId(at as u64), message, Instant::ORIGIN);
        }
    }
}
