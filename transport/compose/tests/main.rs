//! The service in a simulation, on real sockets, and as real processes.
// why: the tests use sockets, files and processes.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod clients;
mod faults;
mod formats;
mod limits;
mod processes;
mod sessions;
mod story;
mod udp;
