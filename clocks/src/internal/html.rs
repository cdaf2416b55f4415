//! The parts that all HTML pages and SVG pictures share.

use core::fmt::{self, Write};

/// Displays a page up to the start of its body. Holds the title as text, and the CSS.
#[derive(Debug)]
pub struct Head<'a>(pub &'a str, pub &'a str);

impl fmt::Display for Head<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let title = Escaped(self.0);
        let style = self.1;
        write!(
            f,
            "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
             <meta name=\"viewport\" content=\"width=device-width\">\n<title>{title}</title>\n\
             <style>{style}</style>\n</head>\n<body>\n"
        )
    }
}

/// Replaces characters that would hide or reorder others, or that are invalid in XML.
pub const fn visible(character: char) -> char {
    match character {
        '\n' | '\r' | '\t' => ' ',
        '\0'..='\u{1f}'
        | '\u{7f}'..='\u{9f}'
        | '\u{61c}'
        | '\u{200b}'
        | '\u{200e}'..='\u{200f}'
        | '\u{2028}'..='\u{202e}'
        | '\u{2060}'..='\u{206f}'
        | '\u{feff}'
        | '\u{fff0}'..='\u{ffff}' => '\u{fffd}',
        other => other,
    }
}

/// Displays text so that it cannot become markup, also in attributes. Keeps line breaks.
#[derive(Debug)]
pub struct Escaped<'a>(pub &'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for character in self.0.chars() {
            match character {
                '&' => f.write_str("&amp;")?,
                '<' => f.write_str("&lt;")?,
                '>' => f.write_str("&gt;")?,
                '"' => f.write_str("&quot;")?,
                '\'' => f.write_str("&#39;")?,
                '\n' => f.write_char('\n')?,
                other => f.write_char(visible(other))?,
            }
        }
        Ok(())
    }
}
