//! Bootstrapping a cluster with a first state, from a backup or from the program.
//!
//! One node *prepares* its log: a snapshot has the state, and names no other member. So every other
//! member receives the state from there. Nobody has seen a prepared log before the bootstrap, so
//! each start discards it and begins again.

use std::future::pending;
use std::path::Path;
use std::sync::Arc;

use quorate_raft_node::env::{Env, System};
use quorate_raft_node::{Config, Log, NodeId, Status, StoreError, prepare_log};

use super::desk::AWAITS_SECOND_VOTER;
use crate::backup::Scratch;
use crate::backup::restore::Saved;
use crate::local::Local;
use crate::replica::{Replica, State};
use crate::{Error, Handles, InitMode, Member, Settings, Stored};

impl<A: Stored> Member<A> {
    /// Starts a member whose new cluster begins with the state `first`, for example with the data
    /// of another system. Without such data, use [`start`](Self::start).
    ///
    /// **Call it on the voter with the lowest id**, and `start` on the others. The cluster gets
    /// that member's value when [`Admin::init`](crate::Admin::init) creates it, and all other
    /// values are dropped. `init` is refused if another member has a value, while the lowest one
    /// has none, or has the `Default` of a state in memory. It cannot tell whether a state on disk
    /// is empty: if the lowest member has one, it only logs a warning for the others.
    ///
    /// A member that has data or finds a cluster drops `first`, so the same call is right for every
    /// start. A backup takes precedence. With a list of initial members instead of `init`, all of
    /// them need this call, and the rules of [`Settings::restore`] apply.
    ///
    /// The cluster begins at the version that this lowest member announces. It refuses a member
    /// with an older program or a lower [`hold_version`](Settings::hold_version). `first` must be a
    /// state of that version. Only the `Default` of a state in memory gets the
    /// [migrations](crate::App::upgrade), as it does in [`start`](Self::start).
    ///
    /// Open a state on disk outside of the member's directory. It gets a note, and is then copied.
    /// If your state waits with `Handle::block_on`, fill it inside `spawn_blocking`.
    pub async fn found(settings: Settings, first: A) -> Result<Self, Error> {
        Self::start_with(settings, First::of(Some(first))).await
    }

    /// Like [`start`](Self::start), but [`Init::from`](crate::Init::from) or [`Settings::restore`]
    /// names a backup of the type `Old`. This moves a state from memory to disk, or to another
    /// storage engine.
    ///
    /// `convert` fills an empty state, which is then committed. The cluster keeps its version and
    /// the writers' numbers, so both types need the same commands and responses. If just one of the
    /// types lives in memory, the call also restores backups of the new type.
    pub async fn found_from<Old: Stored>(
        settings: Settings,
        convert: impl FnOnce(&Old, &mut A) -> Result<(), StoreError> + Send + 'static,
    ) -> Result<Self, Error> {
        let mut convert = Some(convert);
        let mut first = First::of::<A>(None);
        first.load = Box::new(move |saved, folder, handles| {
            saved.convert(folder, handles, |old, new| {
                let used = "an earlier attempt has used the conversion. Restart this member";
                convert.take().ok_or(used)?(old, new)
            })
        });
        Self::start_with(settings, first).await
    }

    /// Starts the only member of a cluster with the state `first`, for a unit test. It listens on
    /// a free port of this machine. Its temporary directory ends with it, or with the runtime.
    ///
    /// As in [`found`](Self::found), the `Default` of a state in memory gets the migrations. On any
    /// other state, call [`App::upgrade`](crate::App::upgrade) yourself if it needs that.
    ///
    /// ```
    /// # use quorate_raft::{App, Client, ClientSettings, Error, Member, StoreError};
    /// # #[derive(Default, serde::Deserialize, serde::Serialize)]
    /// # struct Counter(u64);
    /// # impl App for Counter {
    /// #     type Command = u64;
    /// #     type Response = u64;
    /// #     fn apply(&mut self, more: u64) -> Result<u64, StoreError> { self.0 += more; Ok(self.0) }
    /// # }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Error> {
    /// let member = Member::for_test(Counter(40)).await;
    /// let client = Client::<Counter>::new(ClientSettings::new([member.address()]))?;
    /// assert_eq!(client.write(2).await?, 42);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Panics
    ///
    /// If the member cannot start.
    pub async fn for_test(first: A) -> Self {
        Self::for_test_with(first, Handles::default()).await
    }

    /// Like [`for_test`](Self::for_test), for a state that needs [`Handles`].
    pub async fn for_test_with(first: A, handles: Handles) -> Self {
        let prefix = std::env::temp_dir().join("quorate-test");
        let data = Scratch::new(&*System::without_runtime(), &prefix);
        let mut settings = Settings::new(NodeId(1), &data.path, "127.0.0.1:0");
        settings.founders = [(settings.id, settings.listen.clone())].into();
        settings.handles = handles;
        let member = Self::found(settings, first).await;
        let member = member.expect("the member of a test starts");
        member.local().spawn(Box::pin(async move {
            let _data = data;
            pending::<()>().await;
        }));
        let node = &member.local().node;
        // This skips the wait for members of an earlier cluster.
        let _ = node.campaign().await;
        node.leader().await.expect("the only member leads");
        member
    }
}

