//! The `quorate` command and its service.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "starts programs, and opens sockets and files"
)]

mod browser;
mod check;
mod check_equal_times;
mod check_eventual;
mod check_evidence;
mod check_formats;
mod check_jepsen;
#[cfg(unix)]
mod check_limits;
mod check_recorded;
mod check_refusals;
mod check_replicas;
mod check_revisions;
mod check_transactions;
mod check_words;
mod demo;
mod layers;
mod must_use;
mod pages;
mod phrases;
mod replay;
mod runbook;
mod serve;
mod sim;
mod sim_real;
