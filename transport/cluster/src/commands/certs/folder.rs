//! Reads and writes the files of the folder.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, fchown};
use std::path::Path;

use quorate_raft_log::files::sync_directory;
use tempfile::NamedTempFile;

use super::names::Holder;

/// A file that the command is going to write.
pub(super) struct File {
    pub(super) name: String,
    pub(super) text: String,
    /// Only a certificate of a node or a client ever replaces a file.
    pub(super) replaces: bool,
    /// For the list of written files.
    pub(super) about: String,
}

impl File {
    pub(super) fn new(name: impl Into<String>, text: String, about: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            text,
            replaces: false,
            about: about.into(),
        }
    }
}

/// The folder need not exist.
#[derive(Clone, Copy)]
pub(super) struct Folder<'a>(pub(super) &'a Path);

impl Folder<'_> {
    pub(super) fn path(self, name: &str) -> String {
        self.0.join(name).display().to_string()
    }

    /// A link that leads nowhere counts, because its disk may just be unmounted.
    pub(super) fn has(self, name: &str) -> bool {
        self.0.join(name).symlink_metadata().is_ok()
    }

    /// `None` if there is no such file.
    pub(super) fn read(self, name: &str) -> Result<Option<String>, String> {
        match fs::read_to_string(self.0.join(name)) {
            Ok(text) => Ok(Some(text.replace('\u{feff}', ""))),
            Err(error) if error.kind() == ErrorKind::NotFound && !self.has(name) => Ok(None),
            Err(error) => Err(format!("cannot read {}: {error}", self.path(name))),
        }
    }

    /// Those who have a certificate here.
    pub(super) fn holders(self) -> Result<BTreeSet<Holder>, String> {
        let entries = fs::read_dir(self.0).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        match entries {
            Ok(entries) => Ok(entries
                .iter()
                .filter_map(|it| Holder::of_file(it.file_name().to_str()?))
                .collect()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(BTreeSet::new()),
            Err(error) => Err(format!("cannot list {}: {error}", self.0.display())),
        }
    }

    /// The file appears whole and durably. A new one has mode 0600 from its first moment.
    pub(super) fn write(self, file: &File) -> io::Result<()> {
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(0o700).create(self.0)?;
        let mut path = self.0.canonicalize()?.join(&file.name);
        if file.replaces {
            // A link keeps leading to the certificate.
            path = path.canonicalize()?;
        }
        let parent = path.parent().unwrap_or(self.0);
        let mut unfinished = NamedTempFile::new_in(parent)?;
        unfinished.write_all(file.text.as_bytes())?;
        if file.replaces {
            // A node may read the file as another user. Only root may give a file away.
            let old = path.metadata()?;
            let _ = fchown(&unfinished, Some(old.uid()), None);
            let _ = fchown(&unfinished, None, Some(old.gid()));
            unfinished.as_file().set_permissions(old.permissions())?;
        }
        unfinished.as_file().sync_all()?;
        if file.replaces {
            unfinished.persist(&path)?;
        } else {
            unfinished.persist_noclobber(&path)?;
        }
        sync_directory(parent)
    }
}
