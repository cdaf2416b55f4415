//! All fuzz targets in one program, which builds faster than one for each. The variable
//! `FUZZ_TARGET` names the one to run.
#![no_main]

#[path = "mod.rs"]
mod targets;

use std::sync::LazyLock;

static TARGET: LazyLock<fn(&[u8])> = LazyLock::new(|| {
    let name = std::env::var("FUZZ_TARGET").unwrap_or_default();
    let target = targets::TARGETS.iter().find(|(known, _)| *known == name);
    let (_, run) = target.expect("FUZZ_TARGET is the name of a file in `targets`");
    *run
});

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| TARGET(bytes));
