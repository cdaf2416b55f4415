//! The floor as a program for `--system NAME=PROGRAM`.

use std::collections::HashMap;

use quorate_compare_floor::Floor;
use quorate_compare_system::{Abilities, Result};

/// The allocator of the other systems.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> Result<()> {
    quorate_compare_system::main(Abilities::default(), async |place| {
        Floor::start(place, HashMap::new())
    })
}
