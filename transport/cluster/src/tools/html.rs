//! HTML pages that load nothing from elsewhere.

pub(crate) use quorate_clocks::internal::html::{Escaped, Head};

/// Returns a page. `title` is also its heading. `body` is HTML.
pub(crate) fn page(title: &str, style: &str, body: &str) -> String {
    let head = Head(title, style);
    let title = Escaped(title);
    format!("{head}<h1>{title}</h1>\n{body}</body>\n</html>\n")
}
