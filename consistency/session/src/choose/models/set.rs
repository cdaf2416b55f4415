//! Sets of consistency models.

use core::fmt;

use super::ConsistencyModel;

/// A set of consistency models that something provides. With each model, the set has all models
/// that it implies.
///
/// One replica can provide several models that do not imply each other: it may have everything that
/// the session saw, and be two seconds old.
///
/// ```
/// use quorate_session::choose::{ConsistencyModel::*, Models};
///
/// let provides = Models::of(&[Pram, BoundedStaleness]);
/// assert!(provides.contains(MonotonicReads) && provides.contains(Eventual));
/// assert!(!provides.contains(Causal));
/// // What both replicas provide.
/// assert_eq!(provides.both(Models::of(&[Linearizable])), provides);
/// assert_eq!(provides.to_string(), "bounded-staleness, pram");
/// ```
#[derive(Clone, Copy, Default, Eq, Hash, PartialEq)]
pub struct Models(u32);

impl Models {
    /// No model. Reads may even return values that nobody wrote.
    pub const NONE: Self = Self(0);

    /// These models and all that they imply.
    pub const fn of(models: &[ConsistencyModel]) -> Self {
        let mut set = Self::NONE;
        let mut left = models;
        while let [first, rest @ ..] = left {
            set = set.with(*first);
            left = rest;
        }
        set
    }

    /// Adds a model and all that it implies.
    #[must_use]
    pub const fn with(self, model: ConsistencyModel) -> Self {
        Self(self.with_only(model).0 | model.row().weaker.0)
    }

    /// Adds a model without those that it implies. Only for building the table.
    pub(super) const fn with_only(self, model: ConsistencyModel) -> Self {
        Self(self.0 | 1 << model as u8)
    }

    /// Whether the set has this model.
    pub const fn contains(self, model: ConsistencyModel) -> bool {
        self.0 & 1 << model as u8 != 0
    }

    /// Whether the set is empty.
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The models in both sets.
    #[must_use]
    pub const fn both(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// The models in either set.
    #[must_use]
    pub const fn either(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// All models in the set. Each comes after those that imply it.
    pub fn iter(self) -> impl Iterator<Item = ConsistencyModel> {
        let all = ConsistencyModel::ALL.iter().copied();
        all.filter(move |&model| self.contains(model))
    }

    /// The models that no other model in the set implies.
    pub fn strongest(self) -> impl Iterator<Item = ConsistencyModel> {
        self.iter().filter(move |&model| {
            let mut others = self.iter().filter(move |&other| other != model);
            !others.any(|other| other.implies(model))
        })
    }
}

/// The strongest models, separated by commas.
impl fmt::Display for Models {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_empty() {
            return f.write_str("none");
        }
        for (at, model) in self.strongest().enumerate() {
            write!(f, "{}{model}", if at == 0 { "" } else { ", " })?;
        }
        Ok(())
    }
}

impl fmt::Debug for Models {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.strongest()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    #[test]
    fn a_set_has_all_implied_models() {
        assert!(ConsistencyModel::ALL.len() <= u32::BITS as usize);
        for &model in ConsistencyModel::ALL {
            let set = Models::of(&[model]);
            for &other in ConsistencyModel::ALL {
                assert_eq!(set.contains(other), model.implies(other));
            }
            assert_eq!(set.strongest().collect::<Vec<_>>(), [model]);
        }
    }

    #[test]
    fn the_empty_set_displays_as_none() {
        assert!(Models::NONE.is_empty());
        assert_eq!(alloc::format!("{}", Models::NONE), "none");
        assert_eq!(Models::of(&[]), Models::NONE);
    }
}
