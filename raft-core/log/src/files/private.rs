//! Closes existing files to the other users of a Unix machine.

use std::fs::{self, DirEntry, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

/// The permissions of the group and of all others.
const SHARED: u32 = 0o077;
/// The endings of a file that will replace the one without that ending.
const UNFINISHED: [&str; 2] = [".tmp", ".new"];

/// See [`FileSystem::make_private`](super::FileSystem::make_private).
pub(super) fn make_private(directory: &Path, is_ours: &dyn Fn(&str) -> bool) {
    let user = rustix::process::geteuid().as_raw();
    let is_ours = |name: &str| {
        let finished = UNFINISHED.iter().find_map(|end| name.strip_suffix(end));
        is_ours(finished.unwrap_or(name))
    };
    for entry in entries(directory) {
        if entry.file_name().to_str().is_some_and(is_ours) {
            let _ = close(&entry, user);
        }
    }
}

/// Closes a file, or a folder with its content.
fn close(entry: &DirEntry, user: u32) -> io::Result<()> {
    // For a symbolic link, this describes the link itself.
    let found = entry.metadata()?;
    // Root could also change the files of another user, who may rely on their group.
    if found.uid() == user && found.mode() & SHARED != 0 && !found.is_symlink() {
        // This keeps the setgid bit, by which new files get the group of their folder. It does not
        // open the file, because closing it would release the locks of a database.
        let private = Permissions::from_mode(found.mode() & !SHARED);
        fs::set_permissions(entry.path(), private)?;
    }
    if found.is_dir() {
        for entry in entries(&entry.path()) {
            let _ = close(&entry, user);
        }
    }
    Ok(())
}

/// A folder that cannot be read has no entries.
fn entries(folder: &Path) -> impl Iterator<Item = DirEntry> + use<> {
    let entries = fs::read_dir(folder).into_iter().flatten();
    entries.map_while(Result::ok)
}
