//! A ledger that counts its commands and reports each to the record: in memory, and on the
//! simulated disk.

use std::cell::Cell;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};

use quorate_clocks::NodeId;
use quorate_raft::{App, Context, Note, Rest, StoreError, Stored};
use quorate_raft_log::files::Mode;
use quorate_raft_node::env::Env;
use quorate_raft_sim::real::Computer;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize, Serializer};

use super::record::{Stamp, check, with};

/// A version of the program. Its values are what only this version can read.
pub(super) trait Release:
    Copy + Serialize + DeserializeOwned + Send + Sync + 'static
{
    const VERSION: u32;
    const NOVELTY: Option<Self>;
}

#[derive(Clone, Copy, Deserialize, Serialize)]
pub(super) enum First {}

impl Release for First {
    const VERSION: u32 = 1;
    const NOVELTY: Option<Self> = None;
}

#[derive(Clone, Copy, Deserialize, Serialize)]
pub(super) enum Second {
    Novelty,
}

impl Release for Second {
    const VERSION: u32 = 2;
    const NOVELTY: Option<Self> = Some(Self::Novelty);
}

#[derive(Clone, Copy, Deserialize, Serialize)]
pub(super) enum Command<R> {
    /// Returns its place.
    Add(Entry<R>),
    /// Returns the last place.
    Count,
    /// [`App::check`] refuses it.
    Bad,
    /// The node refuses it, because each `()` takes a byte in the entry.
    Large([[(); 32]; 12]),
}

#[derive(Clone, Copy, Deserialize, Serialize)]
pub(super) struct Entry<R> {
    pub(super) id: u64,
    /// See [`App::number`].
    pub(super) number: Option<(u64, u64)>,
    /// The token of the task that writes it.
    pub(super) token: Option<u64>,
    pub(super) novelty: Option<R>,
}

pub(super) trait Ledger: Stored<Command = Command<Self::Release>, Response = u64> {
    type Release: Release;

    fn count(&self) -> u64;

    /// While it is set, this member has another state, and miscounts.
    fn flaw(&self) -> &Cell<bool>;

    /// A first state that has commands already.
    fn with_count(self, count: u64, version: u32) -> Self;
}

macro_rules! ledger {
    ($name:ident $(, $method:item)?) => {
        impl<R: Release> App for $name<R> {
            type Command = Command<R>;
            type Response = u64;
            const VERSION: u32 = R::VERSION;

            $($method)?

            fn apply(&mut self, _: Command<R>) -> Result<u64, StoreError> {
                unreachable!("a member calls `apply_in`")
            }

            fn apply_in(&mut self, command: Command<R>, at: &Context) -> Result<u64, StoreError> {
                let entry = match command {
                    Command::Add(entry) => entry,
                    Command::Count => return Ok(self.count + u64::from(self.flaw.get())),
                    Command::Bad | Command::Large(_) => panic!("a refused command is in the log"),
                };
                assert!(Self::since(&command) <= self.version, "a migration is missing");
                self.count += 1;
                check(|record| record.apply(self.count, entry.id, entry.token));
                check(|record| record.stamp(self.count, Stamp::of(at, self.version)));
                Ok(self.count)
            }

            fn check(command: &Command<R>) -> Result<(), String> {
                match command {
                    Command::Bad => Err("it is bad".to_owned()),
                    _ => Ok(()),
                }
            }

            fn upgrade(&mut self, to: u32) -> Result<(), StoreError> {
                assert!(!with(|record| record.is_held), "a held version is left");
                assert_eq!(to, self.version + 1, "each migration runs once");
                self.version = to;
                Ok(())
            }

            fn query(&self, command: &Command<R>) -> Result<Option<u64>, StoreError> {
                Ok(matches!(command, Command::Count).then_some(self.count))
            }

            fn since(command: &Command<R>) -> u32 {
                1 + u32::from(matches!(command, Command::Add(entry) if entry.novelty.is_some()))
            }

            fn number(command: &Command<R>) -> Option<(u64, u64)> {
                match command {
                    Command::Add(entry) => entry.number,
                    Command::Count | Command::Bad | Command::Large(_) => None,
                }
            }
        }

        impl<R: Release> Ledger for $name<R> {
            type Release = R;

            fn count(&self) -> u64 {
                self.count
            }

            fn flaw(&self) -> &Cell<bool> {
                &self.flaw
            }

            fn with_count(self, count: u64, version: u32) -> Self {
                Self { count, version, ..self }
            }
        }
    };
}

