//! The cost over the size of a batch or of a cluster, as SVG.

use std::fmt::Write as _;

use crate::output::{Row, number};

const WIDTH: f64 = 640.0;
const HEIGHT: f64 = 300.0;
/// Room for the numbers on the left and below, and for the names on the right.
const LEFT: f64 = 64.0;
const RIGHT: f64 = 210.0;
const BELOW: f64 = 30.0;

/// Draws a curve for each system, if the rows have at least two points. Both axes are logarithmic.
pub(super) fn draw(out: &mut String, axis: &str, rows: &[Row]) {
    let untuned = rows.iter().filter(|row| !row.is_tuned);
    let points = untuned.filter_map(|row| Some((row.at? as f64, row)));
    let points: Vec<_> = points.collect();
    let [(first, row), .., (last, _)] = &points[..] else {
        return;
    };
    let values = points.iter().flat_map(|(_, row)| &row.systems);
    let values = values.map(|system| system.median);
    let (low, high) = values.fold((f64::MAX, 0.0_f64), |(low, high), value| {
        (low.min(value), high.max(value))
    });
    let share = |value: f64, from: f64, to: f64| (value / from).ln() / (to / from).ln();
    let x = |at: f64| LEFT + share(at, *first, *last) * (WIDTH - LEFT - RIGHT);
    let y = |value: f64| 10.0 + (1.0 - share(value, low, high)) * (HEIGHT - BELOW - 10.0);
    let _ = writeln!(
        out,
        "<svg viewBox=\"0 0 {WIDTH} {HEIGHT}\" role=\"img\" aria-label=\"{} over {first} to {last}; the numbers follow\">",
        escaped(&row.unit)
    );
    for (at, _) in &points {
        let _ = writeln!(
            out,
            "<text x=\"{:.1}\" y=\"{}\">{at}</text>",
            x(*at),
            HEIGHT - 8.0
        );
    }
    let _ = writeln!(
        out,
        "<text x=\"{}\" y=\"{}\">{axis}</text>",
        WIDTH - RIGHT + 30.0,
        HEIGHT - 8.0
    );
    let mut power = 10_f64.powf(low.log10().ceil());
    while power <= high {
        let (height, end) = (y(power), WIDTH - RIGHT);
        let _ = writeln!(
            out,
            "<path class=\"grid\" d=\"M{LEFT} {height:.1}H{end}\"/><text x=\"4\" y=\"{:.1}\">{} {}</text>",
            height + 4.0,
            number(power),
            escaped(&row.unit)
        );
        power *= 10.0;
    }
    // Names must not cover each other.
    let mut names: Vec<_> = (0..row.systems.len())
        .filter_map(|at| Some((y(points.last()?.1.systems.get(at)?.median), at)))
        .collect();
    names.sort_by(|a, b| a.0.total_cmp(&b.0));
    let mut free = 0.0_f64;
    for (height, at) in names {
        let line = points.iter().filter_map(|(place, row)| {
            let system = row.systems.get(at)?;
            Some(format!("{:.1},{:.1}", x(*place), y(system.median)))
        });
        let system = &row.systems[at];
        let class = if system.is_ours() { "ours" } else { "other" };
        let height = height.max(free);
        free = height + 15.0;
        let _ = writeln!(
            out,
            "<polyline class=\"{class}\" points=\"{}\"/><text class=\"{class}\" x=\"{}\" y=\"{:.1}\">{}</text>",
            line.collect::<Vec<_>>().join(" "),
            WIDTH - RIGHT + 6.0,
            height + 4.0,
            escaped(&system.name)
        );
    }
    out.push_str("</svg>\n");
}

pub(super) fn escaped(text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;");
    text.replace('>', "&gt;").replace('"', "&quot;")
}
