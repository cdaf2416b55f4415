//! Data structures for states. Copies share their contents.
//!
//! The search keeps every state that it reaches. With these structures, a new state takes memory
//! for the change only, a comparison skips shared parts, and hashes are stored.

mod chain;
mod hash;
mod map;
mod text;
mod tree;
mod window;

pub(super) use map::Map;
pub(super) use text::Text;
pub(super) use tree::Tree;
pub(super) use window::Window;
