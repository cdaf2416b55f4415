//! The names in a copy of a state, for transfers, backups and restores.
//!
//! A name is relative to the copy, with `/` between its parts on every system. The name of a folder
//! ends with `/`. A copy without folders is *flat*, and only the others have limits.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use quorate_raft_log::files::{FileSystem, Kind};

use super::about;
use super::stored::is_plain;

/// The most parts of a name.
const MAX_DEPTH: usize = 8;
/// The most files and folders together.
const MAX_NAMES: usize = 65_536;

/// A copy has something that cannot travel to another machine.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct BadCopy(pub(super) String);

impl From<BadCopy> for io::Error {
    fn from(bad: BadCopy) -> Self {
        Self::other(bad)
    }
}

/// Whether this is the name of a folder.
pub fn is_folder(name: &str) -> bool {
    name.ends_with('/')
}

/// Whether this name of one part is that of a file directly in a folder, on this system.
pub fn stays_inside(name: &str) -> bool {
    Path::new(name).file_name() == Some(name.as_ref()) && !(cfg!(windows) && misleads_windows(name))
}

/// Windows takes a colon for a drive or a stream, and drops dots and spaces at the end of a name.
/// Some names are devices in every folder.
fn misleads_windows(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or(name);
    let stem = stem.trim_end().to_ascii_uppercase();
    let port = stem.strip_suffix(|last: char| last.is_numeric());
    name.contains(':')
        || name.ends_with(['.', ' '])
        || matches!(&*stem, "CON" | "CONIN$" | "CONOUT$" | "PRN" | "AUX" | "NUL")
        || matches!(port, Some("COM" | "LPT"))
}

/// Lists the files and folders of the copy in `root`. Each folder precedes its content.
pub fn walk(files: &dyn FileSystem, root: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    let mut folders = vec![String::new()];
    let mut link = None;
    let mut is_flat = true;
    while let Some(folder) = folders.pop() {
        let parent = root.join(&folder);
        for part in files.list(&parent).map_err(about(&parent))? {
            let path = parent.join(&part);
            let refuse = |what: &str| BadCopy(format!("{} {what}", path.display()));
            let part = (part.to_str()).ok_or_else(|| refuse("has a name that is not UTF-8"))?;
            let is_link = files.is_symlink(&path).map_err(about(&path))?;
            match files.kind(&path).map_err(about(&path))? {
                Some(Kind::File) => names.push(format!("{folder}{part}")),
                _ if is_link => Err(refuse(IS_LINK))?,
                Some(Kind::Directory) => {
                    let name = format!("{folder}{part}/");
                    // Checked here, so that the walk does not descend without end.
                    check_name(&name).map_err(|what| refuse(&what))?;
                    is_flat = false;
                    names.push(name.clone());
                    folders.push(name);
                }
                Some(Kind::Other) | None => Err(refuse("is neither a file nor a folder"))?,
            }
            if is_link {
                link.get_or_insert_with(|| refuse(IS_LINK));
            }
        }
        if !is_flat && names.len() > MAX_NAMES {
            break;
        }
    }
    // In a flat copy, a link to a file stands for that file.
    if is_flat {
        return Ok(names);
    }
    link.map_or(Ok(()), Err)?;
    let checked = check(names.iter().map(String::as_str));
    checked.map_err(|what| BadCopy(format!("in {}, {what}", root.display())))?;
    Ok(names)
}

pub(super) const IS_NOT_PLAIN: &str =
    "has a name with a backslash, with over 255 bytes, or with a special meaning";
const IS_LINK: &str = "is a symbolic link. Copy the file, or make a hard link";

/// Fails unless these are the names of a copy with folders, of which none leads out of the copy.
pub fn check<'a>(names: impl Iterator<Item = &'a str>) -> Result<(), String> {
    let mut all = BTreeSet::new();
    for name in names {
        check_name(name).map_err(|what| format!("{name:?} {what}"))?;
        if !all.insert(name) {
            return Err(format!("{name:?} is listed twice"));
        }
        if all.len() > MAX_NAMES {
            return Err(format!(
                "there are more than {MAX_NAMES} files and folders. Let the engine write larger \
                 files"
            ));
        }
    }
    match all
        .iter()
        .find(|it| parent(it).is_some_and(|it| !all.contains(it)))
    {
        Some(orphan) => Err(format!("the folder of {orphan:?} is not listed")),
        None => Ok(()),
    }
}

fn check_name(name: &str) -> Result<(), String> {
    let parts = name.strip_suffix('/').unwrap_or(name).split('/');
    if parts.clone().count() > MAX_DEPTH {
        return Err(format!("is more than {MAX_DEPTH} levels deep"));
    }
    if parts.clone().all(is_plain) {
        return Ok(());
    }
    Err(IS_NOT_PLAIN.to_owned())
}

/// The folder that has this file or folder, unless that is the copy itself.
fn parent(name: &str) -> Option<&str> {
    let end = name.strip_suffix('/').unwrap_or(name).rfind('/')?;
    Some(&name[..=end])
}

