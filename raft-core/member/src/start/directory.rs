//! The actions of a start that work on the directory of a member. All of them block.

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;

use quorate_raft_log::files::Kind;
use quorate_raft_log::{last_members, members_set_aside};
use quorate_raft_node::env::Env;
use quorate_raft_node::{
    Config, Log, LogOptions, LogRegression, Membership, Message, Node, NodeOptions, OpenError,
    Opened, StoreError, Transport, discard_prepared,
};

use super::machine::{Action, Content, Disk, Event, Plan, Refusal, Role, Stage};
use super::peers::FormerMembers;
use super::{First, Started, begin_bootstrap, end_bootstrap, superseded};
use crate::backup::Scratch;
use crate::error::list;
use crate::replica::{State, tuned};
use crate::roster::Gate;
use crate::{Error, Settings};

/// The directory of a member whose Raft node has not started.
pub(super) struct Directory {
    pub(super) settings: Settings,
    pub(super) plan: Plan,
    /// The seeds that a damaged log has added to those of the plan.
    pub(super) former: FormerMembers,
    first: First,
    env: Arc<dyn Env>,
    options: LogOptions,
    /// `None` before the first action, and while the log is damaged.
    open: Option<OpenLog>,
    damage: Option<OpenError>,
}

struct OpenLog {
    log: Log,
    opened: Opened,
    content: Content,
}

impl Directory {
    pub(super) fn new(
        mut settings: Settings,
        first: First,
        env: Arc<dyn Env>,
        options: LogOptions,
    ) -> Self {
        settings.has_first_state = first.has_value() || settings.restore.is_some();
        let mut plan = settings.plan(first.version);
        plan.brings_data |= first.has_data();
        Self {
            plan,
            former: FormerMembers::default(),
            settings,
            first,
            env,
            options,
            open: None,
            damage: None,
        }
    }

    pub(super) fn execute(&mut self, action: Action) -> Result<Event, Error> {
        match action {
            Action::Open => return self.open_unless_superseded().map(Event::Opened),
            Action::Discard => self.discard().map_err(|error| self.unusable(error))?,
            Action::SetAside => self.set_aside()?,
            Action::PrepareInit {
                nodes,
                backup,
                after,
            } => {
                let prepared = self.prepare_init(nodes, backup.as_deref(), after);
                return Ok(Event::Prepared(prepared.map_err(|why| why.to_string())));
            }
            Action::PrepareListed { writes } => {
                let prepared = self.prepare_listed(writes);
                return Ok(Event::Prepared(prepared.map_err(|why| why.to_string())));
            }
            other => unreachable!("{other:?} does not work on the directory"),
        }
        self.open().map(Event::Opened)
    }

    fn open_unless_superseded(&mut self) -> Result<Disk, Error> {
        let mut disk = self.open()?;
        if self.open.is_none() && self.damage.is_none() {
            // There is no directory.
            return Ok(disk);
        }
        let is_saved = superseded::is_saved(&**self.env.files(), &self.settings.data);
        if is_saved.map_err(|error| self.unusable(error))? {
            return Ok(Disk::Superseded);
        }
        if let Disk::Sound(content) = &mut disk
            && content.is_rejoining()
            && self.asks_former_members()
        {
            match members_set_aside(self.env.files(), &self.settings.data) {
                Ok(members) => content.former_addresses = self.addresses_of_others(&members),
                Err(error) => tracing::warn!(%error, "cannot read the members of the damaged log"),
            }
        }
        Ok(disk)
    }

    fn open(&mut self) -> Result<Disk, Error> {
        let files = self.env.files();
        let data = &self.settings.data;
        // A start that is refused anyway leaves no directory behind.
        if self.plan.is_isolated() && files.kind(data).is_ok_and(|it| it != Some(Kind::Directory)) {
            return Ok(Disk::Sound(Content::default()));
        }
        self.open = None;
        let halts = self.settings.tuned().raft.log_regression == LogRegression::Halt;
        let open = if halts { Log::open_in } else { Log::repair_in };
        let (mut log, opened) = match open(Arc::clone(files), data, self.options.clone()) {
            Err(error) if error.is_damage() && !halts => {
                self.damage = Some(error);
                let addresses = self.addresses_in_damaged_log()?;
                return Ok(Disk::Damaged { addresses });
            }
            opened => opened.map_err(|error| Error::of_start(error.into()))?,
        };
        Scratch::clean(&*self.env, data);
        let address = self.settings.address()?;
        let content = Content::read(&**files, &mut log, &opened, &self.plan, &address);
        let content = content.map_err(|error| Error::of_start(error.into()))?;
        self.open = Some(OpenLog {
            log,
            opened,
            content: content.clone(),
        });
        Ok(Disk::Sound(content))
    }

