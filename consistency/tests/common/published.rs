//! Finds the histories that others have published.
// The environment names their folder.
#![allow(clippy::disallowed_methods)]

use std::path::PathBuf;

/// Returns the folder that `QUORATE_HISTORIES` names, and the text of its `MANIFEST.md`.
///
/// The manifest has a table of file, format, model and verdict. The tests that need it are ignored
/// by default. Run them with
/// `QUORATE_HISTORIES=FOLDER cargo test -p quorate-consistency --test consistency -- --ignored
/// published_`.
pub(crate) fn folder_and_manifest() -> (PathBuf, String) {
    let Some(folder) = std::env::var_os("QUORATE_HISTORIES").map(PathBuf::from) else {
        panic!("set QUORATE_HISTORIES to a folder with recorded histories and a MANIFEST.md");
    };
    let path = folder.join("MANIFEST.md");
    let manifest = std::fs::read_to_string(&path).unwrap_or_else(|error| {
        panic!(
            "cannot read {}: {error}; check QUORATE_HISTORIES",
            path.display()
        )
    });
    (folder, manifest)
}
