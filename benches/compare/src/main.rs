//! `quorate-compare`: compares the speed of Quorate with that of other crates that do the same
//! work.

fn main() {
    quorate_compare::compare(None);
}
