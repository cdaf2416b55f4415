//! Rules that always hold, one file for each subject.

mod contract;
mod crowd_laws;
mod exhaustive;
mod table_laws;
