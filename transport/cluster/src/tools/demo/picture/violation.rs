//! Draws the operations that break a promise.

use super::sheet::{MARGIN, Sheet, WIDTH};
use crate::tools::demo::verdict::{Witness, at};

const ROW: f64 = 34.0;
const BARS: f64 = 520.0;
const BAR_WIDTH: f64 = WIDTH - MARGIN - BARS;
/// The width of the shortest bar.
const SHORTEST: f64 = 4.0;

/// Draws each operation as a bar from its request to its answer.
pub(super) fn draw(promise: &str, operations: &[Witness]) -> String {
    let mut sheet = Sheet::default();
    let calls = operations.iter().map(|one| one.span.call);
    let first = calls.min().unwrap_or_default();
    let ends = operations.iter().map(|one| one.span.ret);
    let last = ends.max().unwrap_or_default().max(first + 1);
    let x = |nanos: u64| {
        let share = nanos.saturating_sub(first) as f64 / (last - first) as f64;
        BARS + (BAR_WIDTH - SHORTEST) * share
    };
    let mut y = MARGIN;
    for one in operations {
        let from = x(one.span.call);
        let to = x(one.span.ret);
        let (mark, class) = if one.is_wrong {
            ("✗", "wrong")
        } else {
            ("", "answered")
        };
        sheet.path(&format!("M{BARS} {:.1}h{BAR_WIDTH}", y + ROW / 2.0), "axis");
        sheet.text(MARGIN, y + 5.0, "mark red", mark);
        sheet.text(MARGIN + 18.0, y + 5.0, "text", &one.what);
        sheet.rectangle(from, y - 9.0, (to - from).max(SHORTEST), 18.0, class);
        y += ROW;
    }
    sheet.text(BARS, y, "small soft", at(first));
    sheet.text(WIDTH - MARGIN, y, "small soft end", at(last));
    let words: Vec<_> = operations.iter().map(|one| &one.what[..]).collect();
    sheet.finish(MARGIN, y + 16.0, promise, &words.join("; "))
}
