//! The files of a member, seen from another process.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::time::Duration;

use quorate_test_kit::soon;

/// The names and lengths of all files.
#[derive(Clone, Eq, PartialEq)]
pub(crate) struct Files(BTreeMap<String, u64>);

impl Files {
    pub(crate) fn of(place: &Path) -> Self {
        let mut files = Self(BTreeMap::new());
        files.add(place, "");
        files
    }

    fn add(&mut self, directory: &Path, name: &str) {
        // The member creates and removes files meanwhile, so each step can fail.
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let name = format!("{name}/{}", entry.file_name().display());
            match entry.metadata() {
                Ok(data) if data.is_dir() => self.add(&entry.path(), &name),
                Ok(data) => _ = self.0.insert(name, data.len()),
                Err(_) => {}
            }
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    /// The files of copies that are arriving.
    pub(crate) fn arriving(&self) -> BTreeMap<&str, u64> {
        let files = self.0.iter();
        let files = files.filter(|(name, _)| name.starts_with("/snapshots/"));
        files.map(|(name, bytes)| (&name[..], *bytes)).collect()
    }

    /// The directories of states. While a copy is installed, there are two.
    pub(crate) fn states(&self) -> BTreeSet<&str> {
        let names = self.0.keys();
        let names = names.filter_map(|name| name.strip_prefix("/states/"));
        names
            .filter_map(|name| Some(name.split_once('/')?.0))
            .collect()
    }
}

/// Waits until the files are as `is` says.
pub(crate) async fn wait(place: &Path, what: &str, mut is: impl FnMut(&Files) -> bool) {
    soon(what, async {
        while !is(&Files::of(place)) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    })
    .await;
}

/// Waits until the files have changed `times` times.
pub(crate) async fn wait_changes(place: &Path, times: u64) {
    let mut last = None;
    let mut seen = 0;
    wait(place, "changes of the files", |files| {
        if last.as_ref() != Some(files) {
            last = Some(files.clone());
            seen += 1;
        }
        seen > times
    })
    .await;
}
