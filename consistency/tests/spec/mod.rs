//! Tests of the checkers.

mod classics;
mod oracle;
mod quick;
mod recorded;
