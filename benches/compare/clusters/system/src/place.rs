//! What the harness tells a node when it starts it.

use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::harness::Part;

/// A node's place in its cluster of three.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Place {
    /// 1, 2 or 3.
    pub id: u64,
    /// The folder for the node's data. It is empty at the first start, and kept for a restart.
    pub folder: PathBuf,
    /// The addresses of the nodes 1, 2 and 3.
    pub all: [Addresses; 3],
    /// Chooses among the systems of the harness's own program.
    #[doc(hidden)]
    pub system: String,
    #[doc(hidden)]
    pub part: Part,
    /// Whether a rival keeps its default timeouts, instead of getting ones like Quorate's.
    #[doc(hidden)]
    #[serde(default)]
    pub has_default_timeouts: bool,
}

impl Place {
    /// The addresses of the node with this id.
    pub fn of(&self, id: u64) -> Addresses {
        self.all[id as usize - 1]
    }

    /// The addresses of this node.
    pub fn own(&self) -> Addresses {
        self.of(self.id)
    }
}

/// The addresses of a node, on loopback. A listener must set `SO_REUSEADDR`, as those of `std` and
/// tokio do.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub struct Addresses {
    /// Where the node listens for the other nodes.
    pub listen: SocketAddr,
    /// Where the other nodes connect. It is `listen`, or a proxy that delays the messages.
    pub advertised: SocketAddr,
    /// A second free port, for a system that needs one.
    pub clients: SocketAddr,
    /// Where this library listens for the harness.
    #[doc(hidden)]
    pub orders: SocketAddr,
}
