//! Where others are ahead.

use std::fmt;

use quorate_measure::{Ratio, Row, Summary};

use crate::markdown::{escaped, label};

pub(crate) const RULE: &str = "A rival is ahead if the whole interval is below 1×. A ratio \
    below 1× with no interval is listed too, but can be noise.";

/// A row in which a rival is ahead. It displays as Markdown.
pub(crate) struct Loss<'a> {
    pub(crate) row: &'a Row,
    rival: &'a Summary,
    /// `None` if Quorate has no result.
    ratio: Option<Ratio>,
}

impl<'a> Loss<'a> {
    /// The worst loss in these rows. Losses without an interval count only if there is no other.
    pub(crate) fn worst(rows: impl IntoIterator<Item = &'a Row>) -> Option<Self> {
        let mut losses = Vec::new();
        for row in rows {
            let has_failed = row.variant().is_some_and(|it| row.failed.contains_key(it));
            for rival in row.systems.iter().filter(|system| system.is_rival()) {
                let ratio = row.ratio(rival);
                let is_ahead = ratio.map_or(has_failed, |ratio| {
                    ratio.interval.map_or(ratio.value, |(_, high)| high) < 1.0
                });
                if is_ahead {
                    losses.push(Self { row, rival, ratio });
                }
            }
        }
        let is_unsure = |loss: &Self| loss.ratio.is_some_and(|it| !it.shows_difference());
        let value = |loss: &Self| loss.ratio.map_or(0.0, |it| it.value);
        losses.into_iter().min_by(|a, b| {
            is_unsure(a)
                .cmp(&is_unsure(b))
                .then(value(a).total_cmp(&value(b)))
        })
    }
}

impl fmt::Display for Loss<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let label = label(self.row);
        let rival = escaped(&self.rival.name);
        match self.ratio {
            Some(ratio) => write!(out, "{label}: {ratio} against \"{rival}\""),
            None => write!(
                out,
                "{label}: \"{rival}\" has a result, and Quorate has none"
            ),
        }
    }
}
