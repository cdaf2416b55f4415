//! The results of one system.

use serde::{Deserialize, Serialize};

use crate::median;

const CONTROL: &str = "control: ";

/// The name of the second instance of a row's first system.
pub fn control_name(name: &str) -> String {
    format!("{CONTROL}{name}")
}

/// Why a system is in a row.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// A variant of Quorate.
    Ours,
    /// Another system that does the same work.
    Rival,
    /// Does only the part of the work that no system can avoid.
    Floor,
    /// A second instance of the first system. Its true ratio is 1, so it shows the noise.
    Control,
    /// Another build of Quorate.
    Baseline,
}

impl Role {
    /// Guesses the role from a system's name.
    pub fn of(name: &str) -> Self {
        match name {
            "baseline" => Self::Baseline,
            _ if name.starts_with(CONTROL) => Self::Control,
            _ if name.starts_with("quorate") => Self::Ours,
            _ if name.starts_with("floor") => Self::Floor,
            _ => Self::Rival,
        }
    }
}

/// The results of one system. JSON has only finite numbers, so a system with other results belongs
/// in [`Row::failed`](crate::Row::failed).
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
#[allow(missing_docs)]
pub struct Summary {
    pub name: String,
    pub median: f64,
    pub min: f64,
    pub max: f64,
    /// The result of each round, in order. An exact count has none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub samples: Vec<f64>,
    /// Whether the result is a count that never varies.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_exact: bool,
    /// A short text that is shown with the row, such as the system's election timeouts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// Overrides the role that is guessed from the name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<Role>,
}

impl Summary {
    /// Summarises one sample for each round. Samples of two systems at equal positions are a pair.
    pub fn of(name: &str, samples: Vec<f64>) -> Self {
        Self {
            name: name.to_owned(),
            median: median(&samples),
            min: samples.iter().copied().fold(f64::NAN, f64::min),
            max: samples.iter().copied().fold(f64::NAN, f64::max),
            samples,
            is_exact: false,
            note: None,
            role: None,
        }
    }

    /// A count that is the same in every run.
    pub fn exact(name: &str, value: f64) -> Self {
        Self {
            samples: Vec::new(),
            is_exact: true,
            ..Self::of(name, vec![value])
        }
    }

    /// The stated role, or else the role that the name suggests.
    pub fn role(&self) -> Role {
        self.role.unwrap_or_else(|| Role::of(&self.name))
    }

    /// Whether the role is [`Role::Ours`].
    pub fn is_ours(&self) -> bool {
        self.role() == Role::Ours
    }

    /// Whether the role is [`Role::Rival`].
    pub fn is_rival(&self) -> bool {
        self.role() == Role::Rival
    }
}
