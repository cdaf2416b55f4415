//! A client that writes, and at once reads the value from every node.
//!
//! It catches a node that answers a linearizable read from its own state: the write takes about a
//! millisecond to reach that node.

use std::sync::Arc;

use quorate_consistency::Level;

use super::session::Session;
use crate::client::Route;
use crate::tools::demo::plan::Phase;

/// The key that only this client writes.
pub(super) fn key(phase: Phase) -> Arc<str> {
    format!("mirror-{}", phase as usize).into()
}

pub(super) async fn run(mut session: Session) {
    while !session.is_at_end() {
        let key = key(session.recorder.phase());
        if !session.put(&key).await {
            session.recover().await;
            continue;
        }
        let first = session.any_node();
        for step in 0..session.client.nodes() {
            let node = (first + step) % session.client.nodes();
            let level = match session.random.below(4) {
                0 | 1 => Level::Linearizable,
                2 => Level::Lease,
                _ => Level::Session,
            };
            session.read(&key, level, Route::Node(node)).await;
        }
        session.think().await;
    }
}
