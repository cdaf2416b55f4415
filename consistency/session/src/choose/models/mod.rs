//! The consistency models, which one implies which, and their availability in a partition.

mod set;
mod table;
pub mod types;

use alloc::string::String;
use core::fmt;
use core::str::FromStr;

pub use set::Models;
use table::for_each_model;
use thiserror::Error;

/// Whether a model can be provided during a partition: Bailis et al., "Highly Available
/// Transactions: Virtues and Limitations" (VLDB 2013), section 4.
///
/// ```
/// use quorate_session::choose::{Availability, ConsistencyModel};
///
/// assert_eq!(ConsistencyModel::Causal.availability(), Availability::Sticky);
/// assert!(Availability::Sticky.survives_partition());
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub enum Availability {
    /// At least some replicas must refuse requests.
    Unavailable,
    /// Every replica can answer, if each client stays with its replica or its side of the
    /// partition.
    Sticky,
    /// Every running replica can answer every client.
    Total,
}

impl Availability {
    /// Whether a partitioned replica can still provide the model.
    pub const fn survives_partition(self) -> bool {
        !matches!(self, Self::Unavailable)
    }
}

impl fmt::Display for Availability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unavailable => "unavailable",
            Self::Sticky => "sticky available",
            Self::Total => "totally available",
        })
    }
}

/// One row of the table.
struct Row {
    name: &'static str,
    availability: Availability,
    buys: &'static str,
    costs: &'static str,
    forbids: &'static str,
    allows: &'static str,
    source: &'static str,
    above: &'static [ConsistencyModel],
    weaker: Models,
}

macro_rules! menu {
    ($($model:ident {
        name $name:literal available $available:ident buys $buys:literal costs $costs:literal
        forbids $forbids:literal allows $allows:literal source $source:literal
        above [$($above:ident)*] so [$($so:ident)*]
    })*) => {
        concat!(
            "| Model | Provides | Costs | Prevents | Still allows | In a partition |\n\
             |---|---|---|---|---|---|\n",
            $("| `", $name, "` | ", $buys, " | ", $costs, " | ", $forbids, " | ", $allows, " | ",
                stringify!($available), " |\n",)*
        )
    };
}

macro_rules! define {
    ($($model:ident {
        name $name:literal available $available:ident buys $buys:literal costs $costs:literal
        forbids $forbids:literal allows $allows:literal source $source:literal
        above [$($above:ident)*] so [$($so:ident)*]
    })*) => {
        /// A consistency model: a promise about what reads may show.
        ///
        /// The models are only partially ordered: bounded staleness and causal consistency promise
        /// different things, and neither [implies](Self::implies) the other. [`types`] has each
        /// model as a type, for policies that are checked at compile time.
        ///
        #[doc = for_each_model!(menu)]
        ///
        /// If the sources differ, implications are those of Elle, and availability is that of
        /// Bailis et al.
        ///
        /// ```
        /// use quorate_session::choose::ConsistencyModel::{self, *};
        ///
        /// assert!(Linearizable.implies(Causal));
        /// assert!(!Causal.implies(BoundedStaleness) && !BoundedStaleness.implies(Causal));
        /// assert_eq!("snapshot-isolation".parse(), Ok(SnapshotIsolation));
        ///
        /// // Which models can a partitioned replica provide?
        /// let mut available = ConsistencyModel::ALL.iter().filter(|model| model.availability().survives_partition());
        /// assert!(available.any(|&model| model == Causal));
        /// println!("{}: {}; it costs {}", Causal, Causal.buys(), Causal.costs());
        /// ```
        #[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
        #[non_exhaustive]
        pub enum ConsistencyModel {
            $(
                #[doc = concat!($buys, ". (", $source, ".)")]
                $model,
            )*
        }

        impl ConsistencyModel {
            /// All models. Each comes after those that imply it.
            pub const ALL: &'static [Self] = &[$(Self::$model),*];

            const fn row(self) -> &'static Row {
                match self {
                    $(Self::$model => const { &Row {
                        name: $name,
                        availability: Availability::$available,
                        buys: $buys,
                        costs: $costs,
                        forbids: $forbids,
                        allows: $allows,
                        source: $source,
                        above: &[$(Self::$above),*],
                        weaker: Models::NONE$(.with_only(Self::$above))*$(.with_only(Self::$so))*,
                    } },)*
                }
            }
        }
    };
}

for_each_model!(define);

impl ConsistencyModel {
    /// The name in lower case with hyphens, which [`FromStr`] parses.
    pub const fn name(self) -> &'static str {
        self.row().name
    }

    /// Whether the model can be provided during a partition.
    pub const fn availability(self) -> Availability {
        self.row().availability
    }

    /// What readers can rely on, in one sentence.
    pub const fn buys(self) -> &'static str {
        self.row().buys
    }

    /// What it takes to provide the model.
    pub const fn costs(self) -> &'static str {
        self.row().costs
    }

    /// The anomalies that the model prevents.
    pub const fn forbids(self) -> &'static str {
        self.row().forbids
    }

    /// The anomalies that can still occur.
    pub const fn allows(self) -> &'static str {
        self.row().allows
    }

    /// The papers that define the model.
    pub const fn source(self) -> &'static str {
        self.row().source
    }

    /// The implied models that no other implied model implies.
    pub const fn directly_implies(self) -> &'static [Self] {
        self.row().above
    }

    /// Whether everything that provides this model also provides `other`. Each model implies
    /// itself.
    pub const fn implies(self, other: Self) -> bool {
        self as u8 == other as u8 || self.row().weaker.contains(other)
    }
}

