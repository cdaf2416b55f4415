//! The file and the transport of a node on a simulated computer.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::task::{Context, Poll};

use quorate_clocks::{Instant, SplitMix64};
use quorate_paxos::{Body, Message, Standing};
use quorate_raft_log::files::{FileSystem, Mode, OpenFile};
use quorate_raft_sim::real::{Socket, lock};
use quorate_sim::Fault;
use quorate_transport::{Received, Refused, Transmit, Transport};
use redb::{BackendError, StorageBackend};

use super::accidents;
use super::member::Member;

/// How long the same kinds of messages are lost.
const SPELL_NANOS: u64 = 700_000_000;

/// Lets redb use a simulated file, so that its own syncs and its recovery meet the faults.
#[derive(Debug)]
pub(super) struct File(Box<dyn OpenFile>);

impl File {
    pub(super) fn open(files: &dyn FileSystem, path: &Path) -> io::Result<Self> {
        files.open(path, Mode::Write).map(Self)
    }
}

impl StorageBackend for File {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.size()?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.0.read_exact_at(out, offset)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.0.set_size(len)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.0.sync()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.0.write_all_at(data, offset)?)
    }
}

/// In runs with loss, loses all `Prepare`s or all `Accept`s to some peers for a while. So nodes
/// hold writes that were never chosen, which random loss seldom causes.
pub(super) struct Picky {
    pub(super) socket: Socket<Message>,
    pub(super) member: Arc<Member>,
    /// The node runs on a wiped or restored directory.
    pub(super) is_accident: bool,
}

impl Transport for Picky {
    type Message = Message;

    fn send(&mut self, mut whole: Transmit<Message>) -> Result<(), Refused<Message>> {
        let computer = &self.member.computer;
        let mut shared = lock(&self.member.shared);
        // A sole voter needs no peer's tag for an id, and a cluster with an id is upgraded.
        let (tag, _) = whole.message.clone().untagged();
        if tag.is_some_and(|tag| matches!(tag.standing, Standing::Member(_))) {
            shared.upgrade_at = Instant::ORIGIN;
        }
        if computer.true_now() < shared.upgrade_at {
            whole.message = without_seats(whole.message);
        }
        drop(shared);
        let (_, message) = whole.message.clone().untagged();
        let transmit = Transmit { message, ..whole };
        lock(&self.member.shared).last_message = computer.true_now();
        accidents::watch(&self.member, &transmit.message, self.is_accident);
        if accidents::loses(&self.member, &transmit) {
            return Ok(());
        }
        // Then the peers keep asking a node that has not heard their verdict.
        let is_introduction = matches!(transmit.message.body, Body::Introduction(_));
        if self.is_accident && is_introduction && computer.life().seed.is_multiple_of(2) {
            return Ok(());
        }
        let is_accept = matches!(transmit.message.body, Body::Accept { .. });
        if lock(&self.member.rival).is_some_and(|rival| is_accept || transmit.to == rival) {
            return Ok(());
        }
        let (kind, lost_of_ten) = match transmit.message.body {
            Body::Prepare => (1, 3),
            Body::Accept { .. } => (2, 5),
            _ => (0, 0),
        };
        let spell = computer.true_now().as_nanos() / SPELL_NANOS;
        let seed = computer.life().seed ^ (spell << 16 | transmit.to.0 << 8 | kind);
        if computer.faults().has(Fault::Loss) && SplitMix64::new(seed).below(10) < lost_of_ten {
            return Ok(());
        }
        self.socket.send(whole)
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<Message>> {
        self.socket.poll_recv(cx)
    }
}

/// The message as a driver without seats sends it. Beside such drivers, a cluster gets no id.
pub(super) fn without_seats(message: Message) -> Message {
    let (_, mut message) = message.untagged();
    if let Body::Members(members) = &mut message.body {
        members.strip();
    }
    message
}
