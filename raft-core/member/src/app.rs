//! The traits of the application.

use std::any::{TypeId, type_name};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::SystemTime;

use quorate_raft_node::{Frozen, Rest, StoreError};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec::{self, Encoding};
use crate::snapshot::{self, ReadBack};
use crate::{Context, Handles};

/// Every member must be able to read a snapshot on the stack of its apply thread.
pub(crate) const MAX_STATE_DEPTH: usize = 256;

thread_local! {
    /// The last type that has run the default of [`App::upgrade`]. That changes nothing, and so
    /// must end no stream of changes.
    pub(crate) static WITHOUT_MIGRATION: Cell<Option<TypeId>> = const { Cell::new(None) };
}

/// Your state, and what a command does to it. Every member applies the same commands in the same
/// order.
///
/// A type that also has `Default`, `Serialize` and `Deserialize` lives in memory, and needs nothing
/// else. All members begin with the first leader's `Default`, if that has at most 1 MiB. For a
/// state in a storage engine, implement [`Stored`].
///
/// The result of a command must depend only on the state, the command and its [`Context`]. So take
/// the time and random numbers from [`apply_in`](Self::apply_in), and let nothing depend on the
/// order of a `HashMap`. [`Member::verify`](crate::Member::verify) says how to detect
/// nondeterminism.
///
/// # Upgrades
///
/// During a rolling upgrade, old and new members apply the same log. So never change what an
/// existing command does. Add a variant or a field, raise [`VERSION`](Self::VERSION), let
/// [`since`](Self::since) say which commands are old, and set each new field of the state in
/// [`upgrade`](Self::upgrade):
///
/// ```
/// # use quorate_raft::{App, StoreError};
/// # use serde::{Deserialize, Serialize};
/// #[derive(Default, Deserialize, Serialize)]
/// struct Counter {
///     value: u64,
///     #[serde(default)]
///     resets_left: u64, // new
/// }
///
/// #[derive(Deserialize, Serialize)]
/// enum Command {
///     Increment,
///     Reset, // new
/// }
///
/// impl App for Counter {
///     const VERSION: u32 = 2;
///
///     fn since(command: &Command) -> u32 {
///         match command {
///             Command::Increment => 1,
///             Command::Reset => 2,
///         }
///     }
///
///     fn upgrade(&mut self, to: u32) -> Result<(), StoreError> {
///         if to == 2 {
///             self.resets_left = 100;
///         }
///         Ok(())
///     }
///     // ...
/// #     type Command = Command;
/// #     type Response = ();
/// #     fn apply(&mut self, _: Command) -> Result<(), StoreError> { Ok(()) }
/// }
/// ```
///
/// **Call [`check_upgrades`](crate::check_upgrades) in a unit test.** It names the field that
/// breaks one of the rules about types below.
///
/// * A new command fails with [`Error::NeedsUpgrade`](crate::Error::NeedsUpgrade) until every
///   member has announced its version. From then on, a program with a lower version stops. To allow
///   a rollback, roll out with [`Settings::hold_version`](crate::Settings::hold_version) first. A
///   new cluster begins at version 1, so all its initial members must run once before it accepts
///   newer commands.
/// * Until the cluster has the version of a member's program, that member first shows each command
///   to a member of the cluster's version, which costs a round trip. If that one cannot read the
///   command, or its [`check`](Self::check) refuses it, the write fails with
///   [`Error::Refused`](crate::Error::Refused), which names the field or the variant. So one new
///   member cannot stop the old ones.
/// * While no member of the cluster's version answers, a command passes only if one has accepted
///   the same variants and field names. Any other command waits, and fails with `NeedsUpgrade` at
///   its timeout. A silent member counts as old unless a running member has seen its newer program.
///   When no old member is left, all commands pass, also those that prevent a rollback.
/// * Until `upgrade` sets it, a new field can differ between the members, also for a query: each
///   has started the new program at another entry.
/// * If you forget to raise the version, an old member stops at the first variant or field that it
///   does not know. After an upgrade, it continues there. Serde hides unknown fields inside
///   `flatten`, `untagged` and `tag`, and unknown variants with `other`. With these attributes,
///   only the version protects you.
/// * A new field of a command needs `#[serde(default, skip_serializing_if = "...")]`, and one of
///   the state needs `#[serde(default)]`. Add no element to a tuple.
/// * Never remove or rename a variant or a field: the log and the snapshots still have the name.
///   Their order does not matter. **`alias` does not make a rename safe.** It lets the new program
///   read the old name, but the old program does not know the new one.
/// * After a rollback, the old program skips the fields that a newer version has added to the
///   state. It refuses a snapshot that has an unknown field and also lacks a field, because that
///   looks like a rename. A field is lacking if the program writes it when it saves that state
///   again. So add no `skip_serializing_if` to an existing field.
/// * Any change of [`Response`](Self::Response) needs a new version. Old and new callers read the
///   responses of all members, so a new field of it needs `#[serde(default)]`.
/// * Raise the version before a command returns another value, such as a reworded error. Otherwise
///   the members that return the rarer value count as [diverged](crate::Member::verify). The same
///   holds for a new field of the state whose value depends on the commands.
///
/// # Encoding
///
/// Commands, responses and a state in memory are saved as MessagePack, extended so that
/// `Some(None)` and a JSON `null` in an `Option` come back as they were. A command is refused if
/// it would encode differently after it was read back. That check cannot see what serde never
/// writes: a field with `skip` or `skip_serializing`, or the fraction that `ts_seconds` drops, is
/// lost on all members alike. In a response or a state, an `untagged` enum comes back as its first
/// variant that fits, as in JSON. A `Vec<u8>` is a list of numbers, and `bytes::Bytes` is faster.
///
/// `serde_json::value::RawValue` works only with JSON, so use a `String` or a `Value` instead. In a
/// command, it is refused. In a response or a state, it cannot be read back, so snapshots and
/// backups fail.
///
/// Serde cannot read an integer of 128 bits under `tag`, `flatten` or `untagged`. A
/// `deserialize_with` that adds an outer `Some` fails beside a plain `Some(None)` in the same
/// value.
///
/// # Snapshots
///
/// A state in memory may be nested 256 levels deep. Each snapshot is read back before it replaces
/// the log. The state can be unreadable, or come back changed, for example because
/// `skip_serializing_if` leaves out a value that is not the field's `default`. Then the member
/// keeps its log, logs an error, and [needs attention](crate::Roster::verdict) until a snapshot
/// succeeds. It stays ready, because the other members have the same state. A backup of such a
/// state fails, and so does a bootstrap with it.
///
/// A member also tries a snapshot after each start, when it has applied its log. It is
/// [ready](crate::Roster::ready) only after a snapshot has passed. So a rollout halts at the first
/// member whose program cannot save the state. With a large state, `ready` can time out before the
/// check has ended, so call it again. That check uses no disk: it needs memory for the encoded
/// state, beside that for reading back.
///
/// The order of a map, a set or a list does not count as a change, and neither does a field that
/// serde never writes. For a type that changes on purpose, set
/// [`SNAPSHOTS_MAY_CHANGE_STATE`](Self::SNAPSHOTS_MAY_CHANGE_STATE). Reading back needs memory for
/// a second state: see [`Settings::max_read_back_bytes`](crate::Settings::max_read_back_bytes).
pub trait App: Sized + Send + 'static {
    /// A change of the state, nested at most 64 levels deep. It has at most 1 MiB when encoded,
    /// unless [`Settings::tune`](crate::Settings::tune) raises `raft.max_command_bytes`. That
    /// limit must stay 1 KiB below 16 MiB, which is the size of the largest message.
    type Command: Serialize + DeserializeOwned + Send + 'static;
    /// The result of a command, for its caller.
    type Response: Serialize + DeserializeOwned + Send + 'static;

    /// The version of the commands, from 1: see [Upgrades](Self#upgrades).
    const VERSION: u32 = 1;

    /// Whether a member uses a [snapshot](Self#snapshots) from which the state comes back changed.
    /// The default is `false`.
    ///
    /// Set it for a type whose encoding changes on purpose, such as a `HashSet` that is saved as
    /// one string. **No other change is noticed then**, so a member that restarts can lose data. An
    /// unreadable snapshot is still not used. A field with `skip_deserializing` makes it
    /// unreadable, so give a cache `skip`.
    const SNAPSHOTS_MAY_CHANGE_STATE: bool = false;

    /// Applies a committed command. **Implement this or [`apply_in`](Self::apply_in).**
    ///
    /// A command that cannot succeed has a response that says so. An error is a fault of the disk,
    /// and stops this member, like a panic. **If the command has caused it, all members stop**,
    /// until they get a program that responds to it. So never use `?` on bad input.
    ///
    /// With neither method, the first command stops all members with an error that names the type.
    /// One write to [`Member::for_test`](crate::Member::for_test) finds that mistake.
    fn apply(&mut self, command: Self::Command) -> Result<Self::Response, StoreError> {
        let _ = command;
        Err(missing::<Self>("App::apply", "App::apply_in"))
    }

    /// [`apply`](Self::apply) with an index, a time and a seed. A member calls only this method,
    /// whose default calls `apply`.
    ///
    /// ```
    /// # use std::collections::BTreeMap;
    /// # use std::time::{Duration, SystemTime};
    /// # use quorate_raft::{App, Context, StoreError};
    /// struct Tickets(BTreeMap<u64, SystemTime>);
    ///
    /// impl App for Tickets {
    ///     type Command = ();
    ///     type Response = u64;
    ///
    ///     fn apply_in(&mut self, (): (), context: &Context) -> Result<u64, StoreError> {
    ///         self.0.retain(|_, end| *end > context.time());
    ///         self.0.insert(context.seed(), context.time() + Duration::from_secs(60));
    ///         Ok(context.seed())
    ///     }
    /// }
    /// ```
    fn apply_in(
        &mut self,
        command: Self::Command,
        context: &Context,
    ) -> Result<Self::Response, StoreError> {
        let _ = context;
        self.apply(command)
    }

    /// Refuses a bad command before it reaches the log: the write fails with
    /// [`Error::Refused`](crate::Error::Refused) and this text. Both a client and its member check.
    /// Commands that are in the log already are not checked again. The repetition of a
    /// [numbered](Self::number) one is, so a stricter check can refuse it although it has run.
    fn check(command: &Self::Command) -> Result<(), String> {
        let _ = command;
        Ok(())
    }

    /// Migrates the state from the version before `to`. It runs once for each version, on all
    /// members at the entry at which the cluster reaches it. The rules of [`apply`](Self::apply)
    /// hold, and streams of [changes](crate::Changes) end here.
    ///
    /// A new cluster runs it for each version from 2. One with a
    /// [given first state](crate::Member::found) begins at the version that its initial member
    /// announces. Never change a migration that a cluster has run.
    fn upgrade(&mut self, to: u32) -> Result<(), StoreError> {
        let _ = to;
        WITHOUT_MIGRATION.set(Some(TypeId::of::<Self>()));
        Ok(())
    }

    /// Answers [`Client::read`](crate::Client::read), without the log. `None`, the default, refuses
    /// the command.
    fn query(&self, command: &Self::Command) -> Result<Option<Self::Response>, StoreError> {
        let _ = command;
        Ok(None)
    }

    /// [`query`](Self::query) with the [time](Context::time) of the newest command. A member calls
    /// only this method, whose default calls `query`.
    ///
    /// A query that hides what has expired at this time agrees with every command and every other
    /// member, which one with the local clock would not. The time advances only with commands. So
    /// let [the leader](crate::Member::while_leading) write one now and then, which also deletes:
    ///
    /// ```
    /// # use std::collections::BTreeMap;
    /// # use std::time::{Duration, SystemTime};
    /// # use quorate_raft::{App, Context, StoreError};
    /// /// The end of each session, by its name.
    /// struct Sessions(BTreeMap<String, SystemTime>);
    ///
    /// #[derive(serde::Deserialize, serde::Serialize)]
    /// enum Command {
    ///     Renew(String, Duration),
    ///     IsAlive(String),
    ///     Sweep,
    /// }
    ///
    /// impl App for Sessions {
    ///     type Command = Command;
    ///     type Response = bool;
    ///
    ///     fn apply_in(&mut self, command: Command, context: &Context) -> Result<bool, StoreError> {
    ///         match command {
    ///             Command::Renew(name, ttl) => {
    ///                 let end = context.time().checked_add(ttl);
    ///                 return Ok(end.map(|end| self.0.insert(name, end)).is_some());
    ///             }
    ///             Command::Sweep => self.0.retain(|_, end| *end > context.time()),
    ///             Command::IsAlive(_) => {}
    ///         }
    ///         Ok(false)
    ///     }
    ///
    ///     fn query_in(&self, query: &Command, time: SystemTime) -> Result<Option<bool>, StoreError> {
    ///         let Command::IsAlive(name) = query else { return Ok(None) };
    ///         Ok(Some(self.0.get(name).is_some_and(|end| *end > time)))
    ///     }
    /// }
    /// ```
    fn query_in(
        &self,
        command: &Self::Command,
        time: SystemTime,
    ) -> Result<Option<Self::Response>, StoreError> {
        let _ = time;
        self.query(command)
    }

    /// Takes values of the program from the [`Handles`], which have an example. A member calls it
    /// on each state before it uses that state: after a start, and after each snapshot from another
    /// member. It must change nothing that is replicated. An error stops the member.
    fn attach(&mut self, handles: &Handles) -> Result<(), StoreError> {
        let _ = handles;
        Ok(())
    }

    /// A copy of a state in memory that later commands do not change. Another thread encodes it for
    /// a snapshot or a backup, and hashes it for a [comparison](crate::Settings::verify_every).
    /// With `None`, the default, commands wait until the state is encoded.
    ///
    /// Return `Some(self.clone())` if a clone shares its data, as the maps of the crate `imbl` do.
    /// With one `Arc` around the whole state, the next command would copy all of it. **Share
    /// nothing that changes in place**, such as an `Arc<Mutex<_>>`.
    fn cheap_copy(&self) -> Option<Self> {
        None
    }

    /// The first [`VERSION`](Self::VERSION) that can apply a command. By default, every command
    /// needs the current version.
    fn since(command: &Self::Command) -> u32 {
        let _ = command;
        Self::VERSION
    }

    /// The id of the command's writer, and a number that grows with each of its commands. `None` by
    /// default.
    ///
    /// A write runs once within one call. With a number, it also runs once if a new call repeats
    /// it, for example after the writer has restarted: the call returns the first response. A
    /// writer sends its next command only after the answer to the last one. A lower number fails
    /// with [`Error::NumberUsed`](crate::Error::NumberUsed). So does the same number if the command
    /// has other bytes, which a fresh time or id, a `HashMap` or a `HashSet` in it can cause.
    ///
    /// The members remember the newest number of 16,384 writers for good, with responses of up to 4
    /// KiB. Further writers are refused. So give a writer the same id at each start.
    fn number(command: &Self::Command) -> Option<(u64, u64)> {
        let _ = command;
        None
    }
}