    /// An isolated member could not start again once its log has been moved aside.
    fn asks_former_members(&self) -> bool {
        self.plan.replaces_itself && !self.plan.is_isolated()
    }

    fn addresses_in_damaged_log(&mut self) -> Result<Vec<String>, Error> {
        if !self.asks_former_members() {
            return Ok(Vec::new());
        }
        let members = last_members(self.env.files(), &self.settings.data);
        if members.is_err() && !self.settings.contacts().is_empty() {
            return Ok(Vec::new());
        }
        let members = members.map_err(|error| Error::of_start(error.into()))?;
        Ok(self.addresses_of_others(&members))
    }

    fn addresses_of_others(&mut self, members: &Membership) -> Vec<String> {
        let contacts = members.contacts().iter();
        let others = contacts.filter(|(id, it)| *id != self.plan.id && !it.address.is_empty());
        let addresses = Vec::from_iter(others.map(|(_, it)| it.address.clone()));
        let configured = self.settings.contacts();
        for address in addresses.iter().filter(|it| !configured.contains(it)) {
            self.former.add(address.clone(), members);
        }
        addresses
    }

    /// The file `bootstrap` goes last, because it shows that the rest may be discarded.
    fn discard(&mut self) -> Result<(), StoreError> {
        // A failed preparation has written to the log, or has closed it.
        self.open()?;
        let open = self.open.take().ok_or("its log is damaged")?;
        discard_prepared(&self.env, open.log)?;
        self.open()?;
        Ok(end_bootstrap(&**self.env.files(), &self.settings.data)?)
    }

    fn set_aside(&mut self) -> Result<(), Error> {
        let files = Arc::clone(self.env.files());
        let kept_in = quorate_raft_log::set_aside(files, &self.settings.data);
        let kept_in = kept_in.map_err(|error| Error::of_start(error.into()))?;
        tracing::warn!(
            id = self.settings.id.0,
            error = self.damage.take().map(|error| error.to_string()),
            kept_in = %kept_in.display(),
            "the log was damaged, so the member starts empty. Check the disk"
        );
        Ok(())
    }

    fn prepare_init(
        &mut self,
        nodes: u32,
        backup: Option<&Path>,
        after: Option<u64>,
    ) -> Result<u32, StoreError> {
        begin_bootstrap(&**self.env.files(), &self.settings.data, nodes)?;
        if backup.is_none() && !self.first.has_value() {
            return Ok(0);
        }
        let id = self.settings.id;
        let after = after.max(self.settings.restore_after);
        self.prepare(backup, after, Some(&Config::new(id, [id])))
    }

    /// All initial members read their backup, so that each reports a bad one.
    fn prepare_listed(&mut self, writes: bool) -> Result<u32, StoreError> {
        let settings = self.settings.clone();
        let config = Config::new(settings.id, settings.founders.keys().copied());
        let config = writes.then_some(&config);
        self.prepare(settings.restore.as_deref(), settings.restore_after, config)
    }

    /// Reads the first state, and returns its checksum. With a `config`, writes it to the log.
    fn prepare(
        &mut self,
        backup: Option<&Path>,
        after: Option<u64>,
        config: Option<&Config>,
    ) -> Result<u32, StoreError> {
        let log = &mut self.open.as_mut().ok_or("the log is not open")?.log;
        let target = config.map(|config| (log, config));
        let checksum = (self.first).prepare(&self.env, &self.settings, backup, after, target)?;
        if config.is_some() {
            self.open()?;
        }
        Ok(checksum)
    }

    /// The id of this disk, if a node has run on it.
    pub(super) fn disk(&self) -> Option<u128> {
        self.open.as_ref()?.content.disk
    }

