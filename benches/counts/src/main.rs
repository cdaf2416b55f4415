//! Counts the instructions and allocations of every hot path, and compares them with
//! `benches/counts/counts.txt`.
//!
//! ```text
//! cargo run --profile bench -p quorate-counts               # fails if a path costs over 3 % more
//! cargo run --profile bench -p quorate-counts -- --accept   # writes the new counts
//! ```
//!
//! The program runs under valgrind, which counts the same on a busy machine. It also lists the
//! paths that got cheaper: accept their new counts, so that a later change cannot lose the gain
//! unnoticed.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "starts valgrind, and reads what it writes"
)]

mod clocks;
mod consistency;
mod counts;
mod drivers;
mod files;
mod idempotency;
mod leases;
mod paxos;
mod raft;
mod transport;
mod world;

use std::error::Error;
use std::path::Path;
use std::process::ExitCode;
use std::{env, fs};

use counts::{Counts, Paths};

/// Set for the process that valgrind executes.
const UNDER_VALGRIND: &str = "QUORATE_COUNTS_UNDER_VALGRIND";

fn main() -> Result<ExitCode, Box<dyn Error>> {
    if env::var_os(UNDER_VALGRIND).is_some() {
        let mut paths = Paths;
        clocks::count(&mut paths);
        transport::count(&mut paths);
        raft::count(&mut paths);
        paxos::count(&mut paths);
        consistency::count(&mut paths);
        idempotency::count(&mut paths);
        leases::count(&mut paths);
        // Last, so that a change of the drivers leaves the heap of the other paths as it is.
        drivers::count(&mut paths);
        return Ok(ExitCode::SUCCESS);
    }
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("counts.txt");
    let counted = Counts::by_valgrind(UNDER_VALGRIND)?;
    if env::args().any(|argument| argument == "--accept") {
        fs::write(&file, counted.to_string())?;
        println!("{} paths written to {}", counted.len(), file.display());
        return Ok(ExitCode::SUCCESS);
    }
    let accepted = Counts::parse(&fs::read_to_string(&file)?)?;
    let differences = counted.differences(&accepted);
    for difference in &differences {
        println!("{difference}");
    }
    if differences.iter().any(|difference| difference.is_worse) {
        println!(
            "\nMake these paths as cheap as before. If the cost is worth it, say why in the \
             commit and accept it:\n    cargo run --profile bench -p quorate-counts -- --accept"
        );
        return Ok(ExitCode::FAILURE);
    }
    println!("{} paths are within 3 % of counts.txt", counted.len());
    Ok(ExitCode::SUCCESS)
}