/// An [`App`] in a storage engine, such as redb, SQLite or an LSM tree. It is opened in place after
/// a restart, however large it is.
///
/// An `App` in memory has this trait already.
///
/// [`apply`](App::apply) works inside a transaction, which [`commit`](Self::commit) ends. The
/// transaction also saves a [`Note`], in which the member records its last applied entry and its
/// responses. So after a crash, no command is skipped or applied twice. Reads run only between
/// two transactions.
///
/// An error is a fault of the disk, and stops this member. `raft-core/recipes` in the
/// repository has complete programs on redb, SQLite and fjall. **Call
/// [`check_stored`](crate::check_stored) in a test**: a mistake in `copy` otherwise shows only when
/// a member is replaced.
///
/// # An engine without transactions
///
/// A restart must find the state exactly as it was at one `commit`, which is the last one with
/// [`must_sync`](Note::must_sync) or a later one. The member replays the rest from its log. An
/// engine needs no transactions for that:
///
/// | the engine has | `apply` | `commit` | `open` |
/// |---|---|---|---|
/// | atomic batches, as LSM trees do | collects the changes in a map, which it also reads first | writes them and the note as one batch | |
/// | an append-only file | appends | appends the note | cuts the file after the last note |
/// | only snapshots | changes the state in memory | with `must_sync`, saves the state and the notes | loads them |
///
/// This is the last kind. [`Settings::sync_every_bytes`](crate::Settings::sync_every_bytes) says
/// how often it saves.
///
/// ```
/// use std::collections::BTreeMap;
/// use std::fs::{self, File};
/// use std::io::Write;
/// use std::path::{Path, PathBuf};
///
/// use quorate_raft::{App, Note, Rest, StoreError, Stored, check_stored};
///
/// struct Stock {
///     directory: PathBuf,
///     counts: BTreeMap<String, u64>,
///     notes: Vec<Vec<u8>>,
/// }
///
/// impl App for Stock {
///     type Command = String;
///     type Response = u64;
///
///     fn apply(&mut self, item: String) -> Result<u64, StoreError> {
///         let count = self.counts.entry(item).or_default();
///         *count += 1;
///         Ok(*count)
///     }
/// }
///
/// impl Stored for Stock {
///     fn open(directory: &Path) -> Result<Self, StoreError> {
///         let file = directory.join("stock.json");
///         let (counts, notes) = if file.try_exists()? {
///             serde_json::from_slice(&fs::read(file)?)?
///         } else {
///             Default::default()
///         };
///         Ok(Self { directory: directory.to_owned(), counts, notes })
///     }
///
///     fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
///         Ok(self.notes.clone())
///     }
///
///     fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
///         if note.number == 0 {
///             self.notes.clear();
///         }
///         self.notes.push(note.bytes.to_vec());
///         if note.must_sync {
///             // The rename replaces the counts and the notes in one step.
///             let new = self.directory.join("new.json");
///             let mut file = File::create(&new)?;
///             file.write_all(&serde_json::to_vec(&(&self.counts, &self.notes))?)?;
///             file.sync_all()?;
///             fs::rename(new, self.directory.join("stock.json"))?;
///             #[cfg(unix)]
///             File::open(&self.directory)?.sync_all()?;
///         }
///         Ok(())
///     }
///
///     fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
///         // The file in `self.directory` can be older than the state.
///         let bytes = serde_json::to_vec(&(&self.counts, &self.notes))?;
///         let file = directory.join("stock.json");
///         Ok(Rest::new(move |_| Ok(fs::write(file, bytes)?)))
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), StoreError> {
/// // In a test:
/// check_stored(|number| format!("item {}", number % 7), |it: &Stock| it.counts.clone()).await
/// # }
/// ```
///
/// # Async engines and long queries
///
/// The member calls these methods and `apply` on threads of its own. So they can wait for an async
/// engine with `Handle::block_on`. Pass the `tokio::runtime::Handle` in the [`Handles`], and let no
/// view of [`read_inline`](crate::Member::read_inline) wait that way.
///
/// Commands wait while the view of a [read](crate::Member::read) runs. So let the view only return
/// a read transaction or a snapshot of the engine, and query that afterwards, on any thread. The
/// result is as current as the level of the read. A member that receives a snapshot closes its old
/// state, so such a query can fail: repeat the read then.
///
/// `raft-core/recipes/metadata` has a whole service that reads this way.
pub trait Stored: App {
    #[doc(hidden)]
    const IN_MEMORY: Option<InMemory<Self>> = None;

    /// Opens the state in a directory, and creates it if the directory is empty. The member chooses
    /// the directory. **Implement this or [`open_with`](Self::open_with).** With neither, the start
    /// of a member fails.
    fn open(directory: &Path) -> Result<Self, StoreError> {
        let _ = directory;
        Err(missing::<Self>("Stored::open", "Stored::open_with"))
    }

    /// [`open`](Self::open) with the values of the program. A member calls only this method, whose
    /// default calls `open`. All replicated data must be in `directory`.
    fn open_with(directory: &Path, handles: &Handles) -> Result<Self, StoreError> {
        let _ = handles;
        Self::open(directory)
    }

    /// The bytes of all saved notes, ordered by their numbers.
    fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError>;

    /// Saves the note and the effects of all commands since the last call **in one transaction**.
    /// There may be no commands.
    ///
    /// A crash may lose the newest transactions, but none up to the last note with
    /// [`must_sync`](Note::must_sync). That includes the names of new files and folders. If damage
    /// can take transactions from the middle, `open` must notice that, and fail.
    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError>;

    /// Copies the state with its notes into an empty directory, for a member that joins or is far
    /// behind.
    ///
    /// No command is applied during this call. So fix the content here, for example with a read
    /// transaction, and return the slow part. The copy must have every commit so far, also those
    /// without `must_sync`. Its files need no sync. A hard link to a file that never changes, such
    /// as a table of an LSM tree, saves the copying.
    ///
    /// The copy may have subfolders, also empty ones. It then may have 8 levels, 65,536 files and
    /// folders, and no symbolic link. Names are UTF-8 without backslashes, and a backup takes 4 MiB
    /// of them.
    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError>;
}

/// The error of a default method. A check at build time would also refuse a wrapper that forwards
/// both methods to a type that has only one.
fn missing<A>(method: &str, alternative: &str) -> StoreError {
    let name = type_name::<A>();
    format!("`{name}` has no `{method}`: implement it, or implement and call `{alternative}`")
        .into()
}

/// What a member saves in each transaction of a [`Stored`] state.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Note<'a> {
    /// One more than that of the note before, or 0. **At 0, delete all other notes.**
    pub number: u64,
    /// Save them unchanged. They have the responses that are kept for retries, so with many
    /// short-lived clients a note can reach 256 MiB. [`Client::close`](crate::Client::close)
    /// prevents that.
    pub bytes: &'a [u8],
    /// Whether this transaction and all before it must be durable when `commit` returns.
    /// [`Settings::sync_every_bytes`](crate::Settings::sync_every_bytes) sets how often that is.
    pub must_sync: bool,
}

