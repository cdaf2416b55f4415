//! Latency against load, as SVG. Only the results of version 0.1.3 and earlier have such rows.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use quorate_clocks::internal::html::Escaped;
use quorate_measure::number;

use crate::results::Results;
use crate::sections::CLUSTERS;

pub(crate) const FILE: &str = "latency.svg";
pub(crate) const AXIS: &str = "p99 of the latency against the writes per second";

const WIDTH: f64 = 760.0;
const HEIGHT: f64 = 340.0;
/// Room for the numbers on the left and below, and for the names on the right.
const LEFT: f64 = 64.0;
const RIGHT: f64 = 210.0;
const BELOW: f64 = 50.0;
/// Each variant of Quorate has a colour, which its rivals share.
const COLOURS: [&str; 3] = ["#0a7a5c", "#c2570c", "#2563c9"];

/// Draws a curve for each system, if the rows have at least two points. Both axes are logarithmic.
pub(crate) fn draw(results: &Results) -> Option<String> {
    let rows = &results.find(CLUSTERS)?.rows;
    let untuned = rows.iter().filter(|row| !row.is_tuned);
    let points = untuned.filter_map(|row| Some((row.at? as f64, row)));
    let points: Vec<_> = points.collect();
    let places: BTreeSet<_> = points.iter().filter_map(|(_, row)| row.at).collect();
    let places: Vec<_> = places.into_iter().map(|at| at as f64).collect();
    let [first, .., last] = &places[..] else {
        return None;
    };
    let mut out = String::new();
    let row = points[0].1;
    let values = points.iter().flat_map(|(_, row)| &row.systems);
    let values = values.map(|system| system.median);
    let (low, high) = values.fold((f64::MAX, 0.0_f64), |(low, high), value| {
        (low.min(value), high.max(value))
    });
    if low <= 0.0 || low >= high {
        return None;
    }
    let share = |value: f64, from: f64, to: f64| (value / from).ln() / (to / from).ln();
    let x = |at: f64| LEFT + share(at, *first, *last) * (WIDTH - LEFT - RIGHT);
    let y = |value: f64| 10.0 + (1.0 - share(value, low, high)) * (HEIGHT - BELOW - 10.0);
    let _ = writeln!(
        out,
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {HEIGHT}\" \
         font-family=\"sans-serif\" font-size=\"12\" role=\"img\" aria-label=\"{} over {first} to \
         {last}\"><rect width=\"100%\" height=\"100%\" fill=\"white\"/>",
        Escaped(&row.unit)
    );
    for &at in &places {
        let x = x(at);
        let y = HEIGHT - 30.0;
        let at = number(at);
        let _ = writeln!(
            out,
            "<text x=\"{x:.1}\" y=\"{y}\" text-anchor=\"middle\">{at}</text>"
        );
    }
    let _ = writeln!(
        out,
        "<text x=\"{LEFT}\" y=\"{}\">{AXIS}</text>",
        HEIGHT - 8.0
    );
    let mut power = 10_f64.powf(low.log10().ceil());
    while power <= high {
        let height = y(power);
        let end = WIDTH - RIGHT;
        let _ = writeln!(
            out,
            "<path stroke=\"#ddd\" d=\"M{LEFT} {height:.1}H{end}\"/><text x=\"4\" y=\"{:.1}\">{} \
             {}</text>",
            height + 4.0,
            number(power),
            Escaped(&row.unit)
        );
        power *= 10.0;
    }
    let mut names = Vec::new();
    let mut colours = COLOURS.into_iter().cycle();
    let mut colour = "gray";
    let mut rivals = 0;
    for system in points.iter().flat_map(|(_, row)| &row.systems) {
        if names.contains(&&system.name) {
            continue;
        }
        names.push(&system.name);
        let line = points.iter().filter_map(|(place, row)| {
            let same = row.systems.iter().find(|it| it.name == system.name)?;
            Some(format!("{:.1},{:.1}", x(*place), y(same.median)))
        });
        let style = if system.is_ours() {
            colour = colours.next().unwrap_or(colour);
            rivals = 0;
            format!("stroke=\"{colour}\" stroke-width=\"3\"")
        } else if system.is_rival() {
            rivals += 1;
            format!(
                "stroke=\"{colour}\" stroke-width=\"1.5\" stroke-dasharray=\"{} 3\"",
                4 * rivals
            )
        } else {
            "stroke=\"gray\"".to_owned()
        };
        let left = WIDTH - RIGHT + 12.0;
        let height = 20 * names.len();
        let _ = writeln!(
            out,
            "<g fill=\"none\" {style}><polyline points=\"{}\"/><path d=\"M{left} \
             {height}h30\"/></g><text x=\"{left}\" y=\"{height}\" dx=\"36\" dy=\"4\">{}</text>",
            line.collect::<Vec<_>>().join(" "),
            Escaped(&system.name)
        );
    }
    Some(out + "</svg>\n")
}
