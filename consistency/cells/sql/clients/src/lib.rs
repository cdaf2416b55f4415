//! Two complete stores on the statements of `quorate-cells-sql`. Copy the file for your client
//! library into your program.

pub mod with_sqlx;
pub mod with_tokio_postgres;
