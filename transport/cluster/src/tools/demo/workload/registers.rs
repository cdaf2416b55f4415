//! Clients that share a few keys: reads at every level, writes, deletes and compare-and-set.

use std::sync::Arc;
use std::time::Duration;

use quorate_consistency::Level;

use super::request::{Delete, Put};
use super::session::{Seen, Session};
use super::{KEYS, shared_key};
use crate::client::{Route, WriteOptions};
use crate::tools::demo::record::Action;

/// The bound of all bounded reads.
pub(in crate::tools::demo) const BOUND: Duration = Duration::from_millis(500);
/// The levels of the reads. A level that is listed twice is used twice as often.
pub(super) const LEVELS: [Level; 6] = [
    Level::Linearizable,
    Level::Linearizable,
    Level::Lease,
    Level::Session,
    Level::Bounded(BOUND),
    Level::Eventual,
];

pub(super) async fn run(mut session: Session) {
    while !session.is_at_end() {
        let phase = session.recorder.phase();
        let number = session.random.below(KEYS);
        let key = shared_key(phase, number);
        let answered = match session.random.below(100) {
            0..25 => put(&mut session, &key).await,
            25..30 => delete(&mut session, &key).await,
            30..45 => swap(&mut session, &key).await,
            _ => {
                let level = LEVELS[session.random.index(LEVELS.len())];
                read(&mut session, &key, level).await.is_some()
            }
        };
        if answered {
            session.think().await;
        } else {
            session.recover().await;
        }
    }
}

async fn read(session: &mut Session, key: &Arc<str>, level: Level) -> Option<Seen> {
    // Half of the reads that need the leader go to any node, which must redirect them.
    let to_leader = matches!(level, Level::Linearizable | Level::Lease) && session.random.one_in(2);
    let route = if to_leader {
        Route::Leader
    } else {
        Route::Node(session.any_node())
    };
    session.read(key, level, route).await
}

async fn put(session: &mut Session, key: &Arc<str>) -> bool {
    if session.random.one_in(2) {
        return session.put(key).await;
    }
    // Half of the writes have no idempotency key. The client cannot retry them, so their result may
    // stay unknown.
    let value = session.fresh_value();
    let options = WriteOptions::default();
    let put = Put {
        key,
        value,
        options,
    };
    let phase = session.recorder.phase();
    let call = session.recorder.now();
    let outcome = session.attempt(&put).await;
    let action = |result| Action::Put { value, result };
    session.record_change(phase, call, key, &outcome, action)
}

async fn delete(session: &mut Session, key: &Arc<str>) -> bool {
    let options = session.once();
    let delete = Delete { key, options };
    session
        .change(key, &delete, |result| Action::Delete { result })
        .await
}

/// Reads a key, and replaces its value if no other client has changed it since.
async fn swap(session: &mut Session, key: &Arc<str>) -> bool {
    let Some(seen) = read(session, key, Level::Session).await else {
        return false;
    };
    let value = session.fresh_value();
    let options = match seen {
        Some((_, revision)) => session.once().at_revision(revision),
        None => session.once().when_absent(),
    };
    let put = Put {
        key,
        value,
        options,
    };
    let expected = seen.map_or(0, |(_, revision)| revision);
    let action = |result| Action::Swap {
        expected,
        value,
        result,
    };
    session.change(key, &put, action).await
}
