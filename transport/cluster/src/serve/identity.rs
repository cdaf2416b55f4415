//! The `identity` file in the data directory: the name of the cluster, and how often the node was
//! started.
//!
//! The log knows to which node it belongs. The second line has a checksum of the lines after it.
//! Files of 0.1.0 lack that line.

use std::io;
use std::path::{Path, PathBuf};

use quorate_clocks::Incarnation;
use quorate_raft_log::files::{FileSystem, Mode, System};

pub(super) const FILE: &str = "identity";
/// The content of [`FILE`] while `quorate restore` writes the directory.
pub(super) const UNFINISHED_RESTORE: &str = "quorate restore has not finished\n";
/// The content of [`FILE`] while `quorate init` writes or discards a log. No node bootstraps from
/// that log.
const UNFINISHED_INIT: &str = "quorate init has not finished\n";
/// Renamed to [`FILE`] when it is complete.
const NEW_FILE: &str = "identity.new";
const FIRST_LINE: &str = "quorate identity 1";
/// What the first line of every version starts with.
const ANY_FIRST_LINE: &str = "quorate identity ";
/// The start of the second line. It begins with `id=`, because 0.1.0 skips only such a line.
const CHECKSUM: &str = "id=crc32:";
/// The log had a first record when this file was written.
const LAST_LINE: &str = "log=begun";
/// No more of the file is read. A valid one is far shorter.
const MAX_BYTES: u64 = 64 << 10;
pub(crate) const LOG_DIRECTORY: &str = "log";
/// An old copy of the log or of this file must not be put back: the node would forget writes that
/// it has acknowledged.
pub(super) const REPLACE: &str = "replace this node: start a new one with an unused --id, an \
                                  empty --data directory and --join ADDR, then run quorate \
                                  members replace OLD NEW. Keep the old directory until that has \
                                  succeeded";

/// The content of the file. Where this file exists, a log must exist, too. Without its log, the
/// node would forget its vote and the writes that it has acknowledged.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Identity {
    pub(super) cluster: String,
    pub(super) incarnation: Incarnation,
}

/// Why a node cannot use its data directory.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum IdentityError {
    #[error("cannot {verb} {}: {source}", path.display())]
    Io {
        /// `read` or `write`.
        verb: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    #[error("{} is damaged: {what}. To continue, {REPLACE}", path.display())]
    Damaged { path: PathBuf, what: String },
    /// There is a log, but no identity file.
    #[error(
        "{} has a log, but no {FILE} file. If it was moved, put it back. Otherwise, {REPLACE}",
        dir.display()
    )]
    Missing {
        /// The data directory.
        dir: PathBuf,
    },
    /// The log was deleted or emptied.
    #[error(
        "the log in {} is missing or empty, but this node has used it before. Nothing was \
         changed. Check that the right volume is mounted. If the log is lost, {REPLACE}",
        dir.display()
    )]
    LogLost {
        /// The directory of the log.
        dir: PathBuf,
    },
    #[error(
        "{} belongs to the cluster {found:?}, not to {wanted:?}. Nothing was changed. Use \
         --cluster {found}, or another directory with --data",
        dir.display()
    )]
    Foreign {
        dir: PathBuf,
        found: String,
        /// The cluster in the options.
        wanted: String,
    },
    // The checksum does not cover the first line.
    #[error(
        "{} has the line {line:?}. Either a newer version of quorate has written it, or the file \
         is damaged. Nothing was changed. If this node has run with a newer version, start it \
         with that one. Otherwise, {REPLACE}",
        path.display()
    )]
    Newer { path: PathBuf, line: String },
    #[error(
        "a restore into {} has not finished. Nothing was changed. Wait for it, or run quorate \
         restore again",
        dir.display()
    )]
    UnfinishedRestore { dir: PathBuf },
}

/// The name of the cluster to which a data directory belongs. `None` also if the file is
/// unreadable, which the start reports.
pub(crate) fn cluster_in(dir: &Path) -> Option<String> {
    Some(Identity::read(&System, dir).ok()??.cluster)
}

/// The service's own names in the data directory. The node looks after the directory of its log.
fn is_beside_log(name: &str) -> bool {
    let is_damaged_identity = |rest: &str| rest.starts_with(".damaged-");
    [FILE, "raft.flight", "watch-history"].contains(&name)
        || name.strip_prefix(FILE).is_some_and(is_damaged_identity)
}

impl Identity {
    /// Reads the file. Returns `None` if the node was never started on `dir`.
    pub(super) fn find(
        files: &dyn FileSystem,
        dir: &Path,
        cluster: &str,
    ) -> Result<Option<Self>, IdentityError> {
        let found = Self::read(files, dir)?;
        match found {
            Some(found) if found.cluster != cluster => Err(IdentityError::Foreign {
                dir: dir.to_owned(),
                found: found.cluster,
                wanted: cluster.to_owned(),
            }),
            found => Ok(found),
        }
    }

