//! The files of the operating system.

use std::ffi::OsString;
use std::fmt::Debug;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::io;
use std::path::Path;

use super::{FileSystem, Kind, Mode, OpenFile};

/// The real file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct System;

impl FileSystem for System {
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Box<dyn OpenFile>> {
        // Windows syncs only files that are open for writing. A file that refuses writes, such as a
        // protected backup, can still be read.
        if cfg!(windows)
            && mode == Mode::Read
            && let Ok(file) = self.open(path, Mode::Write)
        {
            return Ok(file);
        }
        let file = private_file()
            .read(true)
            .write(mode != Mode::Read)
            .create(matches!(mode, Mode::Continue | Mode::Create))
            .create_new(mode == Mode::New)
            .truncate(mode == Mode::Create)
            .open(path)?;
        Ok(Box::new(file))
    }

    #[cfg(unix)]
    fn make_private(&self, directory: &Path, is_ours: &dyn Fn(&str) -> bool) {
        super::private::make_private(directory, is_ours);
    }

    fn list(&self, path: &Path) -> io::Result<Vec<OsString>> {
        let names = fs::read_dir(path)?.map(|entry| Ok(entry?.file_name()));
        let mut names = names.collect::<io::Result<Vec<_>>>()?;
        names.sort_unstable();
        Ok(names)
    }

    fn size(&self, path: &Path) -> io::Result<u64> {
        Ok(fs::metadata(path)?.len())
    }