impl Local {
    /// Fails while a new cluster has so few voters that one lost disk would lose writes, and one
    /// program could raise the version. It has no sessions yet, so a check of new ones holds back
    /// all writes.
    pub(crate) fn check_founded(&self) -> Result<(), String> {
        self.roster.check_second_voter()?;
        let raft = self.roster.status().raft;
        // A learner cannot know whether the only voter waits for it, and would relay its writes. A
        // read replica is added only after that wait.
        let voters = raft.membership.voters().members();
        let may_be_awaited = voters != [raft.id] && !raft.membership.is_read_replica(raft.id);
        if self.settings.init == InitMode::Manual && voters.len() < 2 && may_be_awaited {
            return Err(AWAITS_SECOND_VOTER.to_owned());
        }
        let needed = self.settings.founders.len() / 2 + 1;
        // An operator may make the cluster smaller.
        let founders = self.settings.founders.keys();
        let demoted = founders.filter(|id| raft.membership.is_read_replica(**id));
        let count = voters.len() + raft.membership.removed().len() + demoted.count();
        if !self.settings.has_first_state || count >= needed || raft.previous_cluster.is_some() {
            return Ok(());
        }
        Err(format!(
            "the new cluster takes no writes until {needed} members vote. Check that all initial \
             members run and reach each other"
        ))
    }
}

impl Settings {
    /// The initial members that have yet to join. Each may have an older program, or hold its
    /// version.
    pub(crate) fn awaited_founders(&self, raft: &Status) -> Vec<NodeId> {
        let known = [raft.membership.members(), raft.membership.removed()].concat();
        let is_early = raft.previous_cluster.is_none() && known.len() < self.founders.len();
        let is_awaited = |id: &NodeId| self.has_first_state && is_early && !known.contains(id);
        self.founders.keys().copied().filter(is_awaited).collect()
    }
}

/// The program's state and version, and where a first state can come from.
pub(crate) struct First {
    pub(super) version: u32,
    value: Option<Replica>,
    load: Box<Load>,
}

type Load = dyn FnMut(&Saved, &Scratch, &Handles) -> Result<Replica, StoreError> + Send;

impl First {
    pub(crate) fn of<A: Stored>(value: Option<A>) -> Self {
        Self {
            version: A::VERSION,
            value: value.map(Replica::first),
            load: Box::new(Saved::load::<A>),
        }
    }

    pub(super) const fn has_value(&self) -> bool {
        self.value.is_some()
    }

    /// Whether it has a value that may differ from a new state.
    pub(super) fn has_data(&self) -> bool {
        self.value.as_ref().is_some_and(|first| !first.is_default())
    }

    /// Reads a backup as the first state of a new cluster or group, and also returns its checksum.
    /// A state on disk lives in `folder`. The fencing tokens continue above `after`.
    pub(crate) fn restore(
        &mut self,
        env: &dyn Env,
        settings: &Settings,
        path: &Path,
        after: Option<u64>,
        folder: &Scratch,
    ) -> Result<(Replica, u32), StoreError> {
        let loaded = Saved::open(&**env.files(), path).and_then(|saved| {
            saved.check_version(settings.held(self.version))?;
            let mut first = (self.load)(&saved, folder, &settings.handles)?;
            saved.renew(&mut first, env.wall().as_nanos() / 1_000, after)?;
            Ok((first, saved.checksum))
        });
        let file = path.display();
        let loaded = loaded.map_err(|error| format!("cannot restore {file}: {error}"))?;
        tracing::warn!(%file, "a new cluster begins with this backup, without later commands");
        Ok(loaded)
    }

    /// Reads the `backup`, or else takes the value, and writes it to the `target` if there is one.
    /// Returns the checksum of the backup, or 0. The fencing tokens continue above `after`.
    pub(super) fn prepare(
        &mut self,
        env: &Arc<dyn Env>,
        settings: &Settings,
        backup: Option<&Path>,
        after: Option<u64>,
        target: Option<(&mut Log, &Config)>,
    ) -> Result<u32, StoreError> {
        let version = settings.held(self.version);
        let folder = Scratch::folder(&**env, &settings.data)?;
        let mut restored;
        let mut checksum = 0;
        let first = if let Some(path) = backup {
            (restored, checksum) = self.restore(&**env, settings, path, after, &folder)?;
            &mut restored
        } else {
            let first = self.value.as_mut().ok_or("there is no first state")?;
            first.become_first(version, &settings.handles)?;
            first.control.found(version);
            first
        };
        if let Some((log, config)) = target {
            let last = first.notes.applied.index;
            let prepared = prepare_log::<State>(env, log, config, last, first);
            prepared.map_err(|error| format!("cannot save the first state: {error}"))?;
        }
        Ok(checksum)
    }
}
