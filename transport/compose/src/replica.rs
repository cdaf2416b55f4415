//! One replica: the driver that connects the machines with each other, and with any transport.

use std::task::{Context, Poll, Waker};
use std::time::Duration;

use quorate_clocks::{HybridClock, Instant, NodeId, NodeStamp, WallTime};
use quorate_consistency::session::{Op, Session, Token};
use quorate_raft_core::{Config, Entry, Event, Message, Payload, Raft, Recovered, Role};
use quorate_transport::Transport;

use crate::Result;
use crate::state::{Answer, Command, Request, State};

/// A session token has a position for each shard. This service has one.
pub(crate) const SHARD: u64 = 0;

/// How far the wall clocks of two replicas may differ.
pub(crate) const MAX_DRIFT: Duration = Duration::from_millis(250);

/// The two clocks of a machine. Timeouts use the monotonic one.
#[derive(Clone, Copy)]
pub(crate) struct Time {
    pub(crate) now: Instant,
    pub(crate) wall: WallTime,
}

pub(crate) struct Reply {
    /// What [`Replica::submit`] has returned for the request.
    pub(crate) stamp: NodeStamp,
    pub(crate) answer: Answer,
    /// The position of the command in the log, for the client's session.
    pub(crate) index: u64,
}

pub(crate) struct Replica {
    raft: Raft,
    /// Stands in for the disk, so a replica that has crashed must not restart.
    log: Vec<Entry>,
    clock: HybridClock,
    state: State,
    /// The index of the last command that `state` includes.
    applied: u64,
}

impl Replica {
    pub(crate) fn new(config: Config, seed: u64, now: Instant) -> Result<Self> {
        Ok(Self {
            raft: Raft::new(config, Recovered::default(), seed, now)?,
            log: Vec::new(),
            clock: HybridClock::new(MAX_DRIFT),
            state: State::new(),
            applied: 0,
        })
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.raft.role() == Role::Leader
    }

    fn id(&self) -> NodeId {
        self.raft.config().id
    }

    /// Stamps a request, and sends it to the leader. Fails while no leader is known.
    pub(crate) fn submit(&mut self, request: Request, time: Time) -> Result<NodeStamp> {
        let stamp = NodeStamp {
            stamp: self.clock.now(time.wall)?,
            node: self.id(),
        };
        let command = serde_json::to_vec(&Command { stamp, request })?;
        self.raft.propose_anywhere(command.into(), time.now)?;
        Ok(stamp)
    }

    /// The state and its index, without asking the leader. `None` while the client has seen more.
    pub(crate) fn read(&self, token: Token) -> Option<(&State, u64)> {
        let session = Session::default().with_token(token);
        let admit = session.admit(Op::Read, SHARD, self.applied);
        admit.is_serve().then_some((&self.state, self.applied))
    }

    /// Does everything that is due, and returns the replies for the clients of this replica.
    pub(crate) fn step(
        &mut self,
        transport: &mut impl Transport<Message = Message>,
        time: Time,
    ) -> Result<Vec<Reply>> {
        let now = time.now;
        // This driver polls. One that sleeps until `poll_timeout` passes a real waker.
        let mut context = Context::from_waker(Waker::noop());
        while let Poll::Ready(got) = transport.poll_recv(&mut context) {
            self.raft.handle_message(got.from, got.message, now);
        }
        self.raft.handle_timeout(now);
        while let Some(write) = self.raft.poll_write() {
            // A real driver writes all of `write.what` to a file, and confirms it after the fsync.
            for entry in write.what.entries {
                self.log.truncate(entry.position.index.prev().0 as usize);
                self.log.push(entry);
            }
            self.raft.handle_written(write.receipt, now);
        }
        while let Some(transmit) = self.raft.poll_transmit() {
            // A refused message is like a lost one: Raft repeats what it needs.
            let _ = transport.send(transmit);
        }
        self.handle_events(time)
    }

    fn handle_events(&mut self, time: Time) -> Result<Vec<Reply>> {
        let mut replies = Vec::new();
        while let Some(event) = self.raft.poll_event() {
            match event {
                Event::Committed { entries } => {
                    for entry in entries {
                        replies.extend(self.apply(entry, time.wall)?);
                    }
                }
                // The core keeps only the newest entries in memory.
                Event::Load { from, to, .. } => {
                    let wanted = &self.log[from.prev().0 as usize..to.0 as usize];
                    let entries = wanted.iter().cloned().collect();
                    self.raft.provide_entries(from, entries, time.now);
                }
                Event::LogsDiverged { .. } => return Err(format!("{event:?}").into()),
                // Clients retry after a timeout, so lost proposals need no handling.
                _ => {}
            }
        }
        Ok(replies)
    }

    fn apply(&mut self, entry: Entry, wall: WallTime) -> Result<Option<Reply>> {
        let Payload::Command(bytes) = entry.payload else {
            return Ok(None);
        };
        let command: Command = serde_json::from_slice(&bytes)?;
        let stamp = command.stamp;
        // The next stamps of this replica are then later, even if its wall clock is behind. The
        // clock refuses a stamp beyond `MAX_DRIFT`, but a committed command must run anyway.
        if let Err(error) = self.clock.receive(stamp.node, stamp.stamp, wall) {
            eprintln!("{error}");
        }
        let answer = self.state.apply(&command);
        self.applied = entry.position.index.0;
        let reply = Reply {
            stamp,
            answer,
            index: self.applied,
        };
        Ok((stamp.node == self.id()).then_some(reply))
    }
}