    /// Blocks until the state is restored.
    pub(super) fn start_node(
        self,
        role: Role,
        transport: impl Transport<Message = Message> + Send + 'static,
        state: State,
    ) -> Result<Started, Error> {
        let Self {
            settings,
            env,
            open,
            ..
        } = self;
        let version = self.first.version;
        drop(self.first);
        let OpenLog { log, opened, .. } = open.expect("a node starts on an open log");
        let mut options = NodeOptions::new(if role.initial_members.is_empty() {
            Config::joining(settings.id)
        } else {
            Config::new(settings.id, role.initial_members.iter().copied())
        });
        options.seed = env.files().random();
        settings.fill(&mut options, version)?;
        options.raft.founding = role.founding;
        options.raft.waits_for_seat = role.waits_for_seat;
        options.has_unlisted_members = Some(role.has_unlisted_members);
        let gate = Gate::new(!role.is_gated);
        let transport = gate.around(transport);
        let node = Node::start_in(
            env,
            options,
            log,
            opened,
            transport,
            tuned(state, &settings),
        );
        Ok(Started {
            node: node.map_err(Error::of_start)?,
            gate,
            settings,
        })
    }

    /// The error of a start that the machine has refused.
    pub(super) fn explain(self, refusal: Refusal) -> Error {
        let content = self.open.map(|open| open.content).unwrap_or_default();
        let data = self.settings.data.display();
        let recorded = list(&content.initial_members);
        Error::Start(match (refusal, self.damage) {
            (Refusal::Damaged, Some(error)) => return Error::of_start(error.into()),
            (Refusal::OtherList, _) if content.stage != Stage::Used => format!(
                "{data} has no data, but was first started with the initial members {recorded}. \
                 Keep the first list, or empty the directory"
            ),
            (Refusal::OtherList, _) => format!(
                "{data} belongs to a cluster that was bootstrapped by {recorded}, but `founders` \
                 names {}. Keep the first list, even if the members have changed. A new member \
                 starts with `join`. For a new cluster, use an empty directory",
                list(&Vec::from_iter(self.settings.founders.keys().copied()))
            ),
            (refusal, _) => advice(&self.settings, refusal),
        })
    }

    fn unusable(&self, error: impl Display) -> Error {
        let data = self.settings.data.display();
        Error::Start(format!("cannot use {data}: {error}"))
    }
}

/// Says why a member does not start or stops, in the terms of its settings.
pub(super) fn advice(settings: &Settings, refusal: Refusal) -> String {
    let id = settings.id;
    let data = settings.data.display();
    match refusal {
        Refusal::Damaged => format!("the log in {data} is damaged"),
        Refusal::OtherList => format!("{data} has other initial members than `founders`"),
        Refusal::Isolated => format!(
            "{data} has no data, and {id} knows no other member. Set `founders` (QUORATE_FOUNDERS) \
             for a new cluster, or `join` (QUORATE_JOIN) for a running one"
        ),
        Refusal::Unfinished => format!(
            "{data} has a first state, but its cluster was never bootstrapped. Start it again with \
             the `init` (QUORATE_INIT), `restore` (QUORATE_RESTORE) or `Member::found` of its last \
             start, or empty the directory"
        ),
        Refusal::SplitBrain { address } => format!(
            "{data} has a cluster of its own, and {address} belongs to another one. To join, use \
             an empty directory. To keep this cluster, stop the other one, or remove that address \
             from the settings"
        ),
        Refusal::Copy { original } => format!(
            "{data} is a copy of the directory of {id}, which runs at {original}. A copy lacks \
             the newest writes, so delete it. To move a member, stop it before you copy its data"
        ),
        Refusal::FirstState(why) | Refusal::LacksSeeds(why) => why,
        Refusal::LacksFirstState { address } => format!(
            "{address} waits to bootstrap the cluster with a first state, unlike this member. Give \
             all initial members the same `restore` (QUORATE_RESTORE) and `founding` \
             (QUORATE_FOUND)"
        ),
        Refusal::ClusterAppeared => "another member has a cluster, so no backup or first state is \
             used. Start this member again to join it, or stop that cluster first"
            .to_owned(),
        Refusal::ClusterVanished => "the cluster that it has found is gone. Start it again to use \
             its backup or first state"
            .to_owned(),
        Refusal::NotJoined(why) => format!("cannot join the cluster: {why}"),
        Refusal::Superseded => superseded::advice(&settings.data),
    }
}