/// How a state in memory begins, and becomes bytes and back.
#[derive(Debug)]
pub struct InMemory<A> {
    pub(crate) create: fn() -> A,
    pub(crate) write: fn(Encoding, &mut Vec<u8>, &A) -> Result<(), String>,
    pub(crate) freeze: fn(&A, Encoding, Vec<u8>, ReadBack) -> Frozen,
    pub(crate) hash: fn(&A) -> Result<u64, String>,
    pub(crate) compare: fn(&A, codec::TimeLeft<'_>) -> Result<codec::Hashed, String>,
    /// Takes the [`App::VERSION`] of the writer.
    pub(crate) read: fn(&[u8], u32) -> Result<A, String>,
    pub(crate) names: fn(&[u8]) -> Option<BTreeSet<String>>,
}

/// What to do with a field that the state does not know.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Unknown {
    Skip,
    Refuse,
}

/// The state is in memory. Snapshots save it, so these methods have nothing to do.
impl<A: App + Default + Serialize + DeserializeOwned> Stored for A {
    const IN_MEMORY: Option<InMemory<Self>> = Some(InMemory {
        create: Self::default,
        write: codec::write_readable,
        freeze: snapshot::freeze,
        hash: codec::hash,
        compare: codec::hash_state,
        read: snapshot::read,
        names: codec::names::<A>,
    });

    fn open(_: &Path) -> Result<Self, StoreError> {
        Ok(Self::default())
    }

    fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        Ok(Vec::new())
    }

    fn commit(&mut self, _: Note<'_>) -> Result<(), StoreError> {
        Ok(())
    }

    fn copy(&mut self, _: &Path) -> Result<Rest, StoreError> {
        Ok(Rest::none())
    }
}
