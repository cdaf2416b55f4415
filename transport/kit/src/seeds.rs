use std::ops::Range;

/// The seeds of a simulation: those that `QUORATE_SEEDS` names, such as `100..200`, or else
/// `usual`.
pub fn seeds(usual: Range<u64>) -> Range<u64> {
    let Ok(text) = std::env::var("QUORATE_SEEDS") else {
        return usual;
    };
    let (first, end) = text.split_once("..").unwrap_or(("0", &text));
    let number = |text: &str| text.parse().expect("QUORATE_SEEDS is like 100..200");
    number(first)..number(end)
}
