//! Rules that always hold, one file for each subject.

mod contract;
mod crowd_properties;
mod exhaustive;
mod limits;
mod restarts;
#[cfg(feature = "serde")]
mod serde_forms;
mod table_properties;
