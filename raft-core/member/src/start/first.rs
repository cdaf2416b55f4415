//! Founding a cluster with a first state, from a backup or from the program.
//!
//! 1. An empty founder asks the others once. If they have a cluster, it joins that one.
//! 2. The founder with the lowest id *prepares* its log: a snapshot has the state, and names no
//!    other member. So every other member receives the state from there.
//! 3. It founds the cluster when all founders have answered that they are empty and have the same
//!    backup. They then join.
//! 4. When a majority of them votes, the cluster takes writes.
//!
//! Nobody has seen a prepared log before step 3, so each start discards it and begins again.

use std::future::pending;

use quorate_raft_node::env::System;
use quorate_raft_node::{Config, Durable, NodeId, Status, StoreError, prepare_log};

use super::Directory;
use crate::any_node::on_node;
use crate::backup::Scratch;
use crate::backup::restore::Saved;
use crate::local::Local;
use crate::replica::{Replica, State};
use crate::settings::Beginning;
use crate::{Error, Member, Settings, Stored};

impl<A: Stored> Member<A> {
    /// Like [`start`](Self::start), but a new cluster begins with the state `first`, for example
    /// with the data of another system.
    ///
    /// Call it on all founders. Every member gets the value of the founder with the lowest id. A
    /// member that has data or finds a cluster drops `first`, so the same call is right for every
    /// start. The rules of [`Settings::restore`] apply, and a backup there takes precedence.
    ///
    /// The cluster begins at the version that this lowest founder announces. It refuses a founder
    /// with an older program or a lower [`hold_version`](Settings::hold_version).
    ///
    /// Open a state on disk outside of the member's directory. It gets a note, and is then copied.
    pub async fn found(settings: Settings, first: A) -> Result<Self, Error> {
        Self::start_with(settings, First::of(Some(first))).await
    }

    /// Like [`start`](Self::start), but [`Settings::restore`] names a backup of the type `Old`.
    /// This moves a state from memory to disk, or to another storage engine.
    ///
    /// `convert` fills an empty state, which is then committed. The cluster keeps its version and
    /// the writers' numbers, so both types need the same commands and responses. If just one of the
    /// types lives in memory, the call also restores backups of the new type.
    pub async fn found_from<Old: Stored>(
        settings: Settings,
        convert: impl FnOnce(&Old, &mut A) -> Result<(), StoreError> + Send + 'static,
    ) -> Result<Self, Error> {
        let load: Box<Load> = Box::new(|saved, folder| saved.convert(folder, convert));
        Self::start_with(settings, First { value: None, load }).await
    }

    /// Starts the only member of a cluster with the state `first`, for a unit test. It listens on
    /// a free port of this machine. Its temporary directory ends with it, or with the runtime.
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
        let prefix = std::env::temp_dir().join("quorate-test");
        let data = Scratch::new(&*System::without_runtime(), &prefix);
        let mut settings = Settings::new(NodeId(1), &data.path, "127.0.0.1:0");
        settings.founders = [(settings.id, settings.listen.clone())].into();
        let member = Self::found(settings, first).await;
        let member = member.expect("the member of a test starts");
        member.local().spawn(Box::pin(async move {
            let _data = data;
            pending::<()>().await;
        }));
        on_node!(&member.local().node, |node| {
            // This skips the wait for members of an earlier cluster.
            let _ = node.campaign().await;
            node.leader().await.expect("the only member leads");
        });
        member
    }
}

impl Local {
    /// Fails before step 4, when one lost disk would lose writes, and one program could raise the
    /// version. A first state has no sessions, so a check of new ones holds back all writes.
    pub(crate) fn check_founded(&self) -> Result<(), String> {
        let raft = self.roster.status().raft;
        let needed = self.settings.founders.len() / 2 + 1;
        // An operator may make the cluster smaller.
        let count = raft.membership.voters().members().len() + raft.membership.removed().len();
        if !self.settings.has_first_state || count >= needed || raft.previous_cluster.is_some() {
            return Ok(());
        }
        Err(format!(
            "the new cluster takes no writes until {needed} members vote. Check that all founders run and reach each other"
        ))
    }
}

impl Settings {
    /// The founders that have yet to join. Each may have an older program, or hold its version.
    pub(crate) fn awaited_founders(&self, raft: &Status) -> Vec<NodeId> {
        let known = [raft.membership.members(), raft.membership.removed()].concat();
        let is_early = raft.previous_cluster.is_none() && known.len() < self.founders.len();
        let is_awaited = |id: &NodeId| self.has_first_state && is_early && !known.contains(id);
        self.founders.keys().copied().filter(is_awaited).collect()
    }
}

/// Where a first state can come from.
pub(super) struct First {
    pub(super) value: Option<Replica>,
    load: Box<Load>,
}

type Load = dyn FnOnce(&Saved, &Scratch) -> Result<Replica, StoreError> + Send;

impl First {
    pub(super) fn of<A: Stored>(value: Option<A>) -> Self {
        let (value, load) = (value.map(Replica::first), Box::new(Saved::load::<A>));
        Self { value, load }
    }

    /// Step 2. All founders read their backup, so that each reports a bad one.
    pub(super) fn prepare(
        self,
        at: &mut Directory,
        state: &State,
        version: u32,
    ) -> Result<(), StoreError> {
        let (env, settings) = (&at.env, &mut at.settings);
        let version = settings.held(version);
        let folder = Scratch::folder(&**env, &settings.data)?;
        let mut first = if let Some(path) = &settings.restore {
            let restored = Saved::open(&**env.files(), path).and_then(|saved| {
                saved.check_version(version)?;
let mut first = (self.load)(&saved, &folder)?;
                let micros = env.wall().as_nanos() / 1_000;
                saved.renew(&mut first, micros, settings.restore_after)?;
                tracing::warn!(file = %path.display(), "a new cluster begins with this backup, without later commands");
                settings.beginning = Beginning::Given(saved.checksum);
                Ok(first)
            });
            restored.map_err(|error| format!("cannot restore {}: {error}", path.display()))?
        } else {
            let mut first = self.value.ok_or("there is no first state")?;
            first.control.found(version);
            first
        };
        if settings.prepares() {
            let prepare = match state {
                State::InMemory(_) => prepare_log::<Replica>,
                State::OnDisk(_) => prepare_log::<Durable<Replica>>,
            };
            let config = Config::new(settings.id, settings.founders.keys().copied());
            let last = first.notes.applied.index;
            let prepared = prepare(env, &mut at.log, &config, last, &mut first);
            prepared.map_err(|error| format!("cannot save the first state: {error}"))?;
        }
        Ok(())
    }
}
