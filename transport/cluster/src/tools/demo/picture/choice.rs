//! Draws what each consistency level chose during the partition.

use super::partition::Partition;
use super::sheet::{MARGIN, Sheet};

const ROW: f64 = 44.0;
const BARS: f64 = 290.0;
const BAR_WIDTH: f64 = 360.0;
const STALENESS: f64 = 770.0;

/// Returns the position below the drawing.
pub(super) fn draw(sheet: &mut Sheet, top: f64, partition: &Partition) -> f64 {
    sheet.text(MARGIN, top + 12.0, "text", partition.situation());
    let heads = top + 46.0;
    sheet.text(MARGIN, heads, "small soft", "consistency level of a read");
    let answered = format!("answered by node {}", partition.attack.node);
    sheet.text(BARS, heads, "small soft", answered);
    sheet.text(STALENESS, heads, "small soft", "its oldest answer");
    let mut y = heads + 10.0;
    for reads in &partition.reads {
        let middle = y + ROW / 2.0;
        sheet.text(MARGIN, middle - 2.0, "level", reads.level.name());
        sheet.text(MARGIN, middle + 15.0, "small soft", reads.promise());
        let width = BAR_WIDTH * reads.share.fraction().unwrap_or_default();
        sheet.rectangle(BARS, middle - 11.0, BAR_WIDTH, 22.0, "track");
        sheet.rectangle(BARS, middle - 11.0, width, 22.0, "answered");
        let right = BARS + BAR_WIDTH + 12.0;
        sheet.text(right, middle + 6.0, "number", reads.answered());
        let age = if reads.staleness.is_zero() {
            "text"
        } else {
            "number red"
        };
        sheet.text(STALENESS, middle + 6.0, age, reads.age());
        y += ROW;
    }
    sheet.text(MARGIN, y + 24.0, "text", partition.elsewhere());
    y + 60.0
}
