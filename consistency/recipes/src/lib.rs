//! Files to copy into your program: a recorder of transactions, and two complete stores on the
//! statements of `quorate-cells-sql`.

// The programs of this package use sqlx 0.9.
extern crate sqlx08 as sqlx;

pub mod isolation;
pub mod with_sqlx;
pub mod with_tokio_postgres;
