//! Many groups on each node: what they share, and how they sleep and wake up.

mod elections;
mod hibernation;
mod mesh;
mod moves;
mod node;
mod stopped;
mod support;