    /// Writes the file for a new start of the node. Keeps a damaged one under another name.
    /// Closes the files beside it to other users.
    ///
    /// Call this when the log has its first record, and before the node votes or acknowledges
    /// anything. From then on, an empty log means that data was lost.
    pub(super) fn begin(
        files: &dyn FileSystem,
        dir: &Path,
        cluster: &str,
        last: Option<&Self>,
    ) -> Result<Self, IdentityError> {
        let starts = last.map_or(0, |last| last.incarnation.0);
        let identity = Self {
            cluster: cluster.to_owned(),
            incarnation: Incarnation(starts.saturating_add(1)),
        };
        if last.is_none() && matches!(Self::read(files, dir), Err(IdentityError::Damaged { .. })) {
            let path = dir.join(format!("{FILE}.damaged-{:08x}", files.random() as u32));
            let kept = files.rename(&dir.join(FILE), &path);
            let verb = "write";
            kept.map_err(|source| IdentityError::Io { verb, path, source })?;
        }
        identity.write(files, dir)?;
        files.make_private(dir, &is_beside_log);
        Ok(identity)
    }

    /// Replaces the file by a mark, which counts as no file.
    pub(super) fn suspend(files: &dyn FileSystem, dir: &Path) -> io::Result<()> {
        files.replace(dir, NEW_FILE, FILE, UNFINISHED_INIT.as_bytes())
    }

    /// For the first start of a node that executes `quorate init`. The mark stays until the cluster
    /// has its id, so that a restart does not complete the bootstrap by itself.
    pub(super) fn defer(
        files: &dyn FileSystem,
        dir: &Path,
        cluster: &str,
    ) -> Result<Self, IdentityError> {
        Self::suspend(files, dir).map_err(|source| IdentityError::Io {
            verb: "write",
            path: dir.join(NEW_FILE),
            source,
        })?;
        Ok(Self {
            cluster: cluster.to_owned(),
            incarnation: Incarnation(1),
        })
    }

    /// Removes the file or the mark, after the log was emptied.
    pub(super) fn forget(files: &dyn FileSystem, dir: &Path) -> io::Result<()> {
        files.remove(&dir.join(FILE))?;
        files.sync_directory(dir)
    }

    fn read(files: &dyn FileSystem, dir: &Path) -> Result<Option<Self>, IdentityError> {
        let path = dir.join(FILE);
        let bytes = files.open(&path, Mode::Read).and_then(|file| {
            let mut bytes = vec![0; file.size()?.min(MAX_BYTES) as usize];
            file.read_to_check(&mut bytes, 0).map(|()| bytes)
        });
        let text = match bytes.map(String::from_utf8) {
            Ok(Ok(text)) => text,
            Err(source) if source.kind() == io::ErrorKind::NotFound => return Ok(None),
            Ok(Err(_)) => {
                return Err(IdentityError::Damaged {
                    path,
                    what: "it is not UTF-8".to_owned(),
                });
            }
            Err(source) => {
                return Err(IdentityError::Io {
                    verb: "read",
                    path,
                    source,
                });
            }
        };
        if text == UNFINISHED_INIT {
            return Ok(None);
        }
        if text == UNFINISHED_RESTORE {
            let dir = dir.to_owned();
            return Err(IdentityError::UnfinishedRestore { dir });
        }
        if let Some(line) = newer_line(&text) {
            let line = line.to_owned();
            return Err(IdentityError::Newer { path, line });
        }
        match Self::parse(&text) {
            Ok(identity) => Ok(Some(identity)),
            Err(what) => Err(IdentityError::Damaged { path, what }),
        }
    }

    fn parse(text: &str) -> Result<Self, String> {
        let mut lines = text.lines();
        if lines.next() != Some(FIRST_LINE) {
            return Err(format!("its first line is not {FIRST_LINE:?}"));
        }
        if let Some((_, rest)) = text.split_once(&format!("\n{CHECKSUM}"))
            && rest
                .split_once('\n')
                .is_none_or(|(sum, fields)| sum != checksum(fields))
        {
            return Err("its checksum is wrong".to_owned());
        }
        // Files of earlier versions have these two lines. The log has the same information.
        let is_old = |line: &&str| line.starts_with("id=") || line.starts_with("voters=");
        let mut lines = lines.skip_while(is_old);
        let mut field = |name: &str| {
            lines
                .next()
                .and_then(|line| line.strip_prefix(name)?.strip_prefix('='))
                .ok_or_else(|| format!("the line {name}=… is missing"))
        };
        let incarnation = field("incarnation")?;
        let incarnation = incarnation
            .parse()
            .map_err(|_| format!("{incarnation:?} is not a number"))?;
        let cluster = field("cluster")?.to_owned();
        match lines.next() {
            Some(LAST_LINE) => Ok(Self {
                cluster,
                incarnation: Incarnation(incarnation),
            }),
            other => Err(format!(
                "its last line is {:?}, not {LAST_LINE:?}",
                other.unwrap_or_default()
            )),
        }
    }

