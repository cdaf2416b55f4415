//! The tests of `quorate-paxos`. They are one program, because each program takes time to compile
//! and to link.

mod common {
    pub(crate) mod onlooker;
}
mod disks;
mod front_page;
mod fuzz;
mod lease;
mod registers;
mod serde_forms;
