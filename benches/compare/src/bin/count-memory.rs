//! `count-memory`: like `quorate-compare`, but `groups` and `isolation` also measure memory.
//!
//! This is a separate program because it counts every allocation, which slows all systems a little.

use quorate_compare::Allocated;

fn main() {
    quorate_compare::compare(Some(|work| {
        let counts = allocation_counter::measure(work);
        Allocated {
            kept_bytes: counts.bytes_current,
            peak_bytes: counts.bytes_max,
        }
    }));
}
