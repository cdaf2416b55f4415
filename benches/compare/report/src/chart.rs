//! The ratios of the overview with their intervals, as SVG.

use std::fmt::Write as _;

use console::measure_text_width;
use quorate_clocks::internal::html::Escaped;
use quorate_measure::{Ratio, Role};

use crate::overview::{Other, Overview};
use crate::text::wrap;

pub(crate) const FILE: &str = "ratios.svg";
const TITLE: &str = "How many times better Quorate is, with 95 % confidence intervals";

// Lengths in pixels.
const MARGIN: f64 = 14.0;
const NAMES_LEFT: f64 = 180.0;
const PLOT_TOP: f64 = 70.0;
const PLOT_WIDTH: f64 = 380.0;
const VERDICT_WIDTH: f64 = 280.0;
const LINE: f64 = 15.0;
const CHARACTER: f64 = 7.5;

/// The chart has its own background, because a page's theme can differ from the browser's.
const STYLE: &str = "svg{color:#1f2328}text,circle{fill:currentColor}path{stroke:currentColor}\
    rect{fill:#fff}.heading{font-weight:bold}.grid{opacity:.14}\
    .ahead{color:#0a62c9}.behind{color:#b84700}.aside{color:#656d76}\
    .aside circle{fill:none;stroke:currentColor}\
    @media(prefers-color-scheme:dark){svg{color:#e6edf3}rect{fill:#0d1117}\
    .ahead{color:#6cb6ff}.behind{color:#ffa657}.aside{color:#9198a1}}";

/// The Markdown that shows the chart. `folder` is empty, or ends with a slash.
pub(crate) fn image(folder: &str) -> String {
    format!("![{TITLE}]({folder}{FILE})")
}

pub(crate) fn draw(overview: &Overview<'_>) -> String {
    let mut chart = Chart::new(overview);
    let width = chart.left + PLOT_WIDTH + VERDICT_WIDTH;
    for (heading, measurements) in overview.groups() {
        chart.y += LINE + 8.0;
        chart.text(MARGIN, "heading", heading);
        for measurement in measurements {
            chart.y += 5.0;
            chart.path("grid", &format!("M{MARGIN} {}H{}", chart.y, width - MARGIN));
            for (at, other) in measurement.others.iter().enumerate() {
                chart.y += LINE;
                if at == 0 {
                    chart.text(MARGIN, "label", measurement.pick.label);
                }
                chart.system(other);
            }
        }
    }
    chart.axis();
    for note in overview.footnotes() {
        for line in wrap(&note, 135) {
            chart.y += LINE;
            chart.text(MARGIN, "aside", &line);
        }
    }
    let height = chart.y + MARGIN;
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" height=\"{height}\" \
         viewBox=\"0 0 {width} {height}\" font-family=\"Helvetica,Arial,sans-serif\" \
         font-size=\"12\" role=\"img\">\n<title>{TITLE}</title>\n<style>{STYLE}</style>\n\
         <rect width=\"100%\" height=\"100%\" rx=\"6\"/>\n\
         <text x=\"{MARGIN}\" y=\"24\" class=\"heading\" font-size=\"14\">{TITLE}</text>\n\
         {}</svg>\n",
        chart.out
    )
}

struct Chart {
    out: String,
    /// The baseline of the current line.
    y: f64,
    /// Where the axis begins.
    left: f64,
    /// The ends of the axis, as powers of two.
    lowest: i32,
    highest: i32,
}

impl Chart {
    fn new(overview: &Overview<'_>) -> Self {
        let others = overview.measurements.iter().flat_map(|it| &it.others);
        let name = others.clone().map(|it| measure_text_width(it.name)).max();
        let ends = others.filter_map(|other| other.ratio).flat_map(ends);
        Self {
            out: String::new(),
            y: PLOT_TOP - LINE - 13.0,
            left: NAMES_LEFT + (CHARACTER * name.unwrap_or(0) as f64).ceil() + MARGIN,
            lowest: ends.clone().fold(0.5, f64::min).log2().floor() as i32,
            highest: ends.fold(2.0, f64::max).log2().ceil() as i32,
        }
    }

    fn x(&self, ratio: f64) -> f64 {
        let share = (ratio.log2() - f64::from(self.lowest)) / f64::from(self.highest - self.lowest);
        self.left + share.clamp(0.0, 1.0) * PLOT_WIDTH
    }

    fn system(&mut self, other: &Other<'_>) {
        let class = match other.ratio.filter(Ratio::shows_difference) {
            _ if matches!(other.role, Role::Control | Role::Floor) => "aside",
            Some(ratio) if ratio.value > 1.0 => "ahead",
            Some(_) => "behind",
            None => "level",
        };
        let right = self.left + PLOT_WIDTH + MARGIN;
        self.text(NAMES_LEFT, class, other.name);
        let Some(ratio) = other.ratio else {
            return self.text(right, class, &format!("{}, no ratio", other.figure));
        };
        self.text(right, class, &other.verdict);
        let y = self.y - 4.0;
        if ratio.interval.is_some() {
            let [low, high] = ends(ratio).map(|end| self.x(end));
            self.path(class, &format!("M{low:.1} {y}m0-4v8m0-4H{high:.1}m0-4v8"));
        }
        let x = self.x(ratio.value);
        let _ = writeln!(
            self.out,
            "<g class=\"{class}\"><circle cx=\"{x:.1}\" cy=\"{y}\" r=\"2.5\"/></g>"
        );
    }

    /// Draws the grid down to the current line, with numbers above and below.
    fn axis(&mut self) {
        let bottom = self.y + 6.0;
        let step = (self.highest - self.lowest) / 11 + 1;
        for power in (self.lowest..=self.highest).filter(|power| power % step == 0) {
            let x = self.x(2_f64.powi(power));
            let class = if power == 0 { "one" } else { "grid" };
            self.path(class, &format!("M{x:.1} {PLOT_TOP}V{bottom}"));
            let fraction = if power < 0 { "1/" } else { "" };
            for y in [PLOT_TOP - 5.0, bottom + LINE] {
                let _ = writeln!(
                    self.out,
                    "<text x=\"{x:.1}\" y=\"{y}\" text-anchor=\"middle\">{fraction}{}×</text>",
                    2_f64.powi(power.abs())
                );
            }
        }
        let _ = writeln!(
            self.out,
            "<g transform=\"translate({:.1} 47)\"><text x=\"-8\" text-anchor=\"end\" \
             class=\"behind\">← the other is ahead</text><text x=\"8\" class=\"ahead\">Quorate is \
             ahead →</text></g>",
            self.x(1.0)
        );
        self.y = bottom + 1.6 * LINE;
    }

    fn text(&mut self, x: f64, class: &str, text: &str) {
        let y = self.y;
        let text = Escaped(text);
        let _ = writeln!(
            self.out,
            "<text x=\"{x}\" y=\"{y}\" class=\"{class}\">{text}</text>"
        );
    }

    fn path(&mut self, class: &str, steps: &str) {
        let _ = writeln!(self.out, "<path class=\"{class}\" d=\"{steps}\"/>");
    }
}

/// The ends of an error bar, within the longest axis.
fn ends(ratio: Ratio) -> [f64; 2] {
    let ends = ratio.interval.map_or([ratio.value; 2], Into::into);
    ends.map(|end| end.clamp(1e-6, 1e6))
}
