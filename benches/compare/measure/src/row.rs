//! One operation in several systems, as text for people or as JSON for the report.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::statistic::{are_positive, geometric_mean};
use crate::{Ratio, Role, Statistic, Summary, control_name};

/// One operation in several systems.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs)]
pub struct Row {
    pub title: String,
    /// The unit of the samples, such as `ns`.
    pub unit: String,
    /// Whether a higher number is better.
    #[serde(default)]
    pub is_rate: bool,
    /// Whether all systems were built with the profile `bench`, instead of cargo's default release
    /// profile.
    #[serde(default)]
    pub is_tuned: bool,
    #[serde(default)]
    pub statistic: Statistic,
    /// The others are compared with the first, which is usually Quorate with its defaults.
    pub systems: Vec<Summary>,
    /// The systems without a figure, each with a text for its cell.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failed: BTreeMap<String, String>,
}

impl Row {
    /// A row of geometric means, in which a lower number is better.
    pub fn new(title: impl Into<String>, unit: &str, systems: Vec<Summary>) -> Self {
        Self {
            title: title.into(),
            unit: unit.to_owned(),
            is_rate: false,
            is_tuned: false,
            statistic: Statistic::default(),
            systems,
            failed: BTreeMap::new(),
        }
    }

    /// The title, and the profile if it is not the default.
    pub fn label(&self) -> String {
        let profile = if self.is_tuned { " (fat LTO)" } else { "" };
        format!("{}{profile}", self.title)
    }

    /// The variant of Quorate that the other systems took turns with.
    pub fn variant(&self) -> Option<&String> {
        let measured = self.systems.iter().find(|system| system.is_ours());
        let failed = self.failed.keys().find(|name| Role::of(name) == Role::Ours);
        measured.map(|system| &system.name).or(failed)
    }

    /// The number to show for a system. The median replaces a geometric mean that does not exist,
    /// because the samples are missing or include a zero.
    pub fn figure(&self, system: &Summary) -> f64 {
        match self.statistic {
            Statistic::GeometricMean => geometric_mean(&system.samples).unwrap_or(system.median),
            Statistic::Median => system.median,
        }
    }

    /// How many times better the first system is than `system`.
    ///
    /// Returns `None` for the first system itself, if the system that should be first has failed,
    /// and if a figure is not a positive number.
    pub fn ratio(&self, system: &Summary) -> Option<Ratio> {
        let first = self.reference().filter(|first| first.name != system.name)?;
        let (above, below) = if self.is_rate {
            (first, system)
        } else {
            (system, first)
        };
        let figures = [self.figure(above), self.figure(below)];
        are_positive(&figures).then(|| Ratio {
            value: figures[0] / figures[1],
            interval: self.statistic.interval(&above.samples, &below.samples),
            is_exact: above.is_exact && below.is_exact,
        })
    }

    /// The row as one line of JSON.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("all keys of a row are texts")
    }

    /// The first system, unless it is first only because another has failed.
    fn reference(&self) -> Option<&Summary> {
        let first = self.systems.first()?;
        let should_be_first = |failed: &String| {
            let control = control_name(failed);
            let has_control = self.failed.contains_key(&control)
                || self.systems.iter().any(|system| system.name == control);
            has_control || (Role::of(failed) == Role::Ours && !first.is_ours())
        };
        (!self.failed.keys().any(should_be_first)).then_some(first)
    }
}

/// A table for a terminal, without a line break at its end.
impl fmt::Display for Row {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = self.systems.iter().map(|system| &system.name);
        let lengths = names
            .chain(self.failed.keys())
            .map(|name| name.chars().count());
        let width = lengths.fold(28, usize::max);
        let line = |name: &str, figure: &str, range: &str, ratio: &str| {
            let line = format!("\n  {name:<width$} {figure:>10}  {range:<19}  {ratio}");
            line.trim_end().to_owned()
        };
        let mut text = self.label();
        text += &line("system", &self.unit, "min–max", "ratio (95 % interval)");
        for system in &self.systems {
            let figure = number(self.figure(system));
            let range = format!("{}–{}", number(system.min), number(system.max));
            let ratio = self.ratio(system).map(|ratio| ratio.to_string());
            text += &line(&system.name, &figure, &range, &ratio.unwrap_or_default());
        }
        for (name, reason) in &self.failed {
            text += &line(name, reason, "", "");
        }
        for system in &self.systems {
            if let Some(note) = &system.note {
                text += &format!("\n  {}: {note}", system.name);
            }
        }
        formatter.write_str(&text)
    }
}

/// Writes a figure with up to two decimals, and with commas between thousands.
pub fn number(value: f64) -> String {
    if !value.is_finite() {
        return "-".to_owned();
    }
    if value < 100.0 {
        let digits = match value {
            _ if value.fract() == 0.0 => 0,
            ..10.0 => 2,
            _ => 1,
        };
        return format!("{value:.digits$}");
    }
    let digits = format!("{value:.0}");
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}