ledger!(
    InMemory,
    fn cheap_copy(&self) -> Option<Self> {
        self.count.is_multiple_of(2).then(|| self.clone())
    }
);
ledger!(OnDisk);

#[derive(Clone, Deserialize, Serialize)]
pub(super) struct InMemory<R> {
    count: u64,
    version: u32,
    flaw: Cell<bool>,
    #[serde(serialize_with = "in_any_order")]
    set: Vec<u8>,
    #[serde(skip)]
    release: PhantomData<R>,
}

/// Like a `HashSet`, but a seed repeats the orders.
fn in_any_order<S: Serializer>(set: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    let first = with(|record| record.new_id()) as usize % set.len();
    serializer.collect_seq(set[first..].iter().chain(&set[..first]))
}

impl<R> Default for InMemory<R> {
    fn default() -> Self {
        Self {
            count: 0,
            version: 1,
            flaw: Cell::default(),
            set: vec![1, 2, 3],
            release: PhantomData,
        }
    }
}

/// One file has the count, the version and the notes. A commit replaces the file if it must, and
/// sometimes if it need not.
pub(super) struct OnDisk<R> {
    count: u64,
    version: u32,
    flaw: Cell<bool>,
    notes: Vec<Vec<u8>>,
    computer: Computer,
    directory: PathBuf,
    release: PhantomData<R>,
}

const FILE: &str = "ledger";

/// The data directory of a member. Its name tells [`OnDisk`] the computer.
pub(super) fn directory(id: NodeId) -> PathBuf {
    format!("/data/{}", id.0).into()
}

impl<R> OnDisk<R> {
    fn write(&self, path: &Path) -> Result<(), StoreError> {
        let mut bytes = self.count.to_le_bytes().to_vec();
        bytes.push(self.version as u8);
        for note in &self.notes {
            bytes.extend((note.len() as u64).to_le_bytes());
            bytes.extend(note);
        }
        let file = self.computer.files().open(path, Mode::Continue)?;
        file.set_size(0)?;
        file.write_all_at(&bytes, 0)?;
        Ok(file.sync()?)
    }
}

impl<R: Release> Stored for OnDisk<R> {
    fn open(path: &Path) -> Result<Self, StoreError> {
        let is_meant = |computer: &&Computer| path.starts_with(directory(computer.id()));
        let computer = with(|record| record.computers.values().find(is_meant).cloned());
        let computer = computer.expect("a state is in the directory of its member");
        let mut count = 0;
        let mut version = 1;
        let mut notes = Vec::new();
        if computer.files().kind(&path.join(FILE))?.is_some() {
            let file = computer.files().open(&path.join(FILE), Mode::Read)?;
            let mut bytes = vec![0; file.size()? as usize];
            file.read_exact_at(&mut bytes, 0)?;
            let (first, mut rest) = bytes.split_first_chunk().ok_or("the file is empty")?;
            count = u64::from_le_bytes(*first);
            version = (*rest.split_off_first().ok_or("there is no version")?).into();
            while let Some((len, more)) = rest.split_first_chunk() {
                let split = more.split_at_checked(u64::from_le_bytes(*len) as usize);
                let (note, more) = split.ok_or("a note is torn")?;
                notes.push(note.to_vec());
                rest = more;
            }
        }
        if notes.len() > 1 {
            computer.count("a start replays notes");
        }
        Ok(Self {
            count,
            version,
            flaw: Cell::default(),
            notes,
            computer,
            directory: path.to_owned(),
            release: PhantomData,
        })
    }

    fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        Ok(self.notes.clone())
    }

    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
        if note.number == 0 && !std::mem::take(&mut self.notes).is_empty() {
            self.computer.count("a note replaces the others");
        }
        assert_eq!(note.number, self.notes.len() as u64, "notes have no gap");
        self.notes.push(note.bytes.to_vec());
        if note.must_sync || self.computer.below(4) == 0 {
            let files = self.computer.files();
            let next = self.directory.join("next");
            self.write(&next)?;
            files.rename(&next, &self.directory.join(FILE))?;
            if note.must_sync {
                files.sync_directory(&self.directory)?;
            }
        }
        Ok(())
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        self.write(&directory.join(FILE))?;
        Ok(Rest::none())
    }
}
