//! Tests of the checkers.

mod classics;
mod equal_times;
mod oracle;
mod quick;
mod recorded;
