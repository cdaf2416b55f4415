//! Exclusive and shared leases.

/// Whether a lease has one holder or several.
///
/// ```
/// use quorate_leases::Mode;
///
/// assert!(Mode::Shared.goes_with(Mode::Shared));
/// assert!(!Mode::Shared.goes_with(Mode::Exclusive));
/// assert_eq!(Mode::default(), Mode::Exclusive);
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Mode {
    /// One holder, which may write.
    #[default]
    Exclusive,
    /// Any number of holders, which only read. There is no exclusive holder at the same time.
    Shared,
}

impl Mode {
    /// Whether holders of these modes may hold the same lease at the same time.
    pub const fn goes_with(self, other: Self) -> bool {
        matches!((self, other), (Self::Shared, Self::Shared))
    }
}
