//! Records transactions of concurrent clients of PostgreSQL.
//!
//! To check your own transactions, copy `run_client` and `transact` from this module, and put your
//! transactions into `choose`. The example exits when it cannot connect. If the server restarts
//! during your test, also retry `Client::connect`, and record errors of class 57, such as a
//! shutdown, as `unknown`.
#![allow(clippy::disallowed_methods, reason = "each client has a thread")]

use bytes::Bytes;
use postgres::{Client, Error, IsolationLevel, NoTls, TransactionBuilder};
use quorate_consistency::{Action, Lane, Seen, SharedRecorder, Transactions};

const CLIENTS: usize = 8;
const TRANSACTIONS_PER_CLIENT: usize = 50;
/// The recorder allocates memory as needed.
const MAX_TRANSACTIONS: u64 = 100_000;

const CREATE: &str = "DROP TABLE IF EXISTS quorate_lists;
    CREATE TABLE quorate_lists (name bytea PRIMARY KEY, items bytea[] NOT NULL);
    INSERT INTO quorate_lists VALUES ('x', '{}'), ('y', '{}')";
const READ: &str = "SELECT items FROM quorate_lists WHERE name = $1";
const APPEND: &str = "UPDATE quorate_lists SET items = items || $2::bytea WHERE name = $1";

/// Runs concurrent transactions at an isolation level, and returns what the clients saw.
///
/// Replaces the table `quorate_lists`.
///
/// # Errors
///
/// Fails if a client cannot connect, or if a statement fails for another reason than concurrency.
pub fn record(url: &str, level: IsolationLevel) -> Result<Transactions, Error> {
    Client::connect(url, NoTls)?.batch_execute(CREATE)?;
    let recorder = SharedRecorder::new(MAX_TRANSACTIONS);
    std::thread::scope(|threads| {
        let start = |client| {
            let lane = recorder.lane();
            threads.spawn(move || run_client(url, level, client, lane))
        };
        let clients: Vec<_> = (0..CLIENTS).map(start).collect();
        let mut results = clients.into_iter().map(|client| client.join());
        results.try_for_each(|result| result.expect("clients do not panic"))
    })?;
    Ok(recorder.history().history)
}

fn run_client(
    url: &str,
    level: IsolationLevel,
    client: usize,
    mut lane: Lane<Vec<Action>, Vec<Seen>>,
) -> Result<(), Error> {
    let mut db = Client::connect(url, NoTls)?;
    for number in 0..TRANSACTIONS_PER_CLIENT {
        let actions = choose(client, number);
        let call = lane.call(actions.clone());
        match transact(db.build_transaction().isolation_level(level), &actions) {
            Ok(seen) => call.ok(seen),
            Err(error) => match error.code() {
                // Class 40: PostgreSQL rolled the transaction back because of a concurrent one.
                Some(state) if state.code().starts_with("40") => call.failed(),
                Some(_) => return Err(error),
                // The connection was lost, perhaps after the commit.
                None => {
                    call.unknown();
                    db = Client::connect(url, NoTls)?;
                }
            },
        }
    }
    Ok(())
}

fn transact(begin: TransactionBuilder<'_>, actions: &[Action]) -> Result<Vec<Seen>, Error> {
    let mut transaction = begin.start()?;
    let mut seen = Vec::new();
    for action in actions {
        let key = &action.key()[..];
        seen.push(if let Action::Append { value, .. } = action {
            transaction.execute(APPEND, &[&key, &&value[..]])?;
            Seen::Done
        } else {
            let items: Vec<Vec<u8>> = transaction.query_one(READ, &[&key])?.get(0);
            Seen::List(items.into_iter().map(Bytes::from).collect())
        });
    }
    transaction.commit()?;
    Ok(seen)
}

/// Chooses what a client does: it reads both lists, and appends a value to none, one or both of
/// them.
///
/// Each value is new. All clients use the lists in the same order, so that they do not deadlock.
fn choose(client: usize, number: usize) -> Vec<Action> {
    let mut actions = Vec::new();
    for (list, appends) in [("x", client & 1 != 0), ("y", client & 2 != 0)] {
        let key = Bytes::from(list);
        actions.push(Action::Read { key: key.clone() });
        if appends {
            let value = Bytes::from(format!("{client}.{number}"));
            actions.push(Action::Append { key, value });
        }
    }
    actions
}