/// The folders among `names`, each before those inside it.
fn folders<'a>(names: impl Iterator<Item = &'a str>) -> BTreeSet<&'a str> {
    names.filter(|name| is_folder(name)).collect()
}

/// Creates the folders among the checked `names` in `root`, unless they exist.
pub fn create_folders<'a>(
    files: &dyn FileSystem,
    root: &Path,
    names: impl Iterator<Item = &'a str>,
) -> io::Result<()> {
    for name in folders(names) {
        let path = root.join(name);
        if files.kind(&path)? != Some(Kind::Directory) {
            files.create_directory(&path).map_err(about(&path))?;
        }
    }
    Ok(())
}

/// Makes the names inside the folders among `names` durable. The caller syncs `root` afterwards.
pub(super) fn sync_folders<'a>(
    files: &dyn FileSystem,
    root: &Path,
    names: impl Iterator<Item = &'a str>,
) -> io::Result<()> {
    folders(names).into_iter().rev().try_for_each(|name| {
        let path = root.join(name);
        files.sync_directory(&path).map_err(about(&path))
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use quorate_raft_log::files::System;
    use tempfile::TempDir;

    use super::*;

    fn copy_with(names: &[&str]) -> TempDir {
        let copy = tempfile::tempdir().unwrap();
        for name in names {
            let path = copy.path().join(name);
            if is_folder(name) {
                fs::create_dir_all(path).unwrap();
            } else {
                fs::write(path, name).unwrap();
            }
        }
        copy
    }

    fn refusal(copy: &TempDir) -> String {
        walk(&System, copy.path()).unwrap_err().to_string()
    }

    #[test]
    fn the_walk_lists_empty_folders_and_hard_links() {
        let copy = copy_with(&["a", "empty/", "t/0/", "t/0/1"]);
        fs::hard_link(copy.path().join("a"), copy.path().join("t/b")).unwrap();
        let names = walk(&System, copy.path()).unwrap();
        assert_eq!(names, ["a", "empty/", "t/", "t/0/", "t/b", "t/0/1"]);
    }

    #[test]
    fn a_ninth_level_is_refused() {
        let seven = "d/".repeat(7);
        walk(&System, copy_with(&[&seven, &format!("{seven}f")]).path()).unwrap();
        let eight = "d/".repeat(8);
        for last in ["f", "d/"] {
            let why = refusal(&copy_with(&[&eight, &format!("{eight}{last}")]));
            assert!(why.contains("more than 8 levels deep"), "{why}");
        }
    }

    #[cfg(unix)]
    #[test]
    fn only_a_flat_copy_may_have_a_symbolic_link_and_only_to_a_file() {
        use std::os::unix::fs::symlink;

        let outside = copy_with(&["file"]);
        for (folders, link, target, is_accepted) in [
            (&[][..], "link", "file", true),
            (&[], "link", ".", false),
            (&[], "link", "missing", false),
            (&["t/"], "link", "file", false),
            (&["t/"], "t/link", "file", false),
            (&["t/"], "t/link", ".", false),
        ] {
            let copy = copy_with(folders);
            symlink(outside.path().join(target), copy.path().join(link)).unwrap();
            if is_accepted {
                assert_eq!(walk(&System, copy.path()).unwrap(), [link]);
            } else {
                let why = refusal(&copy);
                assert!(why.contains("link is a symbolic link"), "{why}");
            }
        }
    }

    #[test]
    fn names_that_lead_outside_or_collide_are_refused() {
        for bad in [
            "..", "../", "a/..", "a/../", "a/./", "/etc", "/", "", "a//", "a//b", "a/b\\c",
            "a/b\0", "a/", "b/c",
        ] {
            assert!(check(["a/", bad].into_iter()).is_err(), "{bad:?}");
        }
        check(["a/..b", "a/", "a/c/", "d"].into_iter()).unwrap();
    }

    #[test]
    fn names_that_mean_something_else_on_windows_are_known() {
        for name in [
            "C:x", "a:b", ".. ", "a.", "nul", "Nul.txt", "COM1", "lpt9.x",
        ] {
            assert!(misleads_windows(name), "{name}");
            assert_eq!(stays_inside(name), !cfg!(windows), "{name}");
        }
        for name in ["000012.sst", "..a", "CURRENT", "common", "null", "COM10"] {
            assert!(stays_inside(name) && !misleads_windows(name), "{name}");
        }
    }

    #[test]
    fn the_number_of_names_has_a_limit() {
        let files = Vec::from_iter((0..MAX_NAMES).map(|number| number.to_string()));
        let names = || ["a/"].into_iter().chain(files.iter().map(String::as_str));
        check(names().take(MAX_NAMES)).unwrap();
        let why = check(names()).unwrap_err();
        assert!(why.contains("more than 65536 files and folders"), "{why}");
    }
}