impl fmt::Display for ConsistencyModel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// A text that is not the name of a consistency model.
///
/// ```
/// use quorate_session::choose::ConsistencyModel;
///
/// let error = "strong".parse::<ConsistencyModel>().unwrap_err();
/// assert!(error.to_string().starts_with("\"strong\" is not a consistency model. Use one of strict-serializable, "));
/// ```
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[error("{found:?} is not a consistency model. Use one of {AllNames}")]
pub struct ModelParseError {
    /// The text, cut to its first characters.
    pub found: String,
}

/// Displays the names of all models, separated by commas.
struct AllNames;

impl fmt::Display for AllNames {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, model) in ConsistencyModel::ALL.iter().enumerate() {
            write!(f, "{}{model}", if at == 0 { "" } else { ", " })?;
        }
        Ok(())
    }
}

impl FromStr for ConsistencyModel {
    type Err = ModelParseError;

    fn from_str(text: &str) -> Result<Self, ModelParseError> {
        let named = Self::ALL.iter().find(|model| model.name() == text);
        named.copied().ok_or_else(|| ModelParseError {
            found: crate::level::excerpt(text),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::ConsistencyModel::*;
    use super::*;
    use alloc::string::ToString;
    use std::collections::BTreeSet;

    /// All models that follow along `directly_implies`.
    fn reached(from: ConsistencyModel) -> BTreeSet<ConsistencyModel> {
        let mut reached = BTreeSet::new();
        let mut next = alloc::vec![from];
        while let Some(model) = next.pop() {
            for &below in model.directly_implies() {
                if reached.insert(below) {
                    next.push(below);
                }
            }
        }
        reached
    }

    #[test]
    fn implies_is_the_transitive_closure() {
        for &model in ConsistencyModel::ALL {
            let reached = reached(model);
            assert!(!reached.contains(&model), "{model} is below itself");
            for &other in ConsistencyModel::ALL {
                let expected = model == other || reached.contains(&other);
                assert_eq!(model.implies(other), expected, "{model} to {other}");
            }
        }
    }

    #[test]
    fn directly_implies_has_no_redundant_model() {
        for &model in ConsistencyModel::ALL {
            for below in model.directly_implies() {
                let others = model
                    .directly_implies()
                    .iter()
                    .filter(|other| *other != below);
                for other in others {
                    assert!(!other.implies(*below), "{model} to {below} by {other}");
                }
            }
        }
    }

    #[test]
    fn a_weaker_model_is_never_less_available() {
        for &model in ConsistencyModel::ALL {
            for &below in model.directly_implies() {
                assert!(model.availability() <= below.availability(), "{below}");
            }
        }
    }

    /// Models that imply one of the first three are unavailable. Models that imply read-your-writes
    /// are at most sticky.
    #[test]
    fn availability_agrees_with_the_literature() {
        for &model in ConsistencyModel::ALL {
            for border in [CursorStability, SnapshotIsolation, Sequential] {
                if model.implies(border) {
                    assert_eq!(model.availability(), Availability::Unavailable, "{model}");
                }
            }
            if model.implies(ReadYourWrites) {
                assert_ne!(model.availability(), Availability::Total, "{model}");
            }
        }
        for total in [
            ReadCommitted,
            MonotonicAtomicView,
            ReadAtomic,
            MonotonicReads,
            Eventual,
        ] {
            assert_eq!(total.availability(), Availability::Total);
        }
        for sticky in [ReadYourWrites, Pram, Causal, RealTimeCausal] {
            assert_eq!(sticky.availability(), Availability::Sticky);
        }
    }

    #[test]
    fn some_models_do_not_compare() {
        for (one, other) in [
            (Serializable, Linearizable),
            (SnapshotIsolation, RepeatableRead),
            (Causal, BoundedStaleness),
            (ReadYourWrites, MonotonicReads),
            (ParallelSnapshotIsolation, Prefix),
        ] {
            assert!(!one.implies(other) && !other.implies(one), "{one}, {other}");
        }
        for &model in ConsistencyModel::ALL {
            assert!(model.implies(Eventual) && StrictSerializable.implies(model));
        }
    }

    #[cfg(feature = "serde")]
    #[test]
    fn serde_uses_names() {
        let text = serde_json::to_string(&ReadYourWrites).unwrap();
        assert_eq!(text, "\"read-your-writes\"");
        assert_eq!(
            serde_json::from_str::<ConsistencyModel>(&text).unwrap(),
            ReadYourWrites
        );
    }

    #[test]
    fn names_parse() {
        for &model in ConsistencyModel::ALL {
            assert_eq!(model.to_string().parse(), Ok(model));
        }
        assert!("Linearizable".parse::<ConsistencyModel>().is_err());
    }
}
