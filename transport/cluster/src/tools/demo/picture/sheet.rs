//! Writing the elements of an SVG.

use std::fmt::{Display, Write};

use crate::tools::html::Escaped;

pub(super) const WIDTH: f64 = 960.0;
pub(super) const MARGIN: f64 = 24.0;
const STYLE: &str = include_str!("picture.css");

/// An SVG under construction. Lengths are in pixels.
#[derive(Default)]
pub(super) struct Sheet {
    content: String,
}

impl Sheet {
    /// Writes a line of text that starts at `x` and stands on `y`. Styles are in `picture.css`.
    pub(super) fn text(&mut self, x: f64, y: f64, class: &str, text: impl Display) {
        let text = Escaped(&text.to_string()).to_string();
        self.element(format_args!(
            "<text x=\"{x:.1}\" y=\"{y:.1}\" class=\"{class}\">{text}</text>"
        ));
    }

    pub(super) fn rectangle(&mut self, x: f64, y: f64, width: f64, height: f64, class: &str) {
        self.element(format_args!(
            "<rect x=\"{x:.1}\" y=\"{y:.1}\" width=\"{width:.1}\" height=\"{height:.1}\" \
             class=\"{class}\"/>"
        ));
    }

    /// Draws a path, given in the commands of SVG.
    pub(super) fn path(&mut self, commands: &str, class: &str) {
        self.element(format_args!("<path d=\"{commands}\" class=\"{class}\"/>"));
    }

    pub(super) fn element(&mut self, element: impl Display) {
        // Writing to a string cannot fail.
        let _ = writeln!(self.content, "{element}");
    }

    /// The whole SVG, from `left` on. `title` and `description` are for screen readers.
    pub(super) fn finish(self, left: f64, height: f64, title: &str, description: &str) -> String {
        let title = Escaped(title);
        let description = Escaped(description);
        let width = WIDTH - left;
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" class=\"quorate\" viewBox=\"{left} 0 \
             {width} {height:.0}\" width=\"{width}\" height=\"{height:.0}\" role=\"img\">\n\
             <title>{title}</title>\n<desc>{description}</desc>\n\
             <style>\n{STYLE}</style>\n\
             <rect class=\"paper\" width=\"{WIDTH}\" height=\"{height:.0}\"/>\n{}</svg>\n",
            self.content
        )
    }
}
