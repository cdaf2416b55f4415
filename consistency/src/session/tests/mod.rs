mod cases;
mod laws;
mod runs;
mod simulation;
mod sizes;
mod world;
