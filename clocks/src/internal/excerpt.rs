//! Formats the beginning of a text that may be very long.

use alloc::string::String;
use core::fmt::{self, Write};

/// Collects the text of `write` while the `size` of its characters adds up to at most `limit`. Then
/// it stops `write` with an error, and appends an ellipsis.
pub fn excerpt(
    limit: usize,
    size: fn(char) -> usize,
    write: impl FnOnce(&mut dyn Write) -> fmt::Result,
) -> String {
    let text = String::new();
    let room = Some(limit);
    let mut excerpt = Excerpt { text, room, size };
    // After any error, show what there is.
    let _ = write(&mut excerpt);
    if excerpt.room.is_none() {
        excerpt.text.push('…');
    }
    excerpt.text
}

struct Excerpt {
    text: String,
    /// `None` once the text is cut.
    room: Option<usize>,
    size: fn(char) -> usize,
}

impl Write for Excerpt {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for character in text.chars() {
            let size = (self.size)(character);
            self.room = self.room.and_then(|room| room.checked_sub(size));
            self.room.ok_or(fmt::Error)?;
            self.text.push(character);
        }
        Ok(())
    }
}
