//! Tests of the models: against simple objects, against a search that tries every order, and on
//! well-known histories.

mod classics;
mod differential;
mod key_value;
mod leases;
mod nondeterministic;
mod oracle;
mod revisions;
mod scale;
mod sequential;
mod workloads;
