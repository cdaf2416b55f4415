//! The operations of one process on a simulated disk.

use std::ffi::OsString;
use std::fmt::{self, Debug};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use super::names::Node;
use super::{Fate, File, Inode, NOBODY, Operation, Simulated, State, lock};
use crate::files::sectors::BAD_SECTOR;
use crate::files::{FileSystem, Kind, Mode, OpenFile};

type Judge = Box<dyn FnMut(Operation, &Path) -> Fate + Send>;

#[derive(Clone)]
pub(super) struct Process {
    disk: Simulated,
    number: u64,
    judge: Arc<Mutex<Judge>>,
}

impl Process {
    pub(super) fn new(disk: Simulated, number: u64, judge: Judge) -> Self {
        Self {
            disk,
            number,
            judge: Arc::new(Mutex::new(judge)),
        }
    }

    fn check_alive(&self) -> io::Result<()> {
        if self.disk.living() == self.number {
            Ok(())
        } else {
            Err(killed())
        }
    }

    /// Runs an operation whose `effect` depends on its fate.
    fn run<T>(
        &self,
        operation: Operation,
        path: &Path,
        effect: impl FnOnce(&mut State, Fate) -> io::Result<T>,
    ) -> io::Result<T> {
        self.check_alive()?;
        let fate = lock(&self.judge)(operation, path);
        let mut state = self.disk.state();
        // The judge or another thread may have killed the process.
        self.check_alive()?;
        let result = effect(&mut state, fate);
        match fate {
            Fate::Succeeds => result,
            Fate::Fails => Err(state.failure()),
            Fate::Dies => {
                self.disk.0.living.store(NOBODY, Ordering::Relaxed);
                Err(killed())
            }
        }
    }

    /// Runs an operation that has its whole effect or none.
    fn run_atomic<T>(
        &self,
        operation: Operation,
        path: &Path,
        effect: impl FnOnce(&mut State) -> io::Result<T>,
    ) -> io::Result<T> {
        self.run(operation, path, |state, fate| {
            if state.steps(fate, 1) == 1 {
                effect(state)
            } else {
                Err(state.failure())
            }
        })
    }
}

fn killed() -> io::Error {
    io::Error::other("the simulated process was killed")
}

impl Debug for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "simulated process {}", self.number)
    }
}

impl State {
    fn failure(&self) -> io::Error {
        io::Error::new(self.error_kind, "the simulated disk failed")
    }

    /// How many of the steps of an operation take effect. A failed operation never completes.
    fn steps(&mut self, fate: Fate, all: usize) -> usize {
        match fate {
            Fate::Succeeds => all,
            Fate::Dies if self.random.one_in(3) => all,
            Fate::Dies | Fate::Fails if all == 0 || self.random.one_in(2) => 0,
            Fate::Dies | Fate::Fails => self.random.index(all),
        }
    }

    fn file_or_new(&mut self, path: &Path) -> io::Result<File> {
        match self.file(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                let place = self.place_for_new(path)?;
                let file = Arc::new(Mutex::new(Inode {
                    has_name: true,
                    ..Inode::default()
                }));
                self.change_name(Node::File(Arc::clone(&file)), None, Some(place));
                Ok(file)
            }
            found => found,
        }
    }

    /// The size up to which a file can grow.
    fn max_size(&self, file: &File) -> u64 {
        lock(file).size().saturating_add(self.free_bytes())
    }
}

