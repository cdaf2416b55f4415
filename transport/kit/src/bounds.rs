//! How far the tests explore.

use std::env;
use std::ops::Range;

/// Whether the tests use their full bounds: `QUORATE_THOROUGH` is `1`, as in `cargo thorough`.
///
/// Assertions about rare paths, statistics and the size of a search need the full bounds.
pub fn is_thorough() -> bool {
    match env::var("QUORATE_THOROUGH").unwrap_or_default().as_str() {
        "" | "0" => false,
        "1" => true,
        other => panic!("QUORATE_THOROUGH is {other:?}; set it to 0 or 1"),
    }
}

/// `quick` in `cargo test`, and `thorough` in `cargo thorough`.
pub fn bound<T>(quick: T, thorough: T) -> T {
    if is_thorough() { thorough } else { quick }
}

/// The number of random cases of a property: `cases` in `cargo thorough`, and a tenth in
/// `cargo test`. `QUORATE_SCALE` multiplies it.
pub fn scaled(cases: u32) -> u32 {
    let scale = env::var("QUORATE_SCALE").map_or(Ok(1), |scale| scale.parse::<u32>());
    bound(cases.div_ceil(10), cases) * scale.expect("QUORATE_SCALE is a number")
}

/// The seeds of a simulation: those that `QUORATE_SEEDS` names, or else `usual`. The variable is a
/// range such as `100..200`, or the end of a range that begins at 0.
pub fn seeds(usual: Range<u64>) -> Range<u64> {
    let text = env::var("QUORATE_SEEDS").unwrap_or_default();
    if text.is_empty() {
        return usual;
    }
    let (first, end) = text.split_once("..").unwrap_or(("0", &text));
    match (first.parse(), end.parse()) {
        (Ok(first), Ok(end)) if first < end => first..end,
        _ => panic!("QUORATE_SEEDS is {text:?}, which names no seed; use a range such as 100..200"),
    }
}
