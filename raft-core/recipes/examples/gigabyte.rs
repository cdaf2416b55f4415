//! How long commands wait for a state machine with a gigabyte in a redb database. Commands change
//! random values.
//!
//! `cargo run --release -p quorate-raft-recipes --example gigabyte`

use std::error::Error;
use std::path::Path;
use std::time::Instant;

use quorate_raft_node::{
    Batch, Bytes, Config, Durable, DurableStateMachine, Index, Memory, Node, NodeId, NodeOptions,
    Position, Rest, StoreError, Term,
};
use redb::{Database, Durability, ReadableDatabase, ReadableTable, TableDefinition};

const VALUES: TableDefinition<u64, &[u8]> = TableDefinition::new("values");
const APPLIED: TableDefinition<(), (u64, u64)> = TableDefinition::new("applied");

const COUNT: u64 = 1_000_000;
const VALUE_BYTES: usize = 1_000;
const CALLERS: usize = 64;

struct Values(Database);

impl Values {
    fn open(directory: &Path) -> Result<Self, StoreError> {
        let database = Database::create(directory.join("values.redb"))?;
        for first in (0..COUNT).step_by(10_000) {
            let transaction = database.begin_write()?;
            transaction.open_table(APPLIED)?.insert((), (0, 0))?;
            let mut values = transaction.open_table(VALUES)?;
            for number in first..first + 10_000 {
                values.insert(number, &[0; VALUE_BYTES][..])?;
            }
            drop(values);
            transaction.commit()?;
        }
        Ok(Self(database))
    }
}

impl DurableStateMachine for Values {
    type Response = ();

    fn applied(&self) -> Result<Position, StoreError> {
        let applied = self.0.begin_read()?.open_table(APPLIED)?;
        let (term, index) = applied.get(())?.map_or((0, 0), |applied| applied.value());
        Ok(Position {
            term: Term(term),
            index: Index(index),
        })
    }

    fn apply(&mut self, batch: Batch<'_>) -> Result<Vec<()>, StoreError> {
        let mut transaction = self.0.begin_write()?;
        transaction.set_durability(Durability::None)?;
        let mut values = transaction.open_table(VALUES)?;
        let mut responses = Vec::new();
        for (index, value) in batch.commands() {
            // An odd multiplier spreads the indexes over all numbers.
            let number = index.0.wrapping_mul(0x9E37_79B9_7F4A_7C15) % COUNT;
            values.insert(number, &**value)?;
            responses.push(());
        }
        drop(values);
        let Position { term, index } = batch.last();
        let applied = (term.0, index.0);
        transaction.open_table(APPLIED)?.insert((), applied)?;
        transaction.commit()?;
        Ok(responses)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        let mut transaction = self.0.begin_write()?;
        transaction.set_quick_repair(true);
        Ok(transaction.commit()?)
    }

    fn copy(&mut self, _: &Path) -> Result<Rest, StoreError> {
        Err("this cluster has one member".into())
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let id = NodeId(1);
    let options = NodeOptions::new(Config::new(id, [id]));
    let transport = Memory::mesh([id], 1_024).remove(0);
    // With the default, a sync takes ten times as long.
    let state = Durable::new(Values::open).sync_every_bytes(128 << 10);
    let node = Node::open(directory.path(), options, transport, state)?;
    node.leader().await?;

    let mut latencies = Vec::new();
    let begin = Instant::now();
    for _ in 0..2_000 {
        let begin = Instant::now();
        let open = [(); CALLERS].map(|()| {
            let value = Bytes::from_static(&[1; VALUE_BYTES]);
            tokio::spawn(node.propose(value))
        });
        for proposal in open {
            proposal.await??;
        }
        latencies.push(begin.elapsed());
    }
    let each = begin.elapsed() / (latencies.len() * CALLERS) as u32;
    latencies.sort_unstable();
    let at = |percent: usize| latencies[(latencies.len() - 1) * percent / 100];
    println!(
        "{CALLERS} commands: p50 {:?}, p90 {:?}, p99 {:?}, at most {:?}",
        at(50),
        at(90),
        at(99),
        at(100)
    );
    println!("one command: {each:?}");
    node.shutdown().await?;
    Ok(())
}