    /// Replaces the file in one step: a crash leaves the old or the new one.
    fn write(&self, files: &dyn FileSystem, dir: &Path) -> Result<(), IdentityError> {
        let fields = format!(
            "incarnation={}\ncluster={}\n{LAST_LINE}\n",
            self.incarnation.0, self.cluster
        );
        let text = format!("{FIRST_LINE}\n{CHECKSUM}{}\n{fields}", checksum(&fields));
        let result = files.replace(dir, NEW_FILE, FILE, text.as_bytes());
        result.map_err(|source| IdentityError::Io {
            verb: "write",
            path: dir.join(NEW_FILE),
            source,
        })
    }
}

fn checksum(fields: &str) -> String {
    format!("{:08x}", crc32fast::hash(fields.as_bytes()))
}

/// The first line that a newer version may have written: another version number, or more lines.
fn newer_line(text: &str) -> Option<&str> {
    let first = text.lines().next()?;
    let version = first.strip_prefix(ANY_FIRST_LINE)?.parse::<u32>().ok()?;
    // No version will have a number that one flipped bit makes of 1.
    if !matches!(version, 0 | 1 | 3 | 5 | 9) {
        return Some(first);
    }
    text.lines().skip_while(|line| *line != LAST_LINE).nth(1)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn start(dir: &Path, cluster: &str) -> Result<Identity, IdentityError> {
        let last = Identity::find(&System, dir, cluster)?;
        Identity::begin(&System, dir, cluster, last.as_ref())
    }

    #[test]
    fn every_start_is_a_new_incarnation() {
        let dir = tempfile::tempdir().unwrap();
        for incarnation in 1..4 {
            let identity = start(dir.path(), "c").unwrap();
            assert_eq!(identity.incarnation, Incarnation(incarnation));
        }
    }

    #[test]
    fn a_directory_of_another_cluster_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        start(dir.path(), "c").unwrap();
        let before = fs::read(dir.path().join(FILE)).unwrap();
        let error = start(dir.path(), "d").unwrap_err().to_string();
        let says = "belongs to the cluster \"c\", not to \"d\"";
        assert!(error.contains(says), "{error}");
        assert_eq!(fs::read(dir.path().join(FILE)).unwrap(), before);
    }

    #[test]
    fn a_file_from_before_the_log_knew_its_member_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let old = "quorate identity 1\nid=1\nvoters=1,2,3\nincarnation=7\ncluster=c\nlog=begun\n";
        fs::write(dir.path().join(FILE), old).unwrap();
        let identity = start(dir.path(), "c").unwrap();
        assert_eq!(identity.incarnation, Incarnation(8));
    }

    #[test]
    fn the_file_of_a_newer_version_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        for (newer, line) in [
            ("quorate identity 2\nname=c\n", "quorate identity 2"),
            (
                "quorate identity 1\nincarnation=1\ncluster=c\nlog=begun\nzone=a\n",
                "zone=a",
            ),
        ] {
            fs::write(dir.path().join(FILE), newer).unwrap();
            let error = start(dir.path(), "c").unwrap_err();
            assert!(
                matches!(&error, IdentityError::Newer { line: found, .. } if found == line),
                "{error}"
            );
            assert_eq!(fs::read_to_string(dir.path().join(FILE)).unwrap(), newer);
        }
    }

    #[test]
    fn no_flipped_bit_changes_the_identity() {
        let dir = tempfile::tempdir().unwrap();
        let written = start(dir.path(), "c").unwrap();
        let text = "quorate identity 1\nid=crc32:49186cf2\nincarnation=1\ncluster=c\nlog=begun\n";
        assert_eq!(fs::read_to_string(dir.path().join(FILE)).unwrap(), text);
        for bit in 0..text.len() * 8 {
            let mut bytes = text.as_bytes().to_vec();
            bytes[bit / 8] ^= 1 << (bit % 8);
            fs::write(dir.path().join(FILE), bytes).unwrap();
            match Identity::read(&System, dir.path()) {
                Err(IdentityError::Damaged { .. }) => {}
                read => assert_eq!(read.unwrap().as_ref(), Some(&written), "bit {bit}"),
            }
        }
    }

    #[test]
    fn a_damaged_identity_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        for damage in [
            &b"something else"[..],
            b"quorate identity 1\nincarnation=x\n",
            b"\xff\xfe",
            b"",
            b"quorate identity 1\nincarnation=1\ncluster=c\nlog=beg",
            b"quorate identity 1\nincarnation=1\ncluster=c\n",
        ] {
            fs::write(dir.path().join(FILE), damage).unwrap();
            let error = start(dir.path(), "c").unwrap_err();
            assert!(matches!(error, IdentityError::Damaged { .. }), "{error}");
            assert_eq!(fs::read(dir.path().join(FILE)).unwrap(), damage);
        }
    }
}
