//! How fast hybrid clocks and version vectors are.

mod hybrid;
mod vector;

use crate::table::{self, Arguments};

pub(crate) fn report(arguments: &Arguments) {
    let tables = [hybrid::tables(), vector::tables()];
    let tables = tables.into_iter().flatten().collect();
    table::report("Nanoseconds per operation on a clock.", tables, arguments);
}
