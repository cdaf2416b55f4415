//! What the nodes of a simulation run.

use alloc::format;
use alloc::string::String;
use core::fmt::Debug;
use core::hash::Hash;

use quorate_clocks::{Incarnation, Instant, NodeId};
use quorate_transport::Machine;

use crate::{Damage, Harm, Recovery};

/// The message type of a process's machine.
pub type MessageOf<P> = <<P as Process>::Machine as Machine>::Message;
/// The write type of a process's machine.
pub type WriteOf<P> = <<P as Process>::Machine as Machine>::Write;
/// The event type of a process's machine.
pub type EventOf<P> = <<P as Process>::Machine as Machine>::Event;

/// What the nodes of a [`World`](crate::World) run: a machine, its disk, and the application around
/// them.
///
/// One value serves all nodes. So it can also record what happens on all of them, for your checks.
/// [`start`](Self::start) must reset everything that a node loses in a crash.
pub trait Process {
    /// The machine of a node.
    type Machine: Machine<Message: Clone + Debug + Hash, Write: Clone + Debug + Hash, Event: Debug>
        + Clone;
    /// A node's durable data. The default is an empty disk.
    type Disk: Clone + Default;

    /// Starts a node from its disk, for the first time or after a crash.
    fn start(&mut self, life: Life, disk: &Self::Disk) -> Self::Machine;

    /// Stores a write on the disk, because it has become durable.
    fn persist(&mut self, id: NodeId, disk: &mut Self::Disk, write: &WriteOf<Self>);

    /// Handles an event of the machine. You can call the machine and change the disk here; such a
    /// change is durable at once. `now` is the time of the node's own clock.
    fn event(
        &mut self,
        id: NodeId,
        machine: &mut Self::Machine,
        disk: &mut Self::Disk,
        event: EventOf<Self>,
        now: Instant,
    );

    /// Transforms a message when it is sent. `None` drops it. By default the message stays as it
    /// is. Use a [`Codec`](crate::Codec) to test the encoding.
    fn carry(
        &mut self,
        from: NodeId,
        to: NodeId,
        message: MessageOf<Self>,
    ) -> Option<MessageOf<Self>> {
        let _ = (from, to);
        Some(message)
    }

    /// The size of a message in bytes, for [`Link::rate`](crate::Link::rate) and
    /// [`Stats::sent_bytes`](crate::Stats::sent_bytes). By default this is the size of the value in
    /// memory, without the heap.
    fn size(&self, message: &MessageOf<Self>) -> usize {
        size_of_val(message)
    }

    /// Decodes a damaged message. `None` means that the receiver detects the damage, which is the
    /// default. Use [`Codec::damaged`](crate::Codec::damaged) to test the real checksum.
    fn damaged(&mut self, message: MessageOf<Self>, damage: Damage) -> Option<MessageOf<Self>> {
        let _ = (message, damage);
        None
    }

    /// Receives a message that was sent by `from` to `meant`, but arrives at `at`. `None` means
    /// that the receiver rejects it, which is the default: a handshake that names both ends detects
    /// the wrong address.
    fn misdelivered(
        &mut self,
        from: NodeId,
        meant: NodeId,
        at: NodeId,
        message: MessageOf<Self>,
    ) -> Option<MessageOf<Self>> {
        let _ = (from, meant, at, message);
        None
    }

    /// Damages the disk of a node that is down, and returns whether the node can start from it.
    ///
    /// The default behaves like a log with checksums. It detects and removes a torn write, which
    /// nobody has acknowledged. Other damage concerns acknowledged data, so the node refuses to
    /// start.
    fn harm(
        &mut self,
        id: NodeId,
        disk: &mut Self::Disk,
        harm: Harm<'_, WriteOf<Self>>,
        damage: Damage,
    ) -> Recovery {
        let _ = (id, disk, damage);
        match harm {
            Harm::TornWrite(_) => Recovery::Starts,
            Harm::BitRot | Harm::MisdirectedWrite => Recovery::Refuses,
        }
    }

    /// Describes a message in a few words, for a [`Ladder`](crate::Ladder).
    fn label(&self, message: &MessageOf<Self>) -> String {
        format!("{message:?}")
    }

    /// The state of a node in one or two words, such as its role. A [`Ladder`](crate::Ladder) shows
    /// each change. An empty text shows nothing.
    fn show(&self, id: NodeId, machine: &Self::Machine) -> String {
        let _ = (id, machine);
        String::new()
    }
}

/// One incarnation of a node: the time from a start to the next crash.
///
/// ```
/// use quorate_clocks::{Incarnation, Instant, NodeId};
/// use quorate_sim::Life;
///
/// let id = NodeId(1);
/// let life = Life { id, incarnation: Incarnation(1), seed: 42, now: Instant::ORIGIN, variant: 0 };
/// assert_eq!(life.id, NodeId(1));
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Life {
    /// The node that starts.
    pub id: NodeId,
    /// Counts the starts of this node, from 1.
    pub incarnation: Incarnation,
    /// A seed for the random numbers of the machine. It differs for each incarnation.
    pub seed: u64,
    /// The time of the node's own clock.
    pub now: Instant,
    /// Selects the version and settings of the node, to simulate a rolling upgrade. Always 0 unless
    /// [`Faults::is_mixed`](crate::Faults::is_mixed) is set; then it is a random number for each
    /// incarnation.
    pub variant: u64,
}
