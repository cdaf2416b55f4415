//! The SVG with all drawings.

use std::fmt::{Display, Write};

use super::{Picture, choice, curves};
use crate::demo::verdict::{Judgement, grouped};
use crate::html::escaped;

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
        let text = escaped(&text.to_string());
        self.element(format_args!(
            "<text x=\"{x:.1}\" y=\"{y:.1}\" class=\"{class}\">{text}</text>"
        ));
    }

    pub(super) fn rectangle(&mut self, x: f64, y: f64, width: f64, height: f64, class: &str) {
        self.element(format_args!(
            "<rect x=\"{x:.1}\" y=\"{y:.1}\" width=\"{width:.1}\" height=\"{height:.1}\" class=\"{class}\"/>"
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
        let (title, description) = (escaped(title), escaped(description));
        let width = WIDTH - left;
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" class=\"quorate\" viewBox=\"{left} 0 {width} {height:.0}\" \
             width=\"{width}\" height=\"{height:.0}\" role=\"img\">\n\
             <title>{title}</title>\n<desc>{description}</desc>\n\
             <style>\n{STYLE}</style>\n\
             <rect class=\"paper\" width=\"{WIDTH}\" height=\"{height:.0}\"/>\n{}</svg>\n",
            self.content
        )
    }
}

impl Picture<'_> {
    /// Draws the run as an SVG without scripts and external resources, which also READMEs can show.
    pub(in crate::demo) fn to_svg(&self) -> String {
        let mut sheet = Sheet::default();
        sheet.text(MARGIN, MARGIN + 18.0, "title", self.title());
        self.draw(sheet, MARGIN + 36.0, 0.0)
    }

    /// Draws the run for a page that has a title and margins.
    pub(super) fn to_figure(&self) -> String {
        self.draw(Sheet::default(), 0.0, MARGIN)
    }

    fn draw(&self, mut sheet: Sheet, mut top: f64, left: f64) -> String {
        if let Some(partition) = &self.partition {
            top = choice::draw(&mut sheet, top, partition);
        }
        top = curves::draw(&mut sheet, top, self.report, self.timeline);
        sheet.text(MARGIN, top, "small soft", self.summary());
        sheet.finish(left, top + MARGIN, &self.title(), &self.description())
    }

    pub(super) fn title(&self) -> String {
        let verdicts = self.report.verdicts.iter();
        let broken = verdicts.filter(|verdict| verdict.judgement == Judgement::Broken);
        let outage = self.report.outage.iter().map(|_| "recovery");
        let broken: Vec<_> = outage
            .chain(broken.map(|verdict| verdict.promise))
            .collect();
        match &self.partition {
            _ if !broken.is_empty() => format!("Broken: {}", broken.join(", ")),
            Some(_) => "A partition forces a choice: refuse, or answer with old data".to_owned(),
            None => "A cluster under attack".to_owned(),
        }
    }

    fn summary(&self) -> String {
        let report = self.report;
        let verdicts = &report.verdicts;
        let kept = verdicts.iter().filter(|v| v.judgement == Judgement::Kept);
        format!(
            "{} nodes, {:.0} s, {} requests, seed {}. {} of {} promises were kept. Made by quorate demo {}.",
            report.nodes,
            report.seconds,
            grouped(report.requests),
            report.seed,
            kept.count(),
            verdicts.len(),
            report.version
        )
    }

    /// The drawing in words.
    fn description(&self) -> String {
        let Some(partition) = &self.partition else {
            return self.summary();
        };
        let reads = partition.reads.iter();
        let reads = reads.map(|reads| format!("{} reads: {reads}.", reads.level.name()));
        let reads: Vec<_> = reads.collect();
        format!(
            "{} {} {}",
            partition.situation(),
            reads.join(" "),
            self.summary()
        )
    }
}
