#[macro_use(debug_assert, debug_assert_eq)]
extern crate quorate_clocks;
