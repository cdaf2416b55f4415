//! The figure of some samples, and the confidence interval of the ratio of two figures.

use std::f64::consts::FRAC_PI_2;

use quorate_clocks::SplitMix64;
use serde::{Deserialize, Serialize};

/// A ratio of fewer pairs has no interval.
pub const MIN_PAIRS: usize = 6;

const CONFIDENCE: f64 = 0.95;
const RESAMPLES: usize = 2_000;

/// How the samples of a row become figures and intervals.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Statistic {
    /// The interval is Student's t on the logarithms of the pairs' ratios.
    #[default]
    GeometricMean,
    /// For failovers, where a second election doubles a sample. The interval is from a percentile
    /// bootstrap of the pairs. Its seed is fixed, so equal samples give equal intervals.
    Median,
}

impl Statistic {
    /// The interval of the figure of `above` divided by the figure of `below`.
    pub(crate) fn interval(self, above: &[f64], below: &[f64]) -> Option<(f64, f64)> {
        let are_paired = above.len() == below.len() && above.len() >= MIN_PAIRS;
        if !are_paired || !are_positive(above) || !are_positive(below) {
            return None;
        }
        Some(match self {
            Self::GeometricMean => t_interval(above, below),
            Self::Median => bootstrap_interval(above, below),
        })
    }
}

/// The middle sample, or the mean of the two in the middle. NaN without samples, or if one is NaN.
pub fn median(samples: &[f64]) -> f64 {
    if samples.is_empty() || samples.iter().any(|sample| sample.is_nan()) {
        return f64::NAN;
    }
    let mut sorted = samples.to_vec();
    sorted.sort_unstable_by(f64::total_cmp);
    sorted[(sorted.len() - 1) / 2].midpoint(sorted[sorted.len() / 2])
}

pub(crate) fn geometric_mean(samples: &[f64]) -> Option<f64> {
    // Dividing by one of the samples keeps the mean of equal samples free of rounding errors.
    let scale = samples.first()?;
    let sum: f64 = samples.iter().map(|sample| (sample / scale).ln()).sum();
    are_positive(samples).then(|| scale * (sum / samples.len() as f64).exp())
}

pub(crate) fn are_positive(values: &[f64]) -> bool {
    values.iter().all(|value| value.is_finite() && *value > 0.0)
}

fn t_interval(above: &[f64], below: &[f64]) -> (f64, f64) {
    let logarithms: Vec<_> = above.iter().zip(below).map(|(a, b)| (a / b).ln()).collect();
    let count = logarithms.len() as f64;
    let mean = logarithms.iter().sum::<f64>() / count;
    let squares: f64 = logarithms.iter().map(|one| (one - mean).powi(2)).sum();
    let standard_error = (squares / (count - 1.0) / count).sqrt();
    let margin = critical_t(logarithms.len() - 1) * standard_error;
    ((mean - margin).exp(), (mean + margin).exp())
}

/// The two-sided critical value of Student's t with these degrees of freedom, found by bisection.
pub(crate) fn critical_t(degrees: usize) -> f64 {
    let (mut low, mut high) = (0.0_f64, FRAC_PI_2);
    for _ in 0..50 {
        let middle = low.midpoint(high);
        if probability_within(middle, degrees) < CONFIDENCE {
            low = middle;
        } else {
            high = middle;
        }
    }
    (degrees as f64).sqrt() * high.tan()
}

/// The probability that |t| is at most √degrees · tan(angle). The density of the angle is
/// proportional to cos^(degrees - 1), whose integral is a finite series.
fn probability_within(angle: f64, degrees: usize) -> f64 {
    let (sine, cosine) = angle.sin_cos();
    let is_even = degrees.is_multiple_of(2);
    let mut term = if is_even { sine } else { sine * cosine };
    let mut sum = 0.0;
    for power in (degrees % 2..degrees - 1).step_by(2) {
        sum += term;
        term *= cosine * cosine * (power + 1) as f64 / (power + 2) as f64;
    }
    if is_even {
        sum
    } else {
        (angle + sum) / FRAC_PI_2
    }
}

fn bootstrap_interval(above: &[f64], below: &[f64]) -> (f64, f64) {
    let mut random = SplitMix64::new(0);
    let mut drawn_above = above.to_vec();
    let mut drawn_below = below.to_vec();
    let mut ratios = Vec::with_capacity(RESAMPLES);
    for _ in 0..RESAMPLES {
        for at in 0..above.len() {
            let pair = random.index(above.len());
            drawn_above[at] = above[pair];
            drawn_below[at] = below[pair];
        }
        ratios.push(median(&drawn_above) / median(&drawn_below));
    }
    ratios.sort_unstable_by(f64::total_cmp);
    let tail = (RESAMPLES as f64 * (1.0 - CONFIDENCE) / 2.0).round() as usize;
    (ratios[tail - 1], ratios[RESAMPLES - tail])
}
