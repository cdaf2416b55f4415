//! Tells the simulated story of a seed. Other arguments are for the service's command line.
// why: the program reads its arguments.
#![allow(clippy::disallowed_methods)]

use std::process::ExitCode;

use quorate_compose::service::{self, Result};
use quorate_compose::story::{Story, cluster};

fn main() -> ExitCode {
    let first = std::env::args().nth(1);
    match first.map_or(Ok(1), |seed| seed.parse()) {
        Ok(seed) => service::exit_code(tell(seed)),
        Err(_) => service::main(),
    }
}

fn tell(seed: u64) -> Result<()> {
    println!("Seed {seed}: the network loses, duplicates, delays and reorders messages.");
    let mut story = Story::new(cluster::in_memory(seed)?);
    let end = story.run();
    println!("{}", story.lines.join("\n"));
    end
}
