use std::fs;
use std::path::Path;
use std::process::Command;

/// Replaces the directory `to` with a copy of `from`, as an operator does with `cp -R`.
///
/// # Panics
///
/// If the copy fails.
pub fn copy_directory(from: &Path, to: &Path) {
    if to.exists() {
        fs::remove_dir_all(to).expect("the old directory can be removed");
    }
    let copied = Command::new("cp").arg("-R").args([from, to]).status();
    assert!(copied.expect("`cp` runs").success(), "cannot copy {from:?}");
}
