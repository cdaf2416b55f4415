//! The page, which loads nothing from elsewhere.

use std::fmt::Write as _;

use quorate_clocks::internal::html::{Escaped, Head};

use super::curves;
use super::programs;
use super::results::{Comparison, Results};
use super::sections::Section;
use crate::output::{Row, number, times};

const STYLE: &str = include_str!("style.css");

pub(super) fn page(results: &Results) -> String {
    let machine = &results.machine;
    let head = Head("Quorate and its rivals", STYLE);
    let mut out = format!(
        "{head}<main>\n<h1>Quorate and its rivals</h1>\n<p>All systems did the same work in turn, \
         on {} ({}). A bar is the median, and its line spans all runs. A factor says how many \
         times better Quorate is, so a rival is ahead below 1×. The programs are built as \
         <code>cargo build --release</code> builds a new project. Rows that say fat LTO also have \
         one codegen unit.</p>\n<nav>",
        Escaped(&machine.processor),
        Escaped(&machine.details)
    );
    for (section, _) in results.sections() {
        let _ = writeln!(out, "<a href=\"#{}\">{}</a>", section.name, section.title);
    }
    out.push_str("</nav>\n");
    losses(&mut out, results);
    headlines(&mut out, results);
    for (section, comparison) in results.sections() {
        measurements(&mut out, &machine.processor, section, comparison);
    }
    let _ = writeln!(
        out,
        "<section>\n<h2>Versions</h2>\n<p>{}.</p>\n</section>\n</main>\n</html>",
        Escaped(&machine.versions.join(", "))
    );
    out
}

fn losses(out: &mut String, results: &Results) {
    let score = results.score();
    let _ = writeln!(out, "<h2>Where others are ahead</h2>\n<p>{score}</p>\n<ul>");
    for (section, losses) in results.losses() {
        let Section { name, title, .. } = section;
        let obstacle = with_code(section.obstacle);
        let _ = writeln!(out, "<li><a href=\"#{name}\">{title}</a>. {obstacle}<ul>");
        for loss in losses {
            let _ = writeln!(out, "<li>{}", Escaped(&loss));
        }
        out.push_str("</ul>\n");
    }
    out.push_str("</ul>\n");
}

fn headlines(out: &mut String, results: &Results) {
    let (head, rows) = results.headlines();
    if rows.is_empty() {
        return;
    }
    let cells = |tag: &str, cells: [String; 4]| {
        let cells = cells.map(|cell| format!("<{tag}>{}", Escaped(&cell)));
        format!("<tr>{}\n", cells.concat())
    };
    out.push_str("<h2>At a glance</h2>\n<table class=\"glance\">\n");
    out.push_str(&cells("th", head));
    out.extend(rows.into_iter().map(|row| cells("td", row)));
    out.push_str("</table>\n");
}

fn measurements(out: &mut String, processor: &str, section: &Section, comparison: &Comparison) {
    let Section { name, title, .. } = section;
    let about = with_code(section.about);
    let _ = writeln!(
        out,
        "<section id=\"{name}\">\n<h2>{title}</h2>\n<p>{about}</p>"
    );
    if let Some(error) = &comparison.error {
        let _ = writeln!(out, "<p><b>Not measured:</b> {}</p>", with_code(error));
    }
    curves::draw(out, section.axis, &comparison.rows);
    for row in &comparison.rows {
        bars(out, row);
    }
    let _ = write!(out, "<p><small>Measured on {} by", Escaped(processor));
    for &build in section.builds {
        let command = programs::command_line(section, build);
        let _ = write!(out, "<br><code>{}</code>", Escaped(&command));
    }
    out.push_str("</small></p>\n</section>\n");
}

/// A bar for each system, with a line from its fastest to its slowest run.
fn bars(out: &mut String, row: &Row) {
    let _ = writeln!(
        out,
        "<table class=\"bars\">\n<caption>{} <small>{}, {}</small></caption>",
        Escaped(&row.label()),
        Escaped(&row.unit),
        if row.is_rate {
            "more is better"
        } else {
            "less is better"
        }
    );
    let longest = row.systems.iter().map(|system| system.median);
    let longest = longest.fold(0.0, f64::max);
    let percent = |value: f64| (100.0 * value / longest).clamp(0.0, 100.0);
    for system in &row.systems {
        let from = percent(system.min);
        let to = percent(system.max);
        let lead = if system.is_rival() {
            times(row.lead_over(system))
        } else {
            String::new()
        };
        let _ = writeln!(
            out,
            "<tr{}><th scope=\"row\">{}<td class=\"bar\"><i style=\"width:{:.2}%\"></i><s \
             style=\"left:{from:.2}%;width:{:.2}%\"></s><td>{}<td>{lead}",
            if system.is_ours() {
                " class=\"ours\""
            } else {
                ""
            },
            Escaped(&system.name),
            percent(system.median),
            to - from,
            number(system.median)
        );
    }
    for (name, why) in &row.failed {
        let name = Escaped(name);
        let why = Escaped(why);
        let _ = writeln!(out, "<tr><th scope=\"row\">{name}<td><td>{why}<td>");
    }
    out.push_str("</table>\n");
}

/// Text in which backticks enclose code.
fn with_code(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(at, part)| {
        let part = Escaped(part);
        if at % 2 == 1 {
            format!("<code>{part}</code>")
        } else {
            part.to_string()
        }
    });
    parts.collect()
}
