//! Escapes and shortens text.

use alloc::string::String;
use core::fmt::{self, Write};

use quorate_clocks::internal::excerpt;
use quorate_clocks::internal::html::{Escaped, visible};

/// The maximum length of a label, in characters.
pub(super) const LABEL: usize = 80;

/// The width of a character, in tenths of a pixel.
pub(super) const COLUMN: u64 = 67;

/// Wide scripts take the room of two characters.
pub(super) const fn columns(character: char) -> u64 {
    if character < '\u{1100}' { 1 } else { 2 }
}

/// The first [`LABEL`] characters that a closure writes.
pub(super) fn label(write: impl FnOnce(&mut dyn Write) -> fmt::Result) -> String {
    let text = excerpt(LABEL, |_| 1, write);
    text.chars().map(visible).collect()
}

/// Displays as much of a text as fits into `room` characters, with an ellipsis if it is cut.
pub(super) struct Fitted<'a> {
    pub(super) text: &'a str,
    pub(super) room: u64,
}

impl fmt::Display for Fitted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut room = self.room;
        for (at, character) in self.text.char_indices() {
            let width = columns(character);
            let rest = self.text.get(at..).unwrap_or_default();
            // The last character fits where the ellipsis would be.
            let is_last = rest.chars().nth(1).is_none();
            if room < width || (room == width && !is_last) {
                // One letter and an ellipsis are useless.
                return if at < 2 {
                    Ok(())
                } else {
                    write!(f, "{}…", Escaped(self.text.get(..at).unwrap_or_default()))
                };
            }
            room -= width;
        }
        write!(f, "{}", Escaped(self.text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn labels_are_cut_and_show_hidden_characters() {
        assert_eq!(label(|to| to.write_str("a\nb\u{202e}c")), "a b\u{fffd}c");
        let long = label(|to| (0..1_000_000).try_for_each(|_| to.write_str("x")));
        assert_eq!(long.chars().count(), LABEL + 1);
        assert!(long.ends_with('…'));
    }

    #[test]
    fn cut_text_ends_with_an_ellipsis() {
        let fitted = |text, room| Fitted { text, room }.to_string();
        assert_eq!(fitted("write 12", 8), "write 12");
        assert_eq!(fitted("write 12", 7), "write …");
        assert_eq!(fitted("write 12", 3), "wr…");
        assert_eq!(fitted("write 12", 2), "");
        assert_eq!(fitted("7", 1), "7");
        assert_eq!(fitted("<b>", 3), "&lt;b&gt;");
    }
}
