mod cases;
mod properties;
mod runs;
mod simulation;
mod sizes;
mod world;
