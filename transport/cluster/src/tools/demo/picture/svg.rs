//! The SVG with all drawings.

use super::sheet::{MARGIN, Sheet};
use super::{Picture, choice, curves};
use crate::tools::demo::verdict::{Judgement, grouped};

impl Picture<'_> {
    /// Draws the run as an SVG without scripts and external resources, which also READMEs can show.
    pub(in crate::tools::demo) fn to_svg(&self) -> String {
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
            "{} nodes, {:.0} s, {} requests, seed {}. {} of {} promises were kept. Made by \
             quorate demo {}.",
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
