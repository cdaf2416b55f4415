//! Draws the anomalies of a history as an HTML page.

use std::fmt::Write as _;

use quorate_consistency::isolation::{Because, Edge, Proof};

use super::examples::Example;
use crate::tools::html::{self, Escaped};

const STYLE: &str = "\
:root{color-scheme:light dark;--ink:#1c2330;--paper:#fff;--bar:#dbe4f3;--line:#7f8ea8;--bad:#c22d00}\
@media(prefers-color-scheme:dark){:root{--ink:#e4e8ef;--paper:#14181f;--bar:#2b384e;--line:#8796b0;--bad:#ff8a66}}\
body{margin:1.5rem;background:var(--paper);color:var(--ink);font:14px/1.5 system-ui,sans-serif}\
h1{font-size:1.3rem;overflow-wrap:anywhere}h2{font-size:1.05rem;margin-top:2rem}pre{white-space:pre-wrap;overflow-wrap:anywhere}\
svg{font:13px system-ui,sans-serif;max-width:100%;height:auto}svg text{fill:var(--ink)}\
circle{fill:var(--bar);stroke:var(--line)}path{fill:none;stroke:var(--line);stroke-width:1.5}\
path.missed{stroke:var(--bad);stroke-dasharray:5 3}marker path{fill:var(--line);stroke:none}";

/// The radius of a transaction.
const NODE: f64 = 24.0;
/// The room on each side of the ring, for the longest label.
const MARGIN: f64 = 220.0;
/// The maximum number of cycles drawn of one proof, and of transactions in a drawn cycle.
const MOST_CYCLES: usize = 4;
const MOST_EDGES: usize = 16;

/// Returns a page with the report, and drawings of the cycles: an arrow leads to the transaction
/// that comes later.
pub(super) fn page(title: &str, report: &str, examples: &[Example<'_>]) -> String {
    let mut body = String::new();
    for example in examples {
        let _ = writeln!(body, "<h2>{}</h2>", Escaped(&example.heading));
        let names = example.anomaly.transactions();
        // Draw no long proof. The report shows only its beginning, and a few cycles out of context
        // would mislead.
        if example.anomaly.proof.cases().count() <= MOST_CYCLES {
            for case in example.anomaly.proof.cases() {
                if let Proof::Cycle(cycle) = case
                    && cycle.len() <= MOST_EDGES
                {
                    draw_cycle(&names, cycle, &mut body);
                }
            }
        }
        let _ = writeln!(body, "<pre>{}</pre>", Escaped(&example.explanation));
    }
    let _ = writeln!(body, "<h2>Report</h2>\n<pre>{}</pre>", Escaped(report));
    html::page(title, STYLE, &body)
}

fn draw_cycle(names: &[usize], cycle: &[Edge], page: &mut String) {
    let ring = (18.0 * cycle.len() as f64).max(90.0);
    let width = 2.0 * (ring + MARGIN);
    let height = 2.0 * (ring + 2.0 * NODE);
    let _ = writeln!(
        page,
        "<svg width=\"{width}\" height=\"{height}\" viewBox=\"0 0 {width} {height}\" role=\"img\">\
         <defs><marker id=\"end\" viewBox=\"0 0 10 10\" refX=\"9\" refY=\"5\" markerWidth=\"8\" \
         markerHeight=\"8\" orient=\"auto\"><path d=\"M0 0L10 5L0 10z\"/></marker></defs>"
    );
    let place = |at: f64, radius: f64| {
        let angle = std::f64::consts::TAU * at / cycle.len() as f64 - std::f64::consts::FRAC_PI_2;
        let (sin, cos) = angle.sin_cos();
        (width / 2.0 + radius * cos, height / 2.0 + radius * sin)
    };
    for (at, edge) in cycle.iter().enumerate() {
        let at = at as f64;
        // The arrow follows the ring, and leaves room for the transactions.
        let gap = (NODE + 4.0) / ring * cycle.len() as f64 / std::f64::consts::TAU;
        let (x1, y1) = place(at + gap, ring);
        let (x2, y2) = place(at + 1.0 - gap, ring);
        let (class, label) = match edge.because {
            Because::Session => ("order", "same process"),
            Because::RealTime => ("order", "returned before"),
            Because::Read(_) => ("read", "was read by"),
            Because::Overwritten(..) => ("written", "wrote before"),
            Because::Missed(..) => ("missed", "read before the write of"),
        };
        // A label grows away from the ring.
        let (x, y) = place(at + 0.5, ring + NODE);
        let anchor = match x - width / 2.0 {
            ..-1.0 => "end",
            1.0.. => "start",
            _ => "middle",
        };
        let _ = writeln!(
            page,
            "<path class=\"{class}\" marker-end=\"url(#end)\" d=\"M{x1:.1} {y1:.1}A{ring} {ring} \
             0 0 1 {x2:.1} {y2:.1}\"/><text x=\"{x:.1}\" y=\"{y:.1}\" \
             text-anchor=\"{anchor}\">{label}</text>"
        );
        let (x, y) = place(at, ring);
        let number = names
            .iter()
            .position(|one| *one == edge.from)
            .map_or(0, |place| place + 1);
        let _ = writeln!(
            page,
            "<circle cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"{NODE}\"/><text x=\"{x:.1}\" y=\"{:.1}\" \
             text-anchor=\"middle\">T{number}</text>",
            y + 5.0
        );
    }
    page.push_str("</svg>\n");
}
