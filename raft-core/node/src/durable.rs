//! State machines that keep their data on disk.

use std::fmt;
use std::path::Path;

use quorate_raft_core::{Entry, Payload, Position, Snapshot};

use crate::replicated::{Running, Started};
use crate::snapshots::{Folder, SnapshotData, SnapshotJob, first_after};
use crate::{Batch, Fault, Pace, Replicated, StartError, StoreError};

/// State that lives in a storage engine such as redb, SQLite or RocksDB. Pass it to a node as
/// [`Durable`].
///
/// It is opened in place after a restart, however large it is. The node decides which directory it
/// is in: a snapshot from another member is opened as a new state, in a new directory.
///
/// The node deletes a state only if it knows that such a snapshot has all its commands. After a
/// repair of the log, it may not know. Then the state moves to the folder `set-aside` beside the
/// log, and the node logs a warning. Nothing deletes that folder. The exception is a membership
/// that was written into a log by hand, which other members cannot detect: a snapshot then also
/// replaces a state with commands that this log lacked.
///
/// # Rules
///
/// 1. **The position is part of the data.** [`apply`](Self::apply) saves the position of the last
///    entry of the batch in the same transaction as its effects, also if the batch has no commands.
///    Otherwise, a crash skips a command or applies one twice.
/// 2. **A crash loses only the newest batches**, and none from before the last successful
///    [`sync`](Self::sync). The node applies the lost ones again.
/// 3. **An error is a fault of the disk, and stops the node.** A command that cannot succeed, such
///    as an invalid one, has a response that says so, and the same one on every member.
///
/// The result of a command must depend only on the commands before it, as for every
/// [`StateMachine`](crate::StateMachine).
pub trait DurableStateMachine: Send + 'static {
    /// The result of a command, for the caller who proposed it.
    type Response: Send + 'static;

    /// The position in the last batch that was saved. [`Position::ZERO`] in a new state. The node
    /// asks after it has opened the state.
    fn applied(&self) -> Result<Position, StoreError>;

    /// Applies a batch, and returns one response for each command. The batch need not be durable
    /// yet.
    fn apply(&mut self, batch: Batch<'_>) -> Result<Vec<Self::Response>, StoreError>;

    /// Makes everything durable that was applied. [`Durable::sync_every_bytes`] says how often the
    /// node calls it.
    fn sync(&mut self) -> Result<(), StoreError>;

    /// Copies the state into an empty directory, for a member that is too far behind. [`Durable`]
    /// can open the directory.
    ///
    /// The state machine applies nothing during this call. So fix the content of the copy here, for
    /// example with a read transaction, and return the slow part, which the node runs on another
    /// thread. The files need no sync. A hard link to a file that never changes saves the copying.
    ///
    /// The copy may have subfolders, also empty ones. It then may have 8 levels, 65,536 files and
    /// folders, and no symbolic link. Names are UTF-8 without backslashes. The node holds all files
    /// open while it sends them.
    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError>;

    /// Like [`StateMachine::digest`](crate::StateMachine::digest).
    fn digest(&self) -> Option<u64> {
        None
    }
}

/// The slow part of a [copy](DurableStateMachine::copy).
pub struct Rest(Box<Work>);

type Work = dyn FnOnce(&Pace) -> Result<(), StoreError> + Send;

impl Rest {
    /// `work` calls [`Pace::wrote`] after each piece, and passes on its error.
    pub fn new(work: impl FnOnce(&Pace) -> Result<(), StoreError> + Send + 'static) -> Self {
        Self(Box::new(work))
    }

    /// The copy is complete.
    pub fn none() -> Self {
        Self::new(|_| Ok(()))
    }

    /// Completes the copy. The node calls this.
    pub fn finish(self, pace: &Pace) -> Result<(), StoreError> {
        (self.0)(pace)
    }
}

impl fmt::Debug for Rest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rest").finish_non_exhaustive()
    }
}

type Open<D> = dyn Fn(&Path) -> Result<D, StoreError> + Send;

/// A [`DurableStateMachine`] as the state of a [`Node`](crate::Node).
pub struct Durable<D> {
    open: Box<Open<D>>,
    sync_every_bytes: usize,
}

impl<D: DurableStateMachine> Durable<D> {
    /// `open` opens the state in a directory, and creates it if the directory is empty.
    pub fn new(open: impl Fn(&Path) -> Result<D, StoreError> + Send + 'static) -> Self {
        Self {
            open: Box::new(open),
            sync_every_bytes: 4 << 20,
        }
    }

