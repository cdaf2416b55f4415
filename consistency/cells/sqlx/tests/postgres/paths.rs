//! The module `sql` is another crate. `.ci/compatible` cannot look into it, so this names what the
//! last release has there.

use quorate_cells::{Seen, Swap, Swapped};
use quorate_cells_sqlx::sql::{self, ParseError};

const _: [&str; 2] = [sql::CREATE_TABLES, sql::DELETE_EXPIRED];
const _: fn(&[u8]) -> String = sql::load;
const _: fn(&Swap) -> String = sql::swap;
const _: fn(&Swap, Seen) -> Swapped = sql::after_conflict;
const _: [fn(&str, u64) -> String; 2] = [sql::raise_fence, sql::check_fence];
const _: fn(&str) -> Result<Seen, ParseError> = sql::parse;
const _: (ParseError, fn(String) -> ParseError) = (ParseError::Standby, ParseError::Malformed);
