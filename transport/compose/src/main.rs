//! A replicated service made of the state machines alone, without a runtime, threads or sockets.
//!
//! Run it with `cargo run -p quorate-compose [SEED]`. `docs/composing.md` leads through it.
//! `state.rs` and `replica.rs` are the service. The other files test it.

mod cluster;
mod history;
mod replica;
mod state;
mod story;
#[cfg(test)]
mod tests;

use quorate_raft_core::Message;
use quorate_transport::{Faults, Faulty, Memory};

use cluster::{Cluster, IDS};
use story::Story;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

fn main() -> Result<()> {
    let argument = std::env::args().nth(1).unwrap_or_else(|| "1".into());
    let Ok(seed) = argument.parse() else {
        return Err(format!("the seed is {argument}; it must be a whole number").into());
    };
    println!("Seed {seed}: the network loses, duplicates, delays and reorders messages.");
    let mut story = Story::new(in_memory(seed)?);
    let end = story.run();
    println!("{}", story.lines.join("\n"));
    end
}

fn in_memory(seed: u64) -> Result<Cluster<Faulty<Memory<Message>>>> {
    let transports = Memory::mesh(IDS, 1_024).into_iter().map(|memory| {
        let seed = seed.rotate_left(8) ^ memory.id().0;
        Faulty::new(memory, Faults::MANY, seed)
    });
    Cluster::new(transports, seed)
}
