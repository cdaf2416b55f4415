//! A replicated state machine that keeps its data in an SQLite database.
//!
//! Run it with `cargo run -p quorate-sqlite-state`. It needs a C compiler for SQLite.
//!
//! In production, run each member in its own process, and use `quorate_tcp::TcpTransport` instead
//! of `Memory`, as in the example `tcp` of `quorate-raft-node`.

use std::error::Error;
use std::path::{Path, PathBuf};

use quorate_raft_node::{
    Batch, Config, Durable, DurableStateMachine, Index, Memory, Message, Node, NodeId, NodeOptions,
    Position, ReadLevel, Rest, StartError, StoreError, Term,
};
use rusqlite::Connection;
use rusqlite::backup::{Backup, StepResult};

/// `counts` has how often each word was proposed, and `applied` the term and the index of the last
/// entry that the counts contain.
///
/// With these settings, a crash can lose the newest transactions. Then the node applies their
/// commands again.
const OPEN: &str = "
    PRAGMA journal_mode = WAL;
    PRAGMA synchronous = NORMAL;
    CREATE TABLE IF NOT EXISTS counts (word BLOB PRIMARY KEY, count INTEGER NOT NULL) WITHOUT ROWID;
    CREATE TABLE IF NOT EXISTS applied (id INTEGER PRIMARY KEY, term INTEGER, entry INTEGER, syncs INTEGER);
    INSERT OR IGNORE INTO applied VALUES (1, 0, 0, 0);
";

/// SQLite syncs nothing if no row has changed, so this counts the syncs.
const SYNC: &str = "
    PRAGMA synchronous = FULL;
    UPDATE applied SET syncs = syncs + 1;
    PRAGMA synchronous = NORMAL;
";

/// The commands are words, and not SQL, because every member must get the same result. `random()`
/// differs on each member, and `COMMIT` would end the transaction of a batch too early.
const APPLY: &str = "
    INSERT INTO counts VALUES (?1, 1) ON CONFLICT DO UPDATE SET count = count + 1 RETURNING count
";

struct Counts {
    database: Connection,
    path: PathBuf,
}

impl Counts {
    fn open(directory: &Path) -> Result<Self, StoreError> {
        let path = directory.join("counts.db");
        let database = Connection::open(&path)?;
        database.execute_batch(OPEN)?;
        Ok(Self { database, path })
    }

    fn count(&self, word: &str) -> rusqlite::Result<i64> {
        let select = "SELECT count FROM counts WHERE word = ?1";
        self.database
            .query_row(select, [word.as_bytes()], |row| row.get(0))
    }
}

impl DurableStateMachine for Counts {
    type Response = i64;

    fn applied(&self) -> Result<Position, StoreError> {
        let select = "SELECT term, entry FROM applied";
        let applied = self.database.query_row(select, [], |row| {
            let (term, index): (i64, i64) = row.try_into()?;
            Ok(Position {
                term: Term(term as u64),
                index: Index(index as u64),
            })
        });
        Ok(applied?)
    }

    fn apply(&mut self, batch: Batch<'_>) -> Result<Vec<i64>, StoreError> {
        let transaction = self.database.transaction()?;
        let mut apply = transaction.prepare(APPLY)?;
        let mut responses = Vec::new();
        for (_, word) in batch.commands() {
            responses.push(apply.query_row([&**word], |row| row.get(0))?);
        }
        drop(apply);
        let Position { term, index } = batch.last();
        let applied = [term.0 as i64, index.0 as i64];
        transaction.execute("UPDATE applied SET term = ?1, entry = ?2", applied)?;
        transaction.commit()?;
        Ok(responses)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        Ok(self.database.execute_batch(SYNC)?)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        // Do not copy the file itself: the newest rows are in a second one, `counts.db-wal`.
        let view = Connection::open(&self.path)?;
        // From the first read on, the transaction sees no later changes.
        view.execute_batch("BEGIN; SELECT * FROM applied;")?;
        let path = directory.join("counts.db");
        Ok(Rest::new(move |pace| {
            let mut copy = Connection::open(path)?;
            let backup = Backup::new(&view, &mut copy)?;
            while backup.step(256)? != StepResult::Done {
                pace.wrote(256 * 4_096)?;
            }
            Ok(())
        }))
    }
}

fn start(
    config: Config,
    directory: &Path,
    transport: Memory<Message>,
) -> Result<Node<Durable<Counts>>, StartError> {
    let directory = directory.join(config.id.to_string());
    let mut options = NodeOptions::new(config);
    // Small numbers, so that this example needs a copy. The defaults are right for most programs.
    options.snapshot_every = 100;
    options.keep_entries = 0;
    Node::open(&directory, options, transport, Durable::new(Counts::open))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let directory = directory.path();
    let [first, second, third] = [1, 2, 3].map(NodeId);
    let mut transports = Memory::mesh([first, second, third], 1_024);

    // One member founds the cluster.
    let founder = Config::new(first, [first]);
    let node = start(founder.clone(), directory, transports.remove(0))?;
    node.leader().await?;
    for count in 1..=250 {
        assert_eq!(node.propose("apple".into()).await?.response, count);
    }
    // Wait until the first entries of the log are removed, because the database has their effects.
    let mut status = node.subscribe();
    let removed = status.wait_for(|status| status.raft.start.index > Index(0));
    removed.await?;
    node.shutdown().await?;

    // After a restart, the node opens the database as it is, and applies only new entries.
    let transport = transports[0].rejoin(first).ok_or("it still runs")?;
    let node = start(founder, directory, transport)?;
    node.leader().await?;
    assert_eq!(node.propose("apple".into()).await?.response, 251);
    assert!(node.fresh_status().await?.counters.entries_applied < 10);
    println!("{first} restarted, and counts on");

    // Members that join need the first commands, too. The log lacks them, so the members receive a
    // copy of the database.
    let mut nodes = vec![node.clone()];
    for (id, transport) in [second, third].into_iter().zip(transports) {
        let joined = start(Config::joining(id), directory, transport)?;
        let added = node.change_membership(node.change().learner(id)).await?;
        joined.wait_applied(added.index).await?;
        let apples = joined.read(ReadLevel::Local, |counts, _| counts.count("apple"));
        assert_eq!(apples.await??, 251);
        println!("{id} joined, and has all 251 apples");
        nodes.push(joined);
    }
    for node in nodes {
        node.shutdown().await?;
    }
    Ok(())
}
