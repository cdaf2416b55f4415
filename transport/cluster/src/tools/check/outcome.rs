//! How the check of one file ends.

use quorate_consistency::CertificateError;
use quorate_consistency::isolation::Unusable;
use serde::{Deserialize, Serialize};

use super::decide::Undecided;
use super::load::LoadError;
use super::report::Report;

/// The result for one file.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(super) enum Checked {
    Holds,
    Violated,
    /// The file could not be read, or its picture could not be written.
    Unreadable,
    Undecided,
}

impl Checked {
    /// The exit code for all files: that of the worst result. A violation is worse than a file
    /// without a verdict.
    pub(super) fn exit_code(all: &[Self]) -> u8 {
        let any = |checked| all.contains(&checked);
        if any(Self::Violated) {
            1
        } else if any(Self::Unreadable) {
            2
        } else if any(Self::Undecided) {
            3
        } else {
            0
        }
    }
}

/// Why a file has no verdict.
#[derive(Debug, thiserror::Error)]
pub(super) enum CheckError {
    #[error("--initial is only for the models register, kv, multi-register and counter")]
    NoInitial,
    #[error("--initial is not a 64-bit integer, which --model counter needs")]
    NoNumber,
    #[error("--eventual is only for the models set and counter")]
    NoEventual,
    #[error("--revision-zero is only for the model kv")]
    NoRevisions,
    #[error("{0}")]
    Load(#[from] LoadError),
    /// The error, and the lines of its transactions.
    #[error("{0}{1}")]
    Unusable(Unusable, String),
    #[error("undecided: {0}")]
    Undecided(#[from] Undecided),
    #[error(
        "undecided: the checker found an order that is wrong. Please report this history as a \
         bug: {0}"
    )]
    Contradiction(#[from] CertificateError),
}

impl CheckError {
    pub(super) const fn checked(&self) -> Checked {
        match self {
            Self::Load(_)
            | Self::Unusable(..)
            | Self::NoInitial
            | Self::NoNumber
            | Self::NoRevisions
            | Self::NoEventual => Checked::Unreadable,
            Self::Undecided(_) | Self::Contradiction(_) => Checked::Undecided,
        }
    }
}

pub(super) struct Decided {
    pub(super) checked: Checked,
    pub(super) report: Report,
    /// False if the picture could not be written.
    pub(super) is_drawn: bool,
}

/// Takes a verdict as soon as it is known, with the report to print if the remaining work exceeds a
/// limit.
pub(super) type Found<'a> = &'a dyn Fn(Checked, Report);
