//! The rules of the simulated world, one file for each subject.

mod common;
mod draws;
mod faults;
mod ladder;
mod replay;
mod time_synchroniser;
mod world;
