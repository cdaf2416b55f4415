//! Rules that always hold, one file for each subject.

mod contract;
mod crowd_properties;
mod exhaustive;
mod table_properties;
