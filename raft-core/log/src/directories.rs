//! Creating the directory of a log durably.

use std::io;
use std::path::Path;

use crate::OpenError;
use crate::files::{FileSystem, Kind};

/// The name of the lock file.
pub(crate) const LOCK: &str = "lock";

impl dyn FileSystem {
    /// Creates a directory and its parents if they do not exist, and makes them durable. An error
    /// names the path, and has the kind of its cause.
    pub fn establish(&self, path: &Path) -> io::Result<()> {
        establish(self, path).map_err(|error| match &error {
            OpenError::Io { source, .. } => io::Error::new(source.kind(), error),
            _ => io::Error::other(error),
        })
    }
}

/// Creates the directory and its parents if they do not exist, and makes them durable. Synced files
/// are lost if a directory above them is not durable.
///
/// Each directory is synced before another is created in it. So after a crash, only the entry of
/// the last existing directory may not be durable, and it is synced first.
pub(crate) fn establish(files: &dyn FileSystem, path: &Path) -> Result<(), OpenError> {
    let mut missing = Vec::new();
    let mut at = Some(path);
    while let Some(directory) = at {
        match files.kind(directory) {
            Ok(Some(Kind::Directory)) => break,
            Ok(Some(Kind::File | Kind::Other)) => {
                return Err(OpenError::NotADirectory {
                    path: directory.to_path_buf(),
                });
            }
            Ok(None) => missing.push(directory),
            Err(source) => return Err(failed("look at", directory)(source)),
        }
        at = parent(directory);
    }
    // The last part of `a/..` is no entry of `a`. On Windows, `a` need not even exist.
    if let Some(parent) = at.filter(|at| !at.ends_with("..")).and_then(parent) {
        match files.sync_directory(parent) {
            // If the parent cannot be read or synced, this process did not create the directory. It
            // may be a mount point.
            Err(error) if !is_not_ours(&error) => {
                return Err(failed("sync the directory", parent)(error));
            }
            _ => {}
        }
    }
    for directory in missing.into_iter().rev() {
        create(files, directory).map_err(failed("create the directory", directory))?;
        if let Some(parent) = parent(directory) {
            files
                .sync_directory(parent)
                .map_err(failed("sync the directory", parent))?;
        }
    }
    Ok(())
}

/// Whether the directory does not exist, or contains only a lock file. Other errors are reported
/// when the log is opened.
pub(crate) fn is_bare(files: &dyn FileSystem, path: &Path) -> bool {
    match files.list(path) {
        Ok(names) => names.iter().all(|name| name == LOCK),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}

fn create(files: &dyn FileSystem, path: &Path) -> io::Result<()> {
    match files.create_directory(path) {
        // Another process has created it, or the path ends with "..".
        Err(error)
            if error.kind() == io::ErrorKind::AlreadyExists
                && files.kind(path)? == Some(Kind::Directory) =>
        {
            Ok(())
        }
        result => result,
    }
}

/// The parent directory. `None` for the root and for the current directory, which existed before
/// this process.
fn parent(path: &Path) -> Option<&Path> {
    let here = Path::new(".");
    let parent = path.parent().filter(|_| path != here)?;
    let is_in_current = parent.as_os_str().is_empty();
    Some(if is_in_current { here } else { parent })
}

fn is_not_ours(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};
    matches!(error.kind(), InvalidInput | PermissionDenied | Unsupported)
}

/// Adds the operation and the file to an error of the operating system.
pub(crate) fn failed(
    doing: &'static str,
    path: &Path,
) -> impl FnOnce(io::Error) -> OpenError + use<> {
    let path = path.to_path_buf();
    move |source| OpenError::Io {
        doing,
        path,
        source,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use crate::files::{Fate, Operation, Simulated};

    /// The changes and syncs that establish `path` on a disk that has the directory `/a`.
    fn steps(path: &str, sync_error: Option<io::ErrorKind>) -> Result<Vec<String>, OpenError> {
        let disk = Simulated::new(0);
        disk.set_error_kind(sync_error.unwrap_or(io::ErrorKind::Other));
        let first = disk.start(|_, _| Fate::Succeeds);
        first.create_directory(Path::new("/a")).unwrap();
        let (done, steps) = mpsc::channel();
        let files = disk.start(move |operation, path| {
            if operation != Operation::Look {
                let step = format!("{operation:?} {}", path.display());
                done.send(step).unwrap();
            }
            if sync_error.is_some() && operation == Operation::SyncDirectory {
                Fate::Fails
            } else {
                Fate::Succeeds
            }
        });
        establish(&*files, Path::new(path))?;
        Ok(steps.try_iter().collect())
    }

    #[test]
    fn each_directory_is_durable_before_another_is_created_in_it() {
        assert_eq!(steps("/", None).unwrap(), [""; 0]);
        // The directory exists, but a killed process may have created it.
        assert_eq!(steps("/a/", None).unwrap(), ["SyncDirectory /"]);
        let expected = [
            "SyncDirectory /",
            "Create /a/b",
            "SyncDirectory /a",
            "Create /a/b/c",
            "SyncDirectory /a/b",
        ];
        assert_eq!(steps("/a/b/c", None).unwrap(), expected);
    }

    #[test]
    fn the_parents_of_a_relative_path_end_at_the_current_directory() {
        let parents = |path| std::iter::successors(parent(Path::new(path)), |at| parent(at));
        assert!(parents("a/b").eq(["a", "."].map(Path::new)));
        assert!(parents("a/").eq([Path::new(".")]));
    }

    #[test]
    fn a_parent_without_permission_is_skipped_and_a_failing_disk_is_an_error() {
        let denied = Some(io::ErrorKind::PermissionDenied);
        steps("/a", denied).unwrap();
        let error = steps("/a", Some(io::ErrorKind::Other))
            .unwrap_err()
            .to_string();
        assert!(
            error.starts_with("cannot sync the directory /: "),
            "{error}"
        );
        // A directory that is created here must be made durable.
        steps("/b", denied).unwrap_err();
    }
}
