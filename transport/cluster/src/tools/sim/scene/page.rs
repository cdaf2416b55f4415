//! Formats a scene as an HTML page.

use std::fmt::Write as _;

use super::{Played, Scene, View};
use crate::tools::html::{Escaped, page};

const STYLE: &str = "\
:root{color-scheme:light dark;--ink:#1c2330;--paper:#fff;--faint:#d5dae3}\
@media(prefers-color-scheme:dark){:root{--ink:#e4e8ef;--paper:#14181f;--faint:#333b48}}\
body{margin:1.5rem auto;padding:0 1rem;max-width:100rem;background:var(--paper);color:var(--ink);\
font:15px/1.55 system-ui,sans-serif}\
h1{font-size:1.5rem}h2{font-size:1.1rem;margin-top:2.2rem}p{max-width:46rem}.scroll{overflow-x:auto}\
table{border-collapse:collapse}td,th{padding:.25rem .8rem .25rem 0;text-align:left;vertical-align:top;\
border-bottom:1px solid var(--faint)}dt{font-weight:600;margin-top:.8rem}dd{margin:0;max-width:46rem}";

pub(super) fn write(scene: Scene, played: &Played) -> String {
    let mut out = String::new();
    paragraph(&mut out, played.story);
    for view in &played.views {
        self::view(&mut out, view);
    }
    paragraph(&mut out, played.lesson);
    out.push_str("<dl>\n");
    for (question, answer) in played.answers.each() {
        let question = Escaped(question);
        let answer = with_code(answer);
        let _ = writeln!(out, "<dt>{question}</dt><dd>{answer}</dd>");
    }
    out.push_str("</dl>\n");
    page(scene.about(), STYLE, &out)
}

fn view(out: &mut String, view: &View) {
    if !view.caption.is_empty() {
        let _ = writeln!(out, "<h2>{}</h2>", Escaped(&view.caption));
    }
    if let Some(ladder) = &view.ladder {
        let _ = writeln!(out, "<div class=\"scroll\">\n{}</div>", ladder.to_svg());
    }
    if let Some((head, rows)) = view.table.split_first() {
        let cells = |tag: &str, row: &[String]| -> String {
            let cell = |cell: &String| format!("<{tag}>{}</{tag}>", Escaped(cell));
            row.iter().map(cell).collect()
        };
        let _ = writeln!(
            out,
            "<div class=\"scroll\"><table>\n<tr>{}</tr>",
            cells("th", head)
        );
        for row in rows {
            let _ = writeln!(out, "<tr>{}</tr>", cells("td", row));
        }
        out.push_str("</table></div>\n");
    }
    paragraph(out, &view.outcome);
}

fn paragraph(out: &mut String, words: &str) {
    if !words.is_empty() {
        let _ = writeln!(out, "<p>{}</p>", with_code(words));
    }
}

/// Escapes a text for HTML, and turns words in backticks into code.
fn with_code(text: &str) -> String {
    let parts = Escaped(text).to_string();
    let parts = parts.split('`').enumerate();
    let tagged = parts.map(|(at, part)| {
        if at % 2 == 0 {
            part.to_owned()
        } else {
            format!("<code>{part}</code>")
        }
    });
    tagged.collect()
}
