//! The error of all checks.

/// A law that does not hold.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{law} does not hold: {what}")]
pub(crate) struct Broken {
    /// The name of the law.
    pub(crate) law: &'static str,
    /// The values that break it.
    pub(crate) what: String,
}
