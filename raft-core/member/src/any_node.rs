//! One handle for the two kinds of node, whose types differ.

use quorate_raft_node::{Durable, Node};

use crate::replica::Replica;

pub(crate) enum AnyNode {
    InMemory(Node<Replica>),
    OnDisk(Node<Durable<Replica>>),
}

/// Evaluates `$call` with `$node` bound to the node of either kind.
macro_rules! on_node {
    ($any:expr, |$node:ident| $call:expr) => {
        match $any {
            $crate::any_node::AnyNode::InMemory($node) => $call,
            $crate::any_node::AnyNode::OnDisk($node) => $call,
        }
    };
}

pub(crate) use on_node;
