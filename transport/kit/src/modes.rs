//! Whether the other users of a Unix machine can use files.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

/// Lets everybody read a directory and its content. Also gives this process the usual umask 022,
/// so that no new file is private by chance.
///
/// # Panics
///
/// If the modes cannot be changed.
pub fn share(directory: &Path) {
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
    let mut chmod = Command::new("chmod");
    let changed = chmod.args(["-R", "go=rX"]).arg(directory).status();
    assert!(changed.expect("`chmod` runs").success(), "{directory:?}");
}

/// What the group or others may use below a directory, as sorted relative paths. Symbolic links
/// and files that disappear meanwhile do not count.
pub fn shared_in(directory: &Path) -> Vec<String> {
    let mut shared = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let Ok(found) = entry.metadata() else {
            continue;
        };
        let name = entry.file_name().to_string_lossy().into_owned();
        if found.is_dir() {
            let below = shared_in(&entry.path());
            shared.extend(below.iter().map(|it| format!("{name}/{it}")));
        }
        if found.mode() & 0o077 != 0 && !found.is_symlink() {
            shared.push(name);
        }
    }
    shared.sort();
    shared
}
