//! Shortens long values in evidence.

/// The number of characters shown of the beginning and of the end of a long value.
const HEAD: usize = 40;
const TAIL: usize = 24;

/// Returns the beginning and the end of a long text, because values often differ only in one of
/// them. Returns `None` if the dots between them would take as much room as they save.
pub fn abridge(text: &str) -> Option<(&str, &str)> {
    let mut starts = text.char_indices().map(|(at, _)| at);
    let head = starts.nth(HEAD)?;
    let tail = starts.nth_back(TAIL - 1)?;
    starts.nth("...".len())?;
    Some((&text[..head], &text[tail..]))
}
