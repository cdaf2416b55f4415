//! Results, as text for people or as JSON for the report.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::measure::{Summary, is_ours};

#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct Output {
    /// Print each result as a line of JSON
    #[arg(long)]
    json: bool,
}

/// One operation in several systems. The first is Quorate as users get it by default.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Row {
    pub(crate) title: String,
    /// What is measured, such as `ns`.
    pub(crate) unit: String,
    /// The rows of a curve have numbers, such as the size of a batch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) at: Option<u64>,
    /// Whether a higher number is better.
    #[serde(default)]
    pub(crate) is_rate: bool,
    /// Whether all systems were built with the profile `bench`, instead of cargo's default release
    /// profile.
    #[serde(default)]
    pub(crate) is_tuned: bool,
    pub(crate) systems: Vec<Summary>,
    /// The systems without a figure, each with a text for its cell.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) failed: BTreeMap<String, String>,
}

impl Row {
    pub(crate) fn new(title: impl Into<String>, unit: &str, systems: Vec<Summary>) -> Self {
        Self {
            title: title.into(),
            unit: unit.to_owned(),
            at: None,
            is_rate: false,
            is_tuned: false,
            systems,
            failed: BTreeMap::new(),
        }
    }

    /// The title, and the profile if it is not the default.
    pub(crate) fn label(&self) -> String {
        let profile = if self.is_tuned { " (fat LTO)" } else { "" };
        format!("{}{profile}", self.title)
    }

    /// The variant of Quorate that the other systems took turns with.
    pub(crate) fn variant(&self) -> Option<&String> {
        let measured = self.systems.iter().map(|system| &system.name);
        self.failed
            .keys()
            .chain(measured)
            .find(|name| is_ours(name))
    }

    /// How many times better the first system is than this one. Below 1, this one is better.
    pub(crate) fn lead_over(&self, system: &Summary) -> f64 {
        let ours = self.systems.first().map_or(f64::NAN, |ours| ours.median);
        if self.failed.keys().any(|name| is_ours(name)) {
            0.0
        } else if self.is_rate {
            ours / system.median
        } else {
            system.median / ours
        }
    }

    pub(crate) fn best_rival(&self) -> Option<&Summary> {
        let rivals = self.systems.iter().filter(|system| system.is_rival());
        rivals.min_by(|a, b| self.lead_over(a).total_cmp(&self.lead_over(b)))
    }
}

impl Output {
    /// Whether to print only results that the report can show.
    pub(crate) const fn is_json(self) -> bool {
        self.json
    }

    /// Prints what people need to know about the results.
    pub(crate) fn explain(self, text: &str) {
        if !self.is_json() {
            println!("{text}");
        }
    }

    pub(crate) fn show(self, row: &Row) {
        if self.json {
            // Numbers and texts always have a form in JSON.
            println!("{}", serde_json::to_string(row).unwrap_or_default());
            return;
        }
        let Row { title, unit, .. } = row;
        println!(
            "\n{title}\n  {:<36} {:>12}  {:<21} {:>7}",
            "system", unit, "min-max", "ratio"
        );
        for system in &row.systems {
            println!(
                "  {:<36} {:>12}  {:<21} {:>7.2}",
                system.name,
                number(system.median),
                format!("{}-{}", number(system.min), number(system.max)),
                row.lead_over(system)
            );
        }
    }
}

/// A ratio, with two significant digits at least.
pub(crate) fn times(ratio: f64) -> String {
    if ratio < 0.995 {
        format!("{ratio:.2}×")
    } else if ratio < 9.95 {
        format!("{ratio:.1}×")
    } else {
        format!("{}×", number(ratio.round()))
    }
}

/// Three significant digits at least, and commas between thousands.
pub(crate) fn number(value: f64) -> String {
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

#[cfg(test)]
mod tests {
    use super::*;

    fn system(name: &str, median: f64) -> Summary {
        Summary {
            name: name.to_owned(),
            median,
            min: median,
            max: median,
        }
    }

    #[test]
    fn numbers_are_short() {
        let cases = [
            (1.234, "1.23"),
            (12.34, "12.3"),
            (24.0, "24"),
            (999.6, "1,000"),
            (1_234_567.0, "1,234,567"),
        ];
        for (value, text) in cases {
            assert_eq!(number(value), text);
        }
    }

    #[test]
    fn a_faster_variant_of_ours_hides_no_rival() {
        let systems = vec![
            system("quorate", 10.0),
            system("quorate, shared", 5.0),
            system("x", 8.0),
            system("floor: y", 1.0),
        ];
        let mut row = Row::new("a", "ns", systems);
        assert_eq!(row.best_rival().unwrap().name, "x");
        assert_eq!(row.lead_over(&row.systems[2]), 0.8);
        row.is_rate = true;
        assert_eq!(row.lead_over(&row.systems[2]), 1.25);
    }
}