    /// [Syncs](DurableStateMachine::sync) the state after this many bytes of commands, and for each
    /// snapshot. 0 syncs after each batch. The default is 4 MiB.
    ///
    /// No command is applied during a sync. A B-tree such as redb writes a page for each changed
    /// value then, so fewer bytes make the pauses shorter, and more frequent.
    #[must_use]
    pub const fn sync_every_bytes(mut self, bytes: usize) -> Self {
        self.sync_every_bytes = bytes;
        self
    }
}

impl<D> fmt::Debug for Durable<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Durable").finish_non_exhaustive()
    }
}

impl<D: DurableStateMachine> Replicated for Durable<D> {
    type Response = D::Response;
    type View = D;

    fn start(
        self,
        folder: &Folder,
        newest: Option<&Snapshot>,
    ) -> Result<Started<Self>, StartError> {
        let failed = |error| StartError::State {
            directory: folder.states(),
            error,
        };
        Ok(Box::new(
            OnDisk::start(self, folder, newest).map_err(failed)?,
        ))
    }

    fn initial_snapshot(
        state: &mut D,
        folder: &Folder,
    ) -> Result<(Position, SnapshotJob), StoreError> {
        // The copy must end at the position of its snapshot.
        let position = first_after(state.applied()?.index);
        let payload = Payload::Empty;
        state.apply(Batch::new(&[Entry { position, payload }]))?;
        let rest = state.copy(&folder.begin_copy(position)?)?;
        Ok((position, SnapshotJob::Copy(rest)))
    }
}

/// Opens a state, and makes the names of its files durable. Many storage engines sync only the
/// files themselves.
fn open_in<D>(open: &Open<D>, folder: &Folder, directory: &Path) -> Result<D, StoreError> {
    let state = open(directory)?;
    folder.files().sync_directory(directory)?;
    Ok(state)
}

fn can_open<D: DurableStateMachine>(
    durable: &Durable<D>,
    folder: &Folder,
    origin: Position,
) -> bool {
    let applied = || open_in(&*durable.open, folder, &folder.state(origin)?)?.applied();
    applied().is_ok()
}

/// Whether a state that ends at `applied` has the entries of a snapshot, and later ones. A snapshot
/// with a higher term has other entries: a recovery has dropped those of the state.
pub(crate) fn is_ahead_of(applied: Position, snapshot: Position) -> bool {
    applied.index > snapshot.index && applied.term >= snapshot.term
}

/// An open state.
struct OnDisk<D> {
    state: D,
    applied: Position,
    /// The snapshot from which the state began. It names its directory.
    origin: Position,
    /// Whether the log has had the last entry of this state, since its last repair.
    is_confirmed: bool,
    unsynced_bytes: usize,
    durable: Durable<D>,
}

impl<D: DurableStateMachine> OnDisk<D> {
    fn start(
        durable: Durable<D>,
        folder: &Folder,
        newest: Option<&Snapshot>,
    ) -> Result<Self, StoreError> {
        // A repair can take a snapshot out of the log. The state that began with it is still the
        // newest one, and may have the only copy of its commands.
        let found = folder.newest_state()?;
        let Some(snapshot) = newest else {
            // A log that has lost nothing continues the state that began empty, if there is one.
            let began_empty = !folder.has_lost() && folder.has_state(Position::ZERO)?;
            let origin = found.filter(|_| !began_empty).unwrap_or(Position::ZERO);
            let state = Self::open(durable, folder, &folder.establish_state(origin)?, origin)?;
            state.check_reaches(folder, origin)?;
            folder.drop_other_states(origin, false)?;
            return Ok(state);
        };
        let position = snapshot.position;
        // Unless entries were lost, an older state has only entries that the snapshot has.
        let is_whole = !folder.has_lost() && !snapshot.membership.was_recovered();
        let state = match SnapshotData::decode(&snapshot.data)? {
            SnapshotData::InEngine { origin } => {
                let origin = match found {
                    Some(later) if later.index > position.index && !folder.has_state(origin)? => {
                        later
                    }
                    _ => origin,
                };
                Self::open(durable, folder, &folder.state(origin)?, origin)?
            }
            SnapshotData::Files(files) => match found.filter(|origin| *origin != position) {
                // An earlier process has kept this state, or has ended before it could replace it.
                // If it is older and unreadable, the snapshot takes its place, and it is set aside.
                Some(origin)
                    if origin.index >= position.index || can_open(&durable, folder, origin) =>
                {
                    let mut state = Self::open(durable, folder, &folder.state(origin)?, origin)?;
                    state.is_confirmed = is_whole || state.applied == Position::ZERO;
                    state.install(folder, snapshot)?;
                    state
                }
                unreadable => {
                    if unreadable.is_some() {
                        folder.set_states_aside()?;
                    }
                    Self::open(durable, folder, &folder.adopt(position, &files)?, position)?
                }
            },
            SnapshotData::Inline(_) => {
                return Err(
                    "the log has a snapshot of a state machine in memory. Start it with that one"
                        .into(),
                );
            }
        };
        state.check_reaches(folder, position.max(state.origin))?;
        folder.drop_other_states(state.origin, is_whole)?;
        Ok(state)
    }

