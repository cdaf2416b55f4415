//! What `quorate-paxos-node` adds to each message about its sender.

use alloc::boxed::Box;

use quorate_clocks::NodeId;

use crate::{Body, Message};

/// The disk that has sent a message.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Tag {
    /// The random id of the disk.
    pub disk: u64,
    /// The cluster of the disk.
    pub standing: Standing,
}

/// Which cluster a disk belongs to.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Standing {
    /// To the cluster with this id.
    Member(u64),
    /// To a cluster without an id.
    Unnamed,
    /// To none.
    Empty,
    /// To none, and it lets this initial member on this disk bootstrap one.
    Backs(NodeId, u64),
}

#[doc(hidden)]
impl Message {
    #[must_use]
    pub fn tagged(self, tag: Tag) -> Self {
        let body = Body::Tagged(tag, Box::new(self.body));
        Self { body, ..self }
    }

    pub fn untagged(self) -> (Option<Tag>, Self) {
        let (tag, body) = match self.body {
            Body::Tagged(tag, body) => (Some(tag), *body),
            body => (None, body),
        };
        (tag, Self { body, ..self })
    }
}
