//! Says where an anomaly comes from, and which settings of PostgreSQL and MySQL prevent it.
//!
//! The sources are "Transaction Isolation" and "Asynchronous Commit" in the manual of PostgreSQL,
//! and "Consistent Nonlocking Reads" in that of MySQL. MySQL means InnoDB.

use std::collections::HashSet;

use quorate_consistency::isolation::{
    Anomaly, AnomalyKind, Because, Isolation, Options, Order, Promise, Proof,
};
use quorate_consistency::{Action, Outcome, Seen, Transactions};

const DURABILITY: &str = "\
A crash or a failover can lose commits at every isolation level. Check durability: \
                          synchronous_commit in PostgreSQL,
innodb_flush_log_at_trx_commit in MySQL, and whether replication is synchronous.";

const OLD_STATE: &str = "\
Replicas and caches can return old states. Read from the primary, or wait until the replica has \
                         caught up.";

const ONE_CLOCK: &str =
    "This proof relies on the recorded times. Check that all clients used the same clock.";

const DUPLICATE: &str = "\
A write took effect twice. Look for a client, driver or proxy that retries a write whose answer \
                         was lost.";

const NO_ISOLATION: &str = "\
PostgreSQL and MySQL prevent this at every level. Check that the statements ran in one \
                            transaction, on one connection.";

const NO_TRANSACTION: &str = "\
PostgreSQL and MySQL prevent this at READ COMMITTED. Check that the statements ran in one \
                              transaction, on one connection.";

const ABORTED_READ: &str = "\
MySQL allows this at READ UNCOMMITTED, and PostgreSQL at no level.
Check the recorder, too: a transaction whose COMMIT got no answer is unknown, not failed.";

const INTERMEDIATE_READ: &str = "\
MySQL allows this at READ UNCOMMITTED, and PostgreSQL at no level.
Check that the statements of the writer ran in one transaction, on one connection.";

const REWRITTEN_LIST: &str = "\
A write disappeared or moved. A client that appends by writing back a whole list can cause this by \
                              a lost update.";

const EMPTY_REGISTER: &str = "\
A row was missing. If the keys have no value before the test, leave out --initial.";

const LOST_UPDATE: &str = "\
PostgreSQL allows lost updates at READ COMMITTED, and prevents them at REPEATABLE READ.
MySQL allows them at both levels, and prevents them at SERIALIZABLE.
In both, reading with SELECT ... FOR UPDATE prevents them if the row exists.";

const NO_SNAPSHOT: &str = "\
On a single server, PostgreSQL prevents this at REPEATABLE READ, and MySQL at SERIALIZABLE.
At REPEATABLE READ, MySQL reads from a snapshot but updates the newest rows, so a transaction that \
                           writes can see both states.";

const WRITE_SKEW: &str = "\
Snapshot isolation allows this, and so does REPEATABLE READ in PostgreSQL and MySQL.
SERIALIZABLE prevents it in both, if all transactions use that level and run on the primary.";

/// Returns advice on an anomaly, a sentence per line. `broken` is a weakest level that the anomaly
/// breaks.
pub(super) fn advice(
    anomaly: &Anomaly,
    broken: Promise,
    history: &Transactions,
    options: &Options,
) -> String {
    let mut advice = match anomaly.kind {
        AnomalyKind::GarbageRead if found_no_value(anomaly, history) => {
            vec![EMPTY_REGISTER, DURABILITY]
        }
        AnomalyKind::GarbageRead => return on_unwritten(history, options),
        AnomalyKind::DuplicateValue => vec![DUPLICATE],
        AnomalyKind::AbortedRead => vec![ABORTED_READ],
        AnomalyKind::IntermediateRead => vec![INTERMEDIATE_READ],
        AnomalyKind::IncompatibleOrder => vec![REWRITTEN_LIST, DURABILITY],
        _ if broken.order > Order::Any && anomaly.proof.cases().all(begins_in_the_past) => {
            vec![OLD_STATE, DURABILITY]
        }
        _ if broken.isolation == Isolation::ReadUncommitted => vec![NO_ISOLATION],
        _ if Isolation::ReadCommitted.implies(broken.isolation) => vec![NO_TRANSACTION],
        AnomalyKind::LostUpdate => vec![LOST_UPDATE],
        _ if broken.isolation == Isolation::Serializable => vec![WRITE_SKEW],
        _ => vec![NO_SNAPSHOT],
    };
    if broken.order == Order::RealTime {
        advice.push(ONE_CLOCK);
    }
    advice.join("\n")
}

/// Whether a cycle shows a transaction that began on a state older than its call. One server that
/// loses no commit never does that, whatever its isolation. A write that is missed in any other way
/// may have been concurrent.
fn begins_in_the_past(case: &Proof) -> bool {
    let Proof::Cycle(cycle) = case else {
        return false;
    };
    let mut pairs = cycle.iter().zip(cycle.iter().cycle().skip(1));
    pairs.all(|(before, edge)| {
        !matches!(edge.because, Because::Missed(..))
            || matches!(before.because, Because::Session | Because::RealTime)
    })
}

/// Whether the anomaly is a read that found no value.
fn found_no_value(anomaly: &Anomaly, history: &Transactions) -> bool {
    let Proof::Misread {
        operation, action, ..
    } = anomaly.proof
    else {
        return false;
    };
    let Outcome::Ok(seen) = &history.operations[operation].output else {
        return false;
    };
    match seen.get(action) {
        Some(Seen::Value(value)) => value.is_none(),
        Some(Seen::List(list)) => list.is_empty(),
        _ => false,
    }
}

/// Names `--initial` only if one value explains all reads of unwritten values.
fn on_unwritten(history: &Transactions, options: &Options) -> String {
    const SETUP: &str = "\
        If the keys had values before the test, empty them, or record their setup as the first \
                         transaction.\nOtherwise, check that the recorder notes every write, and \
                         writes a value the same way each time.";
    let mut written = HashSet::new();
    let mut appended = HashSet::new();
    for action in history.operations.iter().flat_map(|one| &one.input) {
        if let Action::Write { key, value } | Action::Append { key, value } = action {
            written.insert((key, value));
        }
        if let Action::Append { key, .. } = action {
            appended.insert(key);
        }
    }
    let mut initial = None;
    for operation in &history.operations {
        let Outcome::Ok(seen) = &operation.output else {
            continue;
        };
        for (action, seen) in operation.input.iter().zip(seen) {
            let is_unwritten = |value| !written.contains(&(action.key(), value));
            let is_explained = match seen {
                Seen::Value(Some(value)) if is_unwritten(value) => {
                    !appended.contains(action.key()) && *initial.get_or_insert(value) == value
                }
                Seen::List(list) => !list.iter().any(is_unwritten),
                _ => true,
            };
            if !is_explained {
                return SETUP.to_owned();
            }
        }
    }
    let initial = initial.filter(|_| options.initial.is_none());
    match initial.and_then(|value| argument(value)) {
        Some(value) => format!("If every register starts with this value, pass --initial{value}"),
        None => SETUP.to_owned(),
    }
}

/// Returns what follows the name of an option to give it this value in a shell; `None` if the value
/// cannot be typed.
fn argument(value: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(value).ok()?;
    if text.len() > 80 || text.contains(|one: char| one.is_control() || one == '\'') {
        None
    } else if !text.is_empty() && text.chars().all(char::is_alphanumeric) {
        Some(format!(" {text}"))
    } else {
        Some(format!("='{text}'"))
    }
}
