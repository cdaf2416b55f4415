//! Draws a run: what a partition did to each consistency level, and the whole run over time.
//!
//! | module | content |
//! |---|---|
//! | `partition` | the choice of each level during the partition, in numbers |
//! | `choice` | draws it |
//! | `curves` | draws availability, latency and staleness over time |
//! | `violation` | draws the operations that break a promise |
//! | `sheet` | writes the elements of an SVG |
//! | `svg` | the SVG with all drawings |
//! | `page` | the HTML page around it |

mod choice;
mod curves;
mod page;
mod partition;
mod sheet;
mod svg;
mod violation;

use super::report::Report;
use super::timeline::Timeline;
use partition::Partition;

/// The pictures of a run.
pub(super) struct Picture<'a> {
    report: &'a Report,
    timeline: &'a Timeline,
    /// `None` if the run ended before the leader was cut off.
    partition: Option<Partition>,
}

impl<'a> Picture<'a> {
    pub(super) fn new(report: &'a Report, timeline: &'a Timeline) -> Self {
        Self {
            report,
            timeline,
            partition: Partition::find(report, timeline),
        }
    }
}
