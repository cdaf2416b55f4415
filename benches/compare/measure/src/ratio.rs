//! A ratio with its interval, and its text.

use std::fmt;

use crate::number;

/// How many times better the first system of a row is than another. Below 1, the other is better.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Ratio {
    /// The ratio of the two figures.
    pub value: f64,
    /// The lower and the upper bound of the 95 % confidence interval. It needs
    /// [`MIN_PAIRS`](crate::MIN_PAIRS) pairs of positive samples.
    pub interval: Option<(f64, f64)>,
    /// Whether both figures are counts that never vary, and so need no interval.
    pub is_exact: bool,
}

impl Ratio {
    /// Whether the interval excludes 1, or exact counts differ.
    pub fn shows_difference(&self) -> bool {
        match self.interval {
            Some((low, high)) => low > 1.0 || high < 1.0,
            None => self.is_exact && self.value != 1.0,
        }
    }

    /// The decimals for three significant digits of the value. There are more if a bound would
    /// otherwise be rounded to 0, or to 1 although the interval excludes 1.
    fn decimals(&self) -> usize {
        let (low, high) = self.interval.unwrap_or((self.value, self.value));
        let fewest = match self.value {
            ..9.995 => 2,
            ..99.95 => 1,
            _ => 0,
        };
        let is_enough = |&decimals: &usize| {
            let scale = 10_f64.powi(decimals as i32);
            let is_one = |bound: f64| format!("{bound:.decimals$}").parse() == Ok(1.0);
            let hides_difference = self.shows_difference() && (is_one(low) || is_one(high));
            self.value * scale >= 9.5 && low * scale >= 1.0 && !hides_difference
        };
        (fewest..16).find(is_enough).unwrap_or(16)
    }
}

impl fmt::Display for Ratio {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let decimals = self.decimals();
        let round = |value: f64| match decimals {
            0 => number(value.round()),
            _ => format!("{value:.decimals$}"),
        };
        let interval = match self.interval {
            Some((low, high)) => format!("{}–{}", round(low), round(high)),
            None if self.is_exact => "exact".to_owned(),
            None => "no interval".to_owned(),
        };
        let mut text = format!("{}× ({interval})", round(self.value));
        if self.interval.is_some() && !self.shows_difference() {
            text.push_str(", no difference shown");
        }
        formatter.pad(&text)
    }
}
