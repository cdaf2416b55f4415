//! Each target takes any bytes, and panics if something is wrong.

mod calls;
mod disk_records;
mod messages;
mod records;

type Target = fn(&[u8]);

pub const TARGETS: &[(&str, Target)] = &[
    ("calls", calls::run),
    ("disk_records", disk_records::run),
    ("messages", messages::run),
    ("records", records::run),
];
