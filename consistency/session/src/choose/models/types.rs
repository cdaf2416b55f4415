//! Each consistency model as a type, so that policies are checked at compile time.

use super::{ConsistencyModel, table::for_each_model};

mod sealed {
    pub trait Sealed {}
}

/// A consistency model as a type.
///
/// ```
/// use quorate_session::choose::{Consistency, ConsistencyModel, types::Causal};
///
/// assert_eq!(Causal::MODEL, ConsistencyModel::Causal);
/// ```
pub trait Consistency: sealed::Sealed + Copy + 'static {
    /// The same model as data.
    const MODEL: ConsistencyModel;
}

/// A model that implies `W` and is not `W` itself.
///
/// ```compile_fail
/// use quorate_session::choose::{StrongerThan, types::*};
///
/// fn needs<M: StrongerThan<W>, W>() {}
/// needs::<Causal, Linearizable>();
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not stronger than `{W}`",
    label = "not stronger than `{W}`",
    note = "`ConsistencyModel::implies` tells which model implies which"
)]
pub trait StrongerThan<W>: Consistency {}

/// A model that a replica can provide without reaching the others.
///
/// ```compile_fail
/// use quorate_session::choose::{AvailableInPartition, types::*};
///
/// fn needs<M: AvailableInPartition>() {}
/// needs::<Sequential>();
/// ```
#[diagnostic::on_unimplemented(
    message = "a partitioned replica cannot provide `{Self}`",
    label = "not available in a partition",
    note = "`ConsistencyModel::availability` tells which models are"
)]
pub trait AvailableInPartition: Consistency {}

/// Every model except [`BoundedStaleness`], which needs a bound.
pub trait WithoutBound: Consistency {}

macro_rules! available {
    ($model:ident Unavailable) => {};
    ($model:ident Sticky) => {
        impl AvailableInPartition for $model {}
    };
    ($model:ident Total) => {
        impl AvailableInPartition for $model {}
    };
}

macro_rules! without_bound {
    (BoundedStaleness) => {};
    ($model:ident) => {
        impl WithoutBound for $model {}
    };
}

macro_rules! define {
    ($($model:ident {
        name $name:literal available $available:ident buys $buys:literal costs $costs:literal
        forbids $forbids:literal allows $allows:literal source $source:literal
        above [$($above:ident)*] so [$($so:ident)*]
    })*) => {
        $(
            #[doc = concat!($buys, ". (", $source, ".)")]
            ///
            #[doc = concat!("It costs ", $costs, ". It forbids ", $forbids, ", and allows ", $allows, ".")]
            #[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
            pub struct $model;

            impl sealed::Sealed for $model {}
            impl Consistency for $model {
                const MODEL: ConsistencyModel = ConsistencyModel::$model;
            }
            $(impl StrongerThan<$above> for $model {})*
            $(impl StrongerThan<$so> for $model {})*
            available! { $model $available }
            without_bound! { $model }
        )*
    };
}

for_each_model!(define);
