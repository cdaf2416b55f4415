//! The overview as one table for a terminal.

use console::{Alignment, measure_text_width, pad_str};

use crate::overview::Overview;
use crate::text::{plain, wrap};

/// The table fits this width with the built-in systems.
const WIDTH: usize = 100;
/// A longer name gets a line of its own, so that the table fits 120 columns.
const LONGEST_NAME: usize = 28;

pub(crate) fn table(overview: &Overview<'_>) -> String {
    let others = overview.measurements.iter().flat_map(|it| &it.others);
    let widths = others.map(|other| measure_text_width(&plain(other.name)));
    let names = widths
        .filter(|&width| width <= LONGEST_NAME)
        .fold(7, usize::max);
    let line = |cells: [&str; 5]| {
        let [label, ours, name, theirs, ratio] = cells.map(plain);
        let name = pad_str(&name, names, Alignment::Left, None);
        let line = format!(" {label:<22} {ours:>12}  {name} {theirs:>12}  {ratio}");
        line.trim_end().to_owned()
    };
    let mut lines = vec![line([
        "",
        "Quorate",
        "against",
        "",
        "ratio (95 % interval)",
    ])];
    for (heading, measurements) in overview.groups() {
        lines.push(format!("{:─<WIDTH$}", format!("{heading} ")));
        for measurement in measurements {
            let mut label = measurement.pick.label;
            let mut ours = measurement.ours.as_str();
            for other in &measurement.others {
                if measure_text_width(&plain(other.name)) > names {
                    lines.push(line([label, ours, other.name, "", ""]));
                    lines.push(line(["", "", "", &other.figure, &other.verdict]));
                } else {
                    lines.push(line([
                        label,
                        ours,
                        other.name,
                        &other.figure,
                        &other.verdict,
                    ]));
                }
                label = "";
                ours = "";
            }
        }
    }
    lines.push(String::new());
    lines.extend(
        overview
            .footnotes()
            .iter()
            .flat_map(|note| wrap(note, WIDTH)),
    );
    lines.join("\n") + "\n"
}