    fn kind(&self, path: &Path) -> io::Result<Option<Kind>> {
        match fs::metadata(path) {
            Ok(found) if found.is_dir() => Ok(Some(Kind::Directory)),
            Ok(found) if found.is_file() => Ok(Some(Kind::File)),
            Ok(_) => Ok(Some(Kind::Other)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn is_symlink(&self, path: &Path) -> io::Result<bool> {
        Ok(fs::symlink_metadata(path)?.is_symlink())
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        let builder = &mut fs::DirBuilder::new();
        // Other users of the machine must not read the data.
        #[cfg(unix)]
        std::os::unix::fs::DirBuilderExt::mode(builder, 0o700);
        builder.create(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        if fs::symlink_metadata(path)?.is_dir() {
            fs::remove_dir_all(path)
        } else {
            fs::remove_file(path)
        }
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        sync_directory(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Debug + Send + Sync>> {
        Ok(Box::new(Lock::take(path)?))
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        fs4::available_space(path)
    }

    #[cfg(unix)]
    fn free_inodes(&self, path: &Path) -> io::Result<Option<u64>> {
        let volume = rustix::fs::statvfs(path)?;
        // A file system without a limit reports 0 free inodes of 0.
        Ok((volume.f_files > 0).then_some(volume.f_favail))
    }

    fn random(&self) -> u64 {
        RandomState::new().build_hasher().finish()
    }
}

/// Options with which a new file is closed to the other users of the machine.
fn private_file() -> OpenOptions {
    #[cfg_attr(not(unix), allow(unused_mut))]
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

impl OpenFile for File {
    fn size(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn set_size(&self, bytes: u64) -> io::Result<()> {
        self.set_len(bytes)
    }

    fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        read_exact_at(self, bytes, offset)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        write_all_at(self, bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }

    #[cfg(unix)]
    fn is_at(&self, path: &Path) -> io::Result<bool> {
        use io::ErrorKind::{NotADirectory, NotFound};
        use std::os::unix::fs::MetadataExt;

        #[cfg(target_os = "linux")]
        if has_same_inode(self, path) == Ok(true) {
            return Ok(true);
        }
        let named = match fs::metadata(path) {
            Err(error) if matches!(error.kind(), NotFound | NotADirectory) => return Ok(false),
            named => named?,
        };
        // While this file is open, no other one can get its inode.
        let own = self.metadata()?;
        Ok(own.dev() == named.dev() && own.ino() == named.ino())
    }

    #[cfg(not(unix))]
    fn is_at(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    #[cfg(unix)]
    fn has_other_link(&self) -> io::Result<bool> {
        use std::os::unix::fs::MetadataExt;

        Ok(self.metadata()?.nlink() > 1)
    }
}

/// Compares two files without asking for their times. After such a question, Linux 6.13 and later
/// give the next write a precise time, which makes its sync much slower.
#[cfg(target_os = "linux")]
fn has_same_inode(file: &File, path: &Path) -> rustix::io::Result<bool> {
    use rustix::fs::{AtFlags, CWD, StatxFlags, statx};

    let own = statx(file, c"", AtFlags::EMPTY_PATH, StatxFlags::INO)?;
    let named = statx(CWD, path, AtFlags::empty(), StatxFlags::INO)?;
    Ok(own.stx_ino == named.stx_ino
        && own.stx_dev_major == named.stx_dev_major
        && own.stx_dev_minor == named.stx_dev_minor)
}

/// The operating system releases the lock if the process is killed.
#[derive(Debug)]
struct Lock(File);

impl Lock {
    fn take(path: &Path) -> io::Result<Self> {
        let file = private_file()
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        match file.try_lock() {
            Ok(()) => Ok(Self(file)),
            Err(TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // Closing is not enough. While another thread starts a process, the child has a copy of the
        // descriptor, and the copy keeps the lock. If unlocking fails, closing the last copy
        // releases the lock.
        let _ = self.0.unlock();
    }
}

/// Fails if the file is too short. Does not use the position of the file.
#[cfg(unix)]
pub fn read_exact_at(file: &File, bytes: &mut [u8], offset: u64) -> io::Result<()> {
    std::os::unix::fs::FileExt::read_exact_at(file, bytes, offset)
}

/// Fails if the file is too short. Moves the position of the file.
#[cfg(windows)]
pub fn read_exact_at(file: &File, mut bytes: &mut [u8], mut offset: u64) -> io::Result<()> {
    while !bytes.is_empty() {
        match std::os::windows::fs::FileExt::seek_read(file, bytes, offset) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(read) => {
                bytes = bytes.split_at_mut(read).1;
                offset += read as u64;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Does not use the position of the file.
#[cfg(unix)]
pub fn write_all_at(file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
    std::os::unix::fs::FileExt::write_all_at(file, bytes, offset)
}

/// Moves the position of the file.
#[cfg(windows)]
pub fn write_all_at(file: &File, mut bytes: &[u8], mut offset: u64) -> io::Result<()> {
    while !bytes.is_empty() {
        match std::os::windows::fs::FileExt::seek_write(file, bytes, offset) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                bytes = bytes.split_at(written).1;
                offset += written as u64;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Creates a directory and its parents if they do not exist, and makes them durable. An error names
/// the path.
pub fn create_directory(path: &Path) -> io::Result<()> {
    <dyn FileSystem>::establish(&System, path)
}

/// Makes creations, renames and removals in a directory durable.
///
/// On Windows, this needs NTFS and the permission to write to the directory. If Windows refuses the
/// sync, the call succeeds, and a crash of the machine can undo the newest changes of names.
#[cfg(not(windows))]
pub fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Makes creations, renames and removals in a directory durable, on NTFS (MS-FSA, "Server
/// Requests Flushing Cached Data").
///
/// Other file systems may refuse the sync, and so does a directory without the permission to write.
/// The call then succeeds, and a crash of the machine can undo the newest changes of names.
// `quorate-tcp` and `quorate-cells-redb` must not depend on this crate, so each has a copy.
#[cfg(windows)]
pub fn sync_directory(path: &Path) -> io::Result<()> {
    use std::os::windows::fs::OpenOptionsExt;

    /// Lets `CreateFileW` open a directory.
    const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;
    /// `ERROR_INVALID_FUNCTION`, `ERROR_ACCESS_DENIED`, `ERROR_NOT_SUPPORTED` and
    /// `ERROR_INVALID_PARAMETER`.
    const REFUSALS: [i32; 4] = [1, 5, 50, 87];

    let mut options = File::options();
    // A flush needs write access.
    options.write(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS);
    match options.open(path).and_then(|opened| opened.sync_all()) {
        Err(error) if REFUSALS.map(Some).contains(&error.raw_os_error()) => Ok(()),
        synced => synced,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `/proc` reports its inodes like btrfs.
    #[cfg(target_os = "linux")]
    #[test]
    fn a_file_system_without_a_number_of_inodes_has_not_run_out_of_them() {
        assert_eq!(System.free_inodes(Path::new("/proc")).unwrap(), None);
    }

    /// The clone stands for a child process, which has copies of all descriptors between `fork` and
    /// `exec`.
    #[test]
    fn a_drop_unlocks_the_file_although_a_copy_of_the_descriptor_exists() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("lock");
        let lock = Lock::take(&path).unwrap();
        let _copy = lock.0.try_clone().unwrap();
        drop(lock);
        Lock::take(&path).unwrap();
    }

    #[test]
    fn a_read_only_file_can_be_read() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("backup");
        fs::write(&path, "abc").unwrap();
        let mut permissions = fs::metadata(&path).unwrap().permissions();
        permissions.set_readonly(true);
        fs::set_permissions(&path, permissions).unwrap();
        assert_eq!(System.open(&path, Mode::Read).unwrap().size().unwrap(), 3);
    }

    #[test]
    fn only_an_existing_directory_can_be_synced() {
        let directory = tempfile::tempdir().unwrap();
        sync_directory(directory.path()).unwrap();
        let error = sync_directory(&directory.path().join("missing")).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::NotFound);
    }
}
