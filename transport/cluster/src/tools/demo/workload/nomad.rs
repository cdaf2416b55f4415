//! A client that writes, and then reads from random nodes, like a browser behind a load balancer.
//!
//! It soon asks a node that is cut off for a value that it has just written elsewhere. The node has
//! missed this write, so it must not answer at level `session`, nor at level `bounded` after the
//! bound has passed.

use std::sync::Arc;

use quorate_consistency::Level;

use super::registers::BOUND;
use super::session::Session;
use crate::client::Route;
use crate::tools::demo::plan::Phase;

/// The reads after each write.
const LEVELS: [Level; 3] = [Level::Session, Level::Bounded(BOUND), Level::Bounded(BOUND)];

/// The key that only this client writes.
pub(super) fn key(phase: Phase) -> Arc<str> {
    format!("nomad-{}", phase as usize).into()
}

pub(super) async fn run(mut session: Session) {
    while !session.is_at_end() {
        let key = key(session.recorder.phase());
        if !session.put(&key).await {
            session.recover().await;
            continue;
        }
        for level in LEVELS {
            let node = session.any_node();
            session.read(&key, level, Route::Node(node)).await;
        }
        session.think().await;
    }
}
