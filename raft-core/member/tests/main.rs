//! The tests of this crate, as one program.

mod groups;
mod member;
