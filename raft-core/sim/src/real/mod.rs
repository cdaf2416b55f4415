//! Simulated computers for the drivers that ship, with their real tasks, workers and files.
//!
//! A [`Lab`] runs a [`Program`] on several [`Computer`]s in one thread. A computer is an
//! [`Env`](quorate_raft_node::env::Env): the seed chooses which task runs next, how long a worker
//! takes, and what happens to each file operation. The faults of the [`Plan`](crate::Plan) act as
//! in every [`World`](quorate_sim::World), and also cause these:
//!
//! | fault | effect |
//! |---|---|
//! | crashes | A process is killed between two steps, or inside a file operation, also while it starts. Before half of the restarts, the power fails. |
//! | slow syncs | Workers take this long. |
//! | pauses | Single workers stall, also for longer than an election timeout. |
//! | failing syncs | Any file operation fails once. |
//! | full disks | A disk has little or no room for a while. |
//! | loss, hints | The transport refuses messages as `Full` or `Unreachable`. |
//!
//! Disks do not lie. Disks are exchanged, and nodes come and go, only if the program asks for that.
//! Each step of a worker is atomic, so races between threads within a step are not found.

mod bad;
mod calls;
mod computer;
mod file_faults;
mod lab;
mod network;
mod processor;
mod report;
mod shared;
mod threads;
mod wiring;

use std::fmt::Debug;
use std::hash::Hash;

use quorate_clocks::NodeId;
pub use quorate_clocks::internal::lock;
use quorate_raft_log::files::Simulated;
use quorate_raft_node::env::Limits;
use quorate_transport::Wire;

pub use bad::Ailment;
pub use calls::Ports;
pub use computer::Computer;
pub use lab::Lab;
pub use network::{Network, Socket};
pub use report::{Report, plan, shrink};

/// What the computers of a [`Lab`] run. One value serves all of them.
pub trait Program {
    /// What the computers send each other. Each message is encoded and decoded.
    type Message: Wire + Clone + Debug + Hash + PartialEq + Send + 'static;

    /// Begins a process, for the first time or after a crash. It only [spawns](Computer::spawn)
    /// tasks, which do everything else.
    fn start(&mut self, computer: Computer, network: Network<Self::Message>);

    /// Runs before each start. The program may put another disk into the computer.
    fn mount(&mut self, id: NodeId, disk: &mut Simulated) {
        let _ = (id, disk);
    }

    /// Changes the limits that the seed has drawn for the drivers.
    fn fit(&self, limits: &mut Limits) {
        let _ = limits;
    }

    /// Describes a message in a few words, for a ladder.
    fn label(&self, message: &Self::Message) -> String {
        format!("{message:?}")
    }

    /// The state of a computer in one or two words, for a ladder.
    fn show(&self, id: NodeId) -> String {
        let _ = id;
        String::new()
    }
}
