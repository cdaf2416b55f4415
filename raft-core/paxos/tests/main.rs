//! The tests of `quorate-paxos`. They are one program, because each program takes time to compile
//! and to link.

mod common {
    pub(crate) mod onlooker;
}
mod fuzz;
mod lease;
mod registers;