    fn check_reaches(&self, folder: &Folder, durable: Position) -> Result<(), StoreError> {
        if self.applied.index >= durable.index {
            return Ok(());
        }
        Err(format!(
            "the state in {} ends at {}, but it was durable up to {durable}. Check the disk",
            folder.state(self.origin)?.display(),
            self.applied
        )
        .into())
    }

    fn open(
        durable: Durable<D>,
        folder: &Folder,
        directory: &Path,
        origin: Position,
    ) -> Result<Self, StoreError> {
        let state = open_in(&*durable.open, folder, directory)?;
        Ok(Self {
            applied: state.applied()?,
            state,
            origin,
            is_confirmed: false,
            unsynced_bytes: 0,
            durable,
        })
    }

    /// Replaces the state by a snapshot from the leader, unless the state already has its entries.
    fn install(&mut self, folder: &Folder, snapshot: &Snapshot) -> Result<(), StoreError> {
        let position = snapshot.position;
        let SnapshotData::Files(files) = SnapshotData::decode(&snapshot.data)? else {
            return Err("the snapshot is not from a durable state machine".into());
        };
        // The leader sends a snapshot because the log is short. After a repair, the state can be
        // further than the log.
        if self.origin == position || is_ahead_of(self.applied, position) {
            return Ok(folder.keep_unused(position, &files)?);
        }
        // The snapshot has all entries that this log has committed, and all earlier ones of its own
        // term. Any other entry of the state may have been dropped by a recovery.
        let is_redundant = self.applied.index <= position.index
            && (self.is_confirmed || self.applied.term == position.term);
        let directory = folder.adopt(position, &files)?;
        let state = open_in(&*self.durable.open, folder, &directory)?;
        let applied = state.applied()?;
        if applied != position {
            return Err(format!(
                "the snapshot at {position} contains a state that ends at {applied}: \
                 `DurableStateMachine::apply` must save the position of each batch"
            )
            .into());
        }
        self.state = state;
        self.applied = applied;
        self.origin = position;
        self.is_confirmed = true;
        self.unsynced_bytes = 0;
        folder.drop_other_states(position, is_redundant)?;
        Ok(())
    }

    fn sync(&mut self) -> Result<(), Fault> {
        self.unsynced_bytes = 0;
        self.state.sync().map_err(Fault::of_state("sync"))
    }
}

impl<D: DurableStateMachine> Running for OnDisk<D> {
    type Response = D::Response;
    type View = D;

    fn is_on_disk(&self) -> bool {
        true
    }

    fn applied(&self) -> Position {
        self.applied
    }

    fn confirm(&mut self) {
        self.is_confirmed = true;
    }

    fn view(&mut self) -> &mut D {
        &mut self.state
    }

    fn apply(&mut self, batch: Batch<'_>) -> Result<(usize, Vec<Self::Response>), Fault> {
        let responses = self
            .state
            .apply(batch)
            .map_err(Fault::of_state("apply commands"))?;
        self.applied = batch.last();
        self.is_confirmed = true;
        self.unsynced_bytes += batch
            .commands()
            .map(|(_, command)| command.len())
            .sum::<usize>();
        if self.unsynced_bytes >= self.durable.sync_every_bytes {
            self.sync()?;
        }
        Ok((batch.len(), responses))
    }

    fn save(&mut self) -> Result<SnapshotJob, Fault> {
        self.sync()?;
        let origin = self.origin;
        Ok(SnapshotJob::MetadataOnly(SnapshotData::InEngine { origin }))
    }

    fn copy(&mut self, folder: &Folder) -> SnapshotJob {
        let begun = folder.begin_copy(self.applied).map_err(StoreError::from);
        let copied = begun.and_then(|directory| self.state.copy(&directory));
        // The disk may be full. The node goes on without a copy, and tries again later.
        SnapshotJob::Copy(copied.unwrap_or_else(|error| Rest::new(|_| Err(error))))
    }

    fn restore(&mut self, folder: &Folder, snapshot: &Snapshot) -> Result<(), Fault> {
        self.install(folder, snapshot)
            .map_err(Fault::of_state("open a snapshot"))
    }

    fn digest(&self) -> Option<u64> {
        self.state.digest()
    }
}
