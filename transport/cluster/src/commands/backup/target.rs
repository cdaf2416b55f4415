//! Where `quorate backup` writes: a file that is replaced at the end, or a stream.

use std::fs::{self, File};
use std::io::{self, BufReader, ErrorKind, Seek, Write};
use std::path::{Path, PathBuf};
use std::thread;

use quorate_raft_log::files::{FileSystem, System, sync_directory};
use tempfile::NamedTempFile;
use tokio::sync::oneshot;

use super::is_dash;
use crate::service::backup_file::{self, Header};

/// Maximum number of links in a row, as in Linux.
const MAX_LINKS: usize = 40;

pub(super) enum Target {
    /// A regular file, which need not exist. `path` is not a symbolic link. A drop removes
    /// `unfinished`.
    File {
        path: PathBuf,
        unfinished: NamedTempFile,
    },
    /// A pipe, a device, or an open descriptor such as `/dev/fd/3`.
    Stream(PathBuf),
    Stdout,
}

/// Takes the bytes of the backup.
pub(super) enum Sink {
    File(File),
    Stdout,
}

impl Target {
    /// Chooses the kind of target by the type of `file`. Follows links.
    pub(super) fn of(file: &Path) -> io::Result<Self> {
        if is_dash(file) || is_stdout(file) {
            return Ok(Self::Stdout);
        }
        match file.metadata() {
            Ok(found) if found.is_dir() => return Err(ErrorKind::IsADirectory.into()),
            Ok(found) if !found.is_file() => return Ok(Self::Stream(file.to_owned())),
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let mut path = file.to_owned();
        for _ in 0..=MAX_LINKS {
            let directory = directory_of(&path).canonicalize()?;
            // Write in place: after a rename, the owner of the descriptor would still have the old
            // file.
            if directory.starts_with("/proc") || directory == Path::new("/dev/fd") {
                return Ok(Self::Stream(path));
            }
            if !path.is_symlink() {
                // Only the owner can read a temporary file, and the rename keeps that mode.
                let unfinished = NamedTempFile::new_in(directory)?;
                return Ok(Self::File { path, unfinished });
            }
            path = directory.join(fs::read_link(&path)?);
        }
        Err(io::Error::other("its links form a loop"))
    }

    pub(super) fn is_stream(&self) -> bool {
        !matches!(self, Self::File { .. })
    }

    /// For a named pipe, this waits until the pipe has a reader.
    pub(super) async fn open(&self) -> io::Result<Sink> {
        match self {
            Self::File { unfinished, .. } => unfinished.as_file().try_clone().map(Sink::File),
            Self::Stream(path) => {
                let path = path.clone();
                let opened = detached(|| File::options().append(true).open(path));
                opened.await?.map(Sink::File)
            }
            Self::Stdout => Ok(Sink::Stdout),
        }
    }

    /// Empties the unfinished file for another download. This also rewinds the sink, which shares
    /// the file position.
    pub(super) fn begin_again(&mut self) -> io::Result<()> {
        let Self::File { unfinished, .. } = self else {
            return Ok(());
        };
        unfinished.as_file().set_len(0)?;
        unfinished.rewind()
    }

    /// Fails if the file exists, and is neither empty nor the beginning of a backup of the service.
    pub(super) fn check_replaceable(&self) -> io::Result<()> {
        let Self::File { path, .. } = self else {
            return Ok(());
        };
        <dyn FileSystem>::check_backup_target(&System, path, backup_file::MAGIC)
    }

    /// The first line of the backup that would be replaced.
    pub(super) fn replaced(&self) -> io::Result<Option<Header>> {
        let Self::File { path, .. } = self else {
            return Ok(None);
        };
        match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            file => Ok(backup_file::read_header(BufReader::new(file?)).ok()),
        }
    }

    /// Puts a complete and synced file into its place.
    pub(super) fn finish(self) -> io::Result<()> {
        let Self::File { path, unfinished } = self else {
            return Ok(());
        };
        unfinished.persist(&path).map_err(|error| error.error)?;
        sync_directory(directory_of(&path))
    }
}

impl Sink {
    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::File(file) => file.write_all(bytes),
            Self::Stdout => crate::terminal::print(bytes),
        }
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        match self {
            // Pipes and most devices cannot be synced.
            Self::File(file) if file.metadata()?.is_file() => file.sync_all(),
            _ => Ok(()),
        }
    }
}

/// Copies a backup to a free name beside it, durably.
pub(super) fn keep_copy(file: &Path, revision: u64) -> io::Result<PathBuf> {
    let mut kept = file.as_os_str().to_owned();
    kept.push(format!(".revision-{revision}"));
    while Path::new(&kept).exists() {
        kept.push("+");
    }
    let mut copy = NamedTempFile::new_in(directory_of(file))?;
    io::copy(&mut File::open(file)?, &mut copy)?;
    copy.as_file().sync_all()?;
    copy.persist(&kept)?;
    sync_directory(directory_of(file))?;
    Ok(kept.into())
}

fn directory_of(path: &Path) -> &Path {
    let parent = path.parent().filter(|parent| *parent != Path::new(""));
    parent.unwrap_or_else(|| Path::new("."))
}

/// Whether the path is a link to standard output. It may be a socket, or the pipe of another user,
/// which cannot be opened again.
fn is_stdout(path: &Path) -> bool {
    use std::os::fd::AsFd;
    use std::os::unix::fs::MetadataExt;

    let own = io::stdout().as_fd().try_clone_to_owned();
    let own = own.and_then(|own| File::from(own).metadata());
    let (Ok(own), Ok(named)) = (own, path.metadata()) else {
        return false;
    };
    path.is_symlink() && (own.dev(), own.ino()) == (named.dev(), named.ino())
}

/// Runs blocking work so that the caller can stop waiting for it. With `spawn_blocking`, the
/// runtime would wait for the work when it shuts down.
pub(super) async fn detached<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let (done, result) = oneshot::channel();
    thread::Builder::new().spawn(move || drop(done.send(work())))?;
    result.await.map_err(io::Error::other)
}
