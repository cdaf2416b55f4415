//! One client per node that reads only from this node, like a client on the wrong side of a
//! partition, or one that is connected to a frozen leader.

use quorate_consistency::Level;

use super::registers::LEVELS;
use super::session::Session;
use super::{KEYS, shared_key};
use crate::client::Route;

/// After a bounded read without an answer, the next read is bounded too, except for one of this
/// many. So the first answer of a node after a cut is often to a bounded read, which it must not
/// answer too early.
const OTHER_LEVEL_ONE_IN: u64 = 4;

pub(super) async fn run(mut session: Session, node: usize) {
    let mut unanswered = None;
    while !session.is_at_end() {
        let phase = session.recorder.phase();
        let key = shared_key(phase, session.random.below(KEYS));
        let level = match unanswered {
            Some(level @ Level::Bounded(_)) if !session.random.one_in(OTHER_LEVEL_ONE_IN) => level,
            _ => LEVELS[session.random.index(LEVELS.len())],
        };
        let route = match level {
            // A node must answer this level without the other nodes.
            Level::Eventual => Route::Only(node),
            _ => Route::Node(node),
        };
        let answered = session.read(&key, level, route).await.is_some();
        unanswered = (!answered).then_some(level);
        // A single client per node cannot overload the service, so it needs no longer pause after a
        // failure.
        session.think().await;
    }
}
