//! Runs the fuzz targets on random bytes. `.ci/fuzz/run` searches for better ones.
// The targets are shared with a program that is not part of the workspace.
#![allow(clippy::allow_attributes_without_reason, missing_docs, unreachable_pub)]

#[path = "../fuzz/src/lib.rs"]
pub(crate) mod shared;

#[path = "../fuzz/targets/mod.rs"]
mod targets;

#[path = "../../clocks/fuzz/random.rs"]
mod random;

#[test]
fn no_target_fails_on_random_bytes() {
    random::run(targets::TARGETS);
}
