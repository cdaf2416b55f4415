//! The HTML page around the drawings. It also has their numbers as tables.

use std::fmt::Write as _;

use super::partition::Partition;
use super::{Picture, violation};
use crate::tools::demo::report::{Line, Report};
use crate::tools::demo::verdict::{Judgement, Verdict};
use crate::tools::html::{Escaped, page};

const STYLE: &str = include_str!("page.css");

impl Picture<'_> {
    /// Draws the run as an HTML page without scripts and external resources.
    pub(in crate::tools::demo) fn to_html(&self) -> String {
        let mut body = String::new();
        if let Some(outage) = &self.report.outage {
            // Writing to a string cannot fail.
            let _ = writeln!(
                body,
                "<section class=\"violation\"><h2>{} recovery</h2><pre>{}</pre></section>",
                badge(Judgement::Broken),
                Escaped(outage)
            );
        }
        for verdict in &self.report.verdicts {
            if verdict.judgement == Judgement::Broken {
                broken(&mut body, verdict);
            }
        }
        let _ = writeln!(body, "<div class=\"wide\">{}</div>", self.to_figure());
        if let Some(partition) = &self.partition {
            choices(&mut body, partition, self.report);
        }
        body.push_str("<h2>Promises</h2>\n<dl>\n");
        for verdict in &self.report.verdicts {
            let _ = writeln!(
                body,
                "<dt>{} {}</dt><dd>{}</dd>",
                badge(verdict.judgement),
                Escaped(verdict.promise),
                Escaped(&verdict.evidence)
            );
        }
        body.push_str("</dl>\n<details><summary>All phases</summary>\n");
        phases(&mut body, &self.report.table);
        body.push_str("</details>\n");
        page(&self.title(), STYLE, &body)
    }
}

fn badge(judgement: Judgement) -> String {
    let (class, mark) = match judgement {
        Judgement::Kept => ("kept", "✓"),
        Judgement::Broken => ("broken", "✗"),
        Judgement::NotTested => ("open", "?"),
    };
    format!("<b class=\"{class}\">{mark} {judgement}</b>")
}

fn broken(out: &mut String, verdict: &Verdict) {
    let _ = writeln!(
        out,
        "<section class=\"violation\"><h2>{} {}</h2>",
        badge(verdict.judgement),
        Escaped(verdict.promise)
    );
    if !verdict.example.is_empty() {
        let drawing = violation::draw(verdict.promise, &verdict.example);
        let _ = writeln!(out, "<div class=\"wide\">{drawing}</div>");
    }
    let details = Escaped(&verdict.details.join("\n")).to_string();
    let _ = writeln!(out, "<pre>{details}</pre></section>");
}

/// Writes a table whose first column names the rows.
fn table<const N: usize>(
    out: &mut String,
    caption: &str,
    head: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) {
    let caption = Escaped(caption);
    let _ = writeln!(
        out,
        "<div class=\"wide\"><table><caption>{caption}</caption>"
    );
    let head = head.map(|cell| format!("<th scope=\"col\">{}</th>", Escaped(cell)));
    let _ = writeln!(out, "<tr>{}</tr>", head.concat());
    for row in rows {
        let _ = write!(out, "<tr><th scope=\"row\">{}</th>", Escaped(&row[0]));
        for cell in &row[1..] {
            let _ = write!(out, "<td>{}</td>", Escaped(cell));
        }
        out.push_str("</tr>\n");
    }
    out.push_str("</table></div>\n");
}

/// The PACELC table: availability or consistency during the partition, latency or consistency
/// otherwise.
fn choices(out: &mut String, partition: &Partition, report: &Report) {
    let healthy = |level: &str| {
        let mut lines = report.table.iter();
        lines.find(|line| line.phase == "healthy" && line.level == level)
    };
    let rows = partition.reads.iter().map(|reads| {
        let level = reads.level.name();
        let line = healthy(level);
        [
            level.to_owned(),
            reads.promise(),
            reads.answered(),
            reads.age(),
            number(line.and_then(|line| line.p50_ms), "ms"),
            number(line.and_then(|line| line.p99_ms), "ms"),
            number(line.and_then(|line| line.staleness_max_ms), "ms"),
        ]
    });
    let caption = "PACELC: what each level gives up during a partition, and otherwise";
    let head = [
        "level",
        "a read",
        "in the partition: answered",
        "oldest answer",
        "otherwise: median",
        "99 % within",
        "oldest answer",
    ];
    table(out, caption, head, rows);
}

fn phases(out: &mut String, lines: &[Line]) {
    let percent = |value: f64| format!("{:.2} %", (value * 100.0).floor() / 100.0);
    let rows = lines.iter().map(|line| {
        [
            format!("{}: {}", line.phase, line.level),
            line.operations.to_string(),
            percent(line.availability_percent),
            line.victims_availability_percent
                .map_or_else(|| "–".to_owned(), percent),
            number(line.p50_ms, ""),
            number(line.p99_ms, ""),
            number(line.staleness_max_ms, ""),
        ]
    });
    let caption = "Requests by phase and level. Latencies and ages are in milliseconds";
    let head = [
        "phase and level",
        "requests",
        "answered",
        "by the node under attack",
        "median",
        "99 % within",
        "oldest answer",
    ];
    table(out, caption, head, rows);
}

fn number(value: Option<f64>, unit: &str) -> String {
    value.map_or_else(
        || "–".to_owned(),
        |value| format!("{value:.2} {unit}").trim_end().to_owned(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::demo::record::Span;
    use crate::tools::demo::report::tests::report;
    use crate::tools::demo::timeline::Timeline;
    use crate::tools::demo::verdict::Witness;

    #[test]
    fn a_broken_promise_comes_first_and_its_text_stays_text() {
        let mut report = report(Judgement::Broken);
        report.verdicts[0].example = vec![Witness {
            what: "writes <script>\"&".to_owned(),
            span: Span { call: 5, ret: 9 },
            is_wrong: true,
        }];
        let page = Picture::new(&report, &Timeline::default()).to_html();
        assert!(page.contains("<h1>Broken: fencing</h1>"), "{page}");
        assert!(page.contains("writes &lt;script&gt;&quot;&amp;"), "{page}");
        assert!(!page.contains("<script"), "{page}");
    }

    #[test]
    fn a_run_that_ended_with_an_outage_says_so() {
        let mut report = report(Judgement::Kept);
        report.outage = Some("did not see <a leader>".to_owned());
        let page = Picture::new(&report, &Timeline::default()).to_html();
        assert!(page.contains("<h1>Broken: recovery</h1>"), "{page}");
        assert!(page.contains("did not see &lt;a leader&gt;"), "{page}");
    }
}
