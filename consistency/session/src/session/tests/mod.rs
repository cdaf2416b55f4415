mod cases;
mod properties;
mod runs;
#[cfg(feature = "serde")]
mod serde_forms;
mod simulation;
mod sizes;
mod vectors;
mod world;