impl FileSystem for Process {
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Box<dyn OpenFile>> {
        let file = match mode {
            Mode::Read | Mode::Write => {
                self.run_atomic(Operation::Open, path, |state| state.file(path))
            }
            Mode::Continue | Mode::Create => self.run_atomic(Operation::Create, path, |state| {
                let file = state.file_or_new(path)?;
                if mode == Mode::Create {
                    state.edit(&file, |content| content.resize(0));
                }
                Ok(file)
            }),
            Mode::New => self.run_atomic(Operation::Create, path, |state| {
                if state.names.find(path).is_ok() {
                    return Err(ErrorKind::AlreadyExists.into());
                }
                state.file_or_new(path)
            }),
        }?;
        Ok(Box::new(Handle {
            process: self.clone(),
            path: path.to_path_buf(),
            mode,
            file,
        }))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<OsString>> {
        self.run_atomic(Operation::Look, path, |state| {
            let entries = state.names.entries(state.names.directory(path)?);
            Ok(entries.map(|(name, _)| name.clone()).collect())
        })
    }

    fn kind(&self, path: &Path) -> io::Result<Option<Kind>> {
        self.run_atomic(Operation::Look, path, |state| {
            match state.names.find(path) {
                Ok(Node::File(_)) => Ok(Some(Kind::File)),
                Ok(Node::Directory(_)) => Ok(Some(Kind::Directory)),
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
                Err(error) => Err(error),
            }
        })
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        self.run_atomic(Operation::Create, path, |state| {
            if state.names.find(path).is_ok() {
                return Err(ErrorKind::AlreadyExists.into());
            }
            let place = state.place_for_new(path)?;
            let directory = state.names.new_directory();
            state.change_name(directory, None, Some(place));
            Ok(())
        })
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.run_atomic(Operation::Rename, to, |state| {
            let names = &state.names;
            let node = names.find(from)?;
            let source = names.place(from)?;
            let target = names.place(to)?;
            if source == target {
                return Ok(());
            }
            let refusal = match (node, names.get(&target)) {
                _ if to.starts_with(from) => Some(ErrorKind::InvalidInput),
                (Node::File(_), Some(Node::Directory(_))) => Some(ErrorKind::IsADirectory),
                (Node::Directory(_), Some(Node::File(_))) => Some(ErrorKind::NotADirectory),
                (Node::Directory(_), Some(Node::Directory(replaced))) => {
                    let first = names.entries(*replaced).next();
                    first.map(|_| ErrorKind::DirectoryNotEmpty)
                }
                (Node::File(_), Some(Node::File(_))) | (_, None) => None,
            };
            if let Some(kind) = refusal {
                return Err(kind.into());
            }
            state.change_name(node.clone(), Some(source), Some(target));
            Ok(())
        })
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.run(Operation::Remove, path, |state, fate| {
            let names = &state.names;
            let last = (names.find(path)?.clone(), names.place(path)?);
            let mut removed = Vec::new();
            if let Node::Directory(directory) = last.0 {
                for (path, node) in names.below(directory, path) {
                    removed.push((node.clone(), names.place(&path)?));
                }
            }
            removed.push(last);
            removed.truncate(state.steps(fate, removed.len()));
            for (node, place) in removed {
                state.change_name(node, Some(place), None);
            }
            Ok(())
        })
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        self.run_atomic(Operation::SyncDirectory, path, |state| {
            let directory = state.names.directory(path)?;
            state.names.sync(directory);
            Ok(())
        })
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Debug + Send + Sync>> {
        let process = self.number;
        let file = self.run_atomic(Operation::Create, path, |state| {
            let file = state.file_or_new(path)?;
            if std::mem::replace(&mut lock(&file).locked_by, process) == process {
                return Err(ErrorKind::WouldBlock.into());
            }
            Ok(file)
        })?;
        Ok(Box::new(Lock { process, file }))
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        self.run_atomic(Operation::Look, path, |state| {
            state.names.find(path)?;
            Ok(state.free_bytes())
        })
    }

    fn free_inodes(&self, _: &Path) -> io::Result<Option<u64>> {
        Ok(self.disk.state().lacks_inodes.then_some(0))
    }

    fn random(&self) -> u64 {
        self.disk.state().numbers.next_u64()
    }
}

struct Lock {
    process: u64,
    file: File,
}

impl Drop for Lock {
    fn drop(&mut self) {
        let mut inode = lock(&self.file);
        // A later process may have the lock.
        if inode.locked_by == self.process {
            inode.locked_by = NOBODY;
        }
    }
}

impl Debug for Lock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "lock of simulated process {}", self.process)
    }
}

struct Handle {
    process: Process,
    path: PathBuf,
    mode: Mode,
    file: File,
}

impl Handle {
    fn check_writable(&self) -> io::Result<()> {
        if self.mode == Mode::Read {
            Err(ErrorKind::PermissionDenied.into())
        } else {
            Ok(())
        }
    }
}

impl Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in {:?}", self.path.display(), self.process)
    }
}

fn in_memory(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

impl OpenFile for Handle {
    fn size(&self) -> io::Result<u64> {
        let size = |_: &mut State| Ok(lock(&self.file).size());
        self.process.run_atomic(Operation::Look, &self.path, size)
    }

    fn set_size(&self, bytes: u64) -> io::Result<()> {
        let resize = |state: &mut State| {
            self.check_writable()?;
            if bytes > state.max_size(&self.file) {
                return Err(ErrorKind::StorageFull.into());
            }
            state.edit(&self.file, |content| content.resize(in_memory(bytes)));
            Ok(())
        };
        self.process
            .run_atomic(Operation::Write, &self.path, resize)
    }

    fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        self.process
            .run_atomic(Operation::Read, &self.path, |state| {
                let inode = lock(&self.file);
                if inode.has_bad_sector_in(in_memory(offset), bytes.len()) {
                    return Err(io::Error::from_raw_os_error(BAD_SECTOR));
                }
                let rest = inode.content.bytes().get(in_memory(offset)..);
                let found = rest.unwrap_or_default().get(..bytes.len());
                bytes.copy_from_slice(found.ok_or(ErrorKind::UnexpectedEof)?);
                state.read_bytes += bytes.len() as u64;
                Ok(())
            })
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let write = |state: &mut State, fate| {
            self.check_writable()?;
            let room = in_memory(state.max_size(&self.file).saturating_sub(offset));
            let part = &bytes[..state.steps(fate, bytes.len()).min(room)];
            state.edit(&self.file, |content| content.write(in_memory(offset), part));
            let mut inode = lock(&self.file);
            if inode.has_bad_sector_in(in_memory(offset), part.len()) {
                inode.unreadable = 0..0;
            }
            if bytes.len() > room {
                return Err(ErrorKind::StorageFull.into());
            }
            Ok(())
        };
        self.process.run(Operation::Write, &self.path, write)
    }

    fn sync(&self) -> io::Result<()> {
        let sync = |state: &mut State, fate| {
            let content = &mut lock(&self.file).content;
            if state.steps(fate, 1) == 1 {
                content.sync();
            } else if fate == Fate::Fails && state.random.one_in(2) {
                content.forget();
            }
            Ok(())
        };
        self.process.run(Operation::Sync, &self.path, sync)
    }

    /// This has no fate, because the system answers it from memory.
    fn is_at(&self, path: &Path) -> io::Result<bool> {
        self.process.check_alive()?;
        let state = self.process.disk.state();
        let named = state.names.find(path);
        Ok(matches!(named, Ok(Node::File(file)) if Arc::ptr_eq(file, &self.file)))
    }
}
