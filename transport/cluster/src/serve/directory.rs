//! The actions of a start that work on the data directory. All of them block.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_clocks::NodeId;
use quorate_raft::seam::start::{
    Action, Bootstrap, Content, Disk, Event, FormerMembers, Refusal, Role, Stage, begin_bootstrap,
    end_bootstrap, superseded,
};
use quorate_raft_core::{Config, Contact, HardState, Membership, Persist, Recovered, Term};
use quorate_raft_log::files::{FileSystem, Kind};
use quorate_raft_log::{
    Log, LogOptions, OpenError, Opened, StoreError, WriteError, last_members, members_set_aside,
    set_aside,
};
use quorate_raft_node::discard_prepared;
use quorate_raft_node::env::Env;

use super::args::SNAPSHOT_EVERY;
use super::changes::remove_history;
use super::first_state::FirstState;
use super::identity::{Identity, LOG_DIRECTORY};
use super::{IdentityError, ServeError, Settings};
use crate::client::seam::of_member;

/// An empty log must mean that data was lost. So a new log gets this first record before the node
/// takes part.
const FIRST: HardState = HardState {
    term: Term(1),
    vote: None,
};

/// The first record of a node that executes `quorate init`. Unlike [`FIRST`], it does not count
/// as a log that has just [`begun`] if the identity file is missing.
const FIRST_OF_INIT: HardState = HardState {
    term: Term(2),
    vote: None,
};

/// The data directory of a node whose Raft node has not started.
pub(crate) struct Directory {
    pub(super) settings: Settings,
    /// The seeds that a damaged log has added to the settings.
    pub(super) former: FormerMembers,
    env: Arc<dyn Env>,
    /// `None` while the directory is untouched, or its log is damaged.
    open: Option<OpenLog>,
    damage: Option<ServeError>,
}

/// A log that is locked and repaired. The start is not counted yet.
struct OpenLog {
    log: Log,
    opened: Opened,
    content: Content,
    /// That of the last start.
    identity: Option<Identity>,
}

/// A node whose data directory is open and locked.
pub(super) struct Prepared {
    pub(super) env: Arc<dyn Env>,
    pub(super) settings: Settings,
    pub(super) log: Log,
    pub(super) opened: Opened,
    pub(super) identity: Identity,
}

impl Directory {
    pub(crate) fn new(settings: Settings, env: Arc<dyn Env>) -> Self {
        Self {
            settings,
            former: FormerMembers::default(),
            env,
            open: None,
            damage: None,
        }
    }

    pub(crate) fn execute(&mut self, action: Action) -> Result<Event, ServeError> {
        let is_opening = action == Action::Open;
        match action {
            Action::Open if self.joins_untouched()? => {
                return Ok(Event::Opened(Disk::Sound(Content::default())));
            }
            Action::Open => {}
            Action::Discard => self.discard()?,
            Action::SetAside => self.set_aside()?,
            Action::PrepareInit {
                nodes,
                backup,
                after,
            } => {
                let prepared = self.prepare_init(nodes, backup.as_deref(), after);
                let prepared = prepared.map(|()| 0).map_err(|why| why.to_string());
                return Ok(Event::Prepared(prepared));
            }
            other => unreachable!("{other:?} does not work on the directory of the service"),
        }
        let disk = match self.open().map(|open| open.content.clone()) {
            Err(error) if !error.is_damage() => return Err(error),
            _ if self.is_superseded()? => Disk::Superseded,
            Ok(content) if is_opening => Disk::Sound(self.note_set_aside(content)),
            Ok(content) => Disk::Sound(content),
            Err(damage) => self.note_damage(damage)?,
        };
        Ok(Event::Opened(disk))
    }

    fn is_superseded(&self) -> Result<bool, ServeError> {
        let dir = self.log_directory();
        let is_saved = superseded::is_saved(self.files(), &dir);
        is_saved.map_err(|source| ServeError::DataDirectory { dir, source })
    }

    /// Whether no node has run here, and this one asks others before it writes anything. A node
    /// that waits for `quorate init` locks its directory instead, since it may write a first state.
    fn joins_untouched(&self) -> Result<bool, ServeError> {
        let Settings { options, plan, .. } = &self.settings;
        if self.settings.hints.joined_through.is_empty() || plan.bootstrap == Bootstrap::Manual {
            return Ok(false);
        }
        if !matches!(self.files().kind(&self.log_directory()), Ok(None)) {
            return Ok(false);
        }
        match Identity::find(self.files(), &options.data, &options.cluster) {
            Err(IdentityError::Damaged { .. }) => Ok(false),
            found => Ok(found?.is_none()),
        }
    }

    fn open(&mut self) -> Result<&mut OpenLog, ServeError> {
        self.open = None;
        Ok(self.open.insert(open(self.env.files(), &self.settings)?))
    }

    fn take_log(&mut self) -> Result<OpenLog, ServeError> {
        let reopen = || open(self.env.files(), &self.settings);
        self.open.take().map_or_else(reopen, Ok)
    }

    /// The options may name no current member, so the addresses in the damaged log count, too.
    fn note_damage(&mut self, error: ServeError) -> Result<Disk, ServeError> {
        let dir = self.log_directory();
        if self.settings.replaces_itself && !matches!(self.files().kind(&dir), Ok(None)) {
            let has_no_seeds = self.settings.hints.joined_through.is_empty();
            match last_members(self.env.files(), &dir) {
                Err(source) if has_no_seeds => return Err(ServeError::Log { dir, source }),
                members => self.add_seeds(&members.unwrap_or_default()),
            }
        }
        let settings = &self.settings;
        let known = &settings.hints.joined_through;
        if settings.replaces_itself && known.is_empty() {
            tracing::warn!("--replaces-itself knows no other node. If there is one, add --join");
        } else if settings.replaces_itself {
            tracing::error!(%error, "this node cannot repair its data, so it replaces itself");
        }
        self.damage = Some(error);
        let addresses = known.clone();
        Ok(Disk::Damaged { addresses })
    }

    /// The addresses in a log that an earlier start has set aside count, too.
    fn note_set_aside(&mut self, mut content: Content) -> Content {
        if content.is_rejoining() && self.settings.replaces_itself {
            match members_set_aside(self.env.files(), &self.log_directory()) {
                Ok(members) => self.add_seeds(&members),
                Err(error) => tracing::warn!(%error, "cannot read the members of the damaged log"),
            }
            content.former_addresses = self.settings.hints.joined_through.clone();
        }
        content
    }

    fn add_seeds(&mut self, members: &Membership) {
        let known = &mut self.settings.hints.joined_through;
        let contacts = members.contacts().iter();
        let others = contacts.filter(|(id, _)| *id != self.settings.options.id);
        // The request for a place has a token, which an old address must not expose.
        let is_https = |address: &String| address.starts_with("https://");
        let needs_https = !known.is_empty() && known.iter().all(is_https);
        for address in others.filter_map(|(_, it)| of_member(&it.client_address).ok()) {
            let is_known = (known.iter()).any(|it| of_member(it).as_ref() == Ok(&address));
            if !is_known && (is_https(&address) || !needs_https) {
                self.former.add(address.clone(), members);
                known.push(address);
            }
        }
    }

    /// Moves the files of the log aside, and begins one for a node that has joined.
    fn set_aside(&self) -> Result<(), ServeError> {
        let files = self.env.files();
        let path = self.log_directory();
        let dir = || path.clone();
        let unopened = |source| ServeError::Log { dir: dir(), source };
        let unwritten = |source| ServeError::Begin { dir: dir(), source };
        let kept_in = set_aside(files.clone(), &path).map_err(unopened)?;
        tracing::warn!(kept_in = %kept_in.display(), "moved the damaged log aside. Check the disk");
        let options = self.settings.log.clone();
        let (mut log, _) = Log::open_in(files.clone(), &path, options).map_err(unopened)?;
        // After a crash before `begin`, the log counts as lost, and the node replaces itself again.
        // After a later crash, the claim shows that the node is no initial member.
        log.disk_record().map_err(unwritten)?;
        let claimed = log.claim(self.settings.options.id, &Membership::default());
        claimed.map_err(|source| ServeError::NotOwner { source })?;
        begin(&mut log, FIRST).map_err(unwritten)
    }

    /// The mark in the identity file keeps the empty log from counting as lost. The file
    /// `bootstrap` goes last, because it shows that the rest may be discarded.
    fn discard(&mut self) -> Result<(), ServeError> {
        // A failed preparation may have written to the log.
        self.open = None;
        let log = self.take_log()?.log;
        let data = self.settings.options.data.clone();
        let unusable = |source: io::Error| {
            let dir = data.clone();
            ServeError::DataDirectory { dir, source }
        };
        Identity::suspend(self.files(), &data).map_err(unusable)?;
        discard_prepared(&self.env, log).map_err(unusable)?;
        self.open()?;
        Identity::forget(self.files(), &data).map_err(unusable)?;
        end_bootstrap(self.files(), &self.log_directory()).map_err(unusable)
    }

    fn prepare_init(
        &mut self,
        nodes: u32,
        backup: Option<&Path>,
        after: Option<u64>,
    ) -> Result<(), StoreError> {
        let read = |path: &Path| {
            let first = FirstState::read(&*self.env, path, after);
            first.map_err(|error| format!("cannot restore {}: {error}", path.display()))
        };
        let first = backup.map(read).transpose()?;
        begin_bootstrap(self.files(), &self.log_directory(), nodes)?;
        let Some(first) = first else {
            return Ok(());
        };
        // Without this mark, a rollback after a crash would bootstrap from the first state.
        Identity::suspend(self.files(), &self.settings.options.data)?;
        let open = self.open.as_mut().ok_or("the log is not open")?;
        first.write(&self.env, &mut open.log, self.settings.options.id)?;
        self.open()?;
        Ok(())
    }

    /// The id of this disk, if a node has run on it.
    pub(super) fn disk(&self) -> Option<u128> {
        self.open.as_ref()?.content.disk
    }

    /// Counts the start in the directory, and completes the settings of the Raft node.
    pub(super) fn begin(mut self, role: &Role) -> Result<Prepared, ServeError> {
        let mut open = self.take_log()?;
        let dir = self.log_directory();
        let Self {
            mut settings, env, ..
        } = self;
        let id = settings.options.id;
        let is_init =
            settings.plan.bootstrap == Bootstrap::Manual && !role.initial_members.is_empty();
        if open.opened.recovered == Recovered::default() {
            let first = if is_init { FIRST_OF_INIT } else { FIRST };
            begin(&mut open.log, first).map_err(|source| ServeError::Begin { dir, source })?;
            open.opened.recovered.hard_state = first;
        }
        let data = &settings.options.data;
        let cluster = &settings.options.cluster;
        let files = &**env.files();
        let identity = if is_init {
            Identity::defer(files, data, cluster)?
        } else {
            Identity::begin(files, data, cluster, open.identity.as_ref())?
        };
        // A repaired log may lack the members and their addresses. The others then connect to it.
        if !open.content.is_healing {
            check_addresses(&settings, &open.log, &open.opened)?;
        }
        if let Some(recorded) = recorded_contact(&open.opened, id) {
            settings.own.note_move(&recorded.client_address);
            settings.node.client_address.clone_from(&settings.own.http);
        }
        if !role.initial_members.is_empty() {
            settings.node.raft.founders = Config::new(id, role.initial_members.clone()).founders;
        }
        settings.node.raft.founding = role.founding;
        settings.node.has_unlisted_members = Some(role.has_unlisted_members);
        // The operator's `--snapshot-every` holds as it is.
        let is_default = settings.options.snapshot_every == SNAPSHOT_EVERY;
        settings
            .node
            .grow_with_state(if is_default { u64::MAX } else { 0 });
        // It differs for each node and each start, so that nodes do not start elections or
        // reconnect at the same time.
        settings.node.seed = (id.0 << 32) ^ identity.incarnation.0;
        Ok(Prepared {
            env,
            settings,
            log: open.log,
            opened: open.opened,
            identity,
        })
    }

    /// The error of a start that the machine has refused.
    pub(super) fn explain(self, refusal: Refusal) -> ServeError {
        let options = &self.settings.options;
        let list = Config::new(options.id, options.voters()).founders;
        let claim = self
            .open
            .and_then(|open| open.log.founders(options.id, &list).err());
        match (refusal, self.damage, claim) {
            (Refusal::Damaged, Some(error), _) => error,
            (Refusal::OtherList, _, Some(source)) => ServeError::NotOwner { source },
            (Refusal::Copy { original }, ..) => ServeError::Copy {
                id: options.id,
                data: options.data.clone(),
                original,
            },
            (Refusal::SplitBrain { address }, ..) => ServeError::Join {
                server: address,
                running_member: None,
                what: "the data directory has a cluster of its own. To join, use an empty \
                       directory. To keep that cluster, stop the other one, or leave its \
                       addresses out of the options"
                    .to_owned(),
            },
            (Refusal::Superseded, ..) => ServeError::Superseded {
                data: options.data.clone(),
            },
            (Refusal::LacksSeeds(why), ..) => ServeError::usage(why),
            (Refusal::Unfinished, ..) => ServeError::usage(format!(
                "quorate init has not finished in {}. Start this node with --init manual, or \
                 empty the directory",
                options.data.display()
            )),
            (other, ..) => unreachable!("{other:?} needs settings that the service lacks"),
        }
    }

    fn files(&self) -> &(dyn FileSystem + 'static) {
        &**self.env.files()
    }

    fn log_directory(&self) -> PathBuf {
        self.settings.options.data.join(LOG_DIRECTORY)
    }
}

/// The addresses that a node had at its last start, if the log has them.
fn recorded_contact(opened: &Opened, id: NodeId) -> Option<&Contact> {
    let (_, members) = opened.recovered.memberships.last()?;
    members.contact(id)
}

/// Opens and locks the data directory. Refuses the directory of another node or cluster.
fn open(files: &Arc<dyn FileSystem>, settings: &Settings) -> Result<OpenLog, ServeError> {
    let options = &settings.options;
    let kind_of_data = || files.kind(&options.data).ok().flatten();
    let no_directory = |source| ServeError::DataDirectory {
        dir: options.data.clone(),
        source,
    };
    if kind_of_data() == Some(Kind::File) {
        return Err(no_directory(ErrorKind::NotADirectory.into()));
    }
    let (identity, damage) = match Identity::find(&**files, &options.data, &options.cluster) {
        Err(damage @ IdentityError::Damaged { .. }) => (None, Some(damage)),
        found => (found?, None),
    };
    let has_run = identity.is_some() || damage.is_some();
    // On a full disk, the next steps need this room. A file that remains is never read.
    let _ = remove_history(&**files, &options.data);
    let dir = options.data.join(LOG_DIRECTORY);
    let log_options = LogOptions {
        must_exist: has_run,
        ..settings.log.clone()
    };
    let (mut log, opened) = Log::repair_in(files.clone(), &dir, log_options).map_err(|source| {
        let dir = dir.clone();
        match source {
            OpenError::Missing { .. } => IdentityError::LogLost { dir }.into(),
            // The log creates the data directory, too, and makes it durable.
            OpenError::Io { source, .. } if kind_of_data().is_none() => no_directory(source),
            source => ServeError::Log { dir, source },
        }
    })?;
    let content = Content::read(
        &**files,
        &mut log,
        &opened,
        &settings.plan,
        &settings.own.raft,
    );
    let mut open = OpenLog {
        content: content.map_err(|source| ServeError::NotOwner { source })?,
        log,
        opened,
        identity,
    };
    if open.content.stage != Stage::Prepared {
        check_files(settings, &mut open, damage)?;
    }
    Ok(open)
}

/// Fails if the log or the identity file shows that the other one was lost. `damage` is that of
/// the identity file.
fn check_files(
    settings: &Settings,
    open: &mut OpenLog,
    damage: Option<IdentityError>,
) -> Result<(), IdentityError> {
    let options = &settings.options;
    let OpenLog {
        log,
        opened,
        content,
        identity,
    } = open;
    let dir = log.directory();
    // A log that has lost its file `disk` opens, but the others would refuse it.
    let newest = opened.recovered.memberships.last();
    let has_others = newest.is_some_and(|(_, it)| it.contacts().len() > 1)
        || !settings.hints.joined_through.is_empty();
    if content.is_new && content.stage == Stage::Used && settings.replaces_itself && has_others {
        let what = "it has lost its file disk".to_owned();
        return Err(IdentityError::Damaged { path: dir, what });
    }
    let had_disk = recorded_contact(opened, options.id).is_some_and(|it| it.disk.is_some());
    if had_disk && content.is_new {
        tracing::warn!(
            "the file log/disk is lost, so this directory may be an older copy. A node without \
             other members then repeats fencing tokens: stop it, and use quorate restore \
             --accept-data-loss"
        );
    }
    if opened.recovered == Recovered::default() {
        if identity.is_some() || damage.is_some() {
            return Err(IdentityError::LogLost { dir });
        }
    } else if identity.is_none() && opened.recovered != begun() {
        // Without a cluster id, only the name in the lost file kept this log from other clusters.
        if !log.disk_record().is_ok_and(|disk| disk.cluster().is_some()) {
            let dir = options.data.clone();
            return Err(damage.unwrap_or(IdentityError::Missing { dir }));
        }
        tracing::warn!(
            cluster = options.cluster,
            "the file identity is damaged or missing, so this node writes it again. Check the \
             disk. If the cluster has another name, delete that file, and restart with --cluster"
        );
    }
    Ok(())
}

/// Refuses to start a member that the others cannot reach, or that could reach none of them.
fn check_addresses(settings: &Settings, log: &Log, opened: &Opened) -> Result<(), ServeError> {
    let Settings { options, own, .. } = settings;
    let founders = log.founders(options.id, &Membership::default());
    let founders = founders.map_err(|source| ServeError::NotOwner { source })?;
    let newest = opened.recovered.memberships.last();
    let members = newest.map_or(&founders, |(_, members)| members);
    if !options.peers.is_empty() || members.members().iter().all(|id| *id == options.id) {
        return Ok(());
    }
    if own.raft.is_empty() {
        return Err(ServeError::no_address(options.listen));
    }
    let mut contacts = members.contacts().iter();
    // A node that has joined may have only the first memberships. The others know its address, and
    // connect to it.
    if founders.contains(options.id)
        && settings.hints.joined_through.is_empty()
        && contacts.all(|(id, contact)| *id == options.id || contact.address.is_empty())
    {
        return Err(ServeError::usage(
            "the addresses of the other nodes are not in the log yet. Start this node with its \
             original list of --peer",
        ));
    }
    Ok(())
}

fn begin(log: &mut Log, first: HardState) -> Result<(), WriteError> {
    log.write(&Persist {
        hard_state: Some(first),
        ..Persist::default()
    })?;
    log.sync()
}

/// A log that has only the record [`FIRST`].
fn begun() -> Recovered {
    let mut recovered = Recovered::default();
    recovered.hard_state = FIRST;
    recovered
}

#[cfg(test)]
mod tests {
    use quorate_raft_core::Index;
    use quorate_raft_node::env::System;

    use super::*;
    use crate::serve::ServeOptions;

    /// Its log has only a membership without addresses.
    #[tokio::test]
    async fn a_node_that_is_killed_while_it_joins_starts_again() {
        let data = tempfile::tempdir().unwrap();
        let address = "127.0.0.1:1".parse().unwrap();
        let mut options = ServeOptions::new(4, data.path());
        options.join = Some("127.0.0.1:2".to_owned());
        let mut settings = Settings::new(options, address, address).unwrap();
        let mut node = open(System::current().unwrap().files(), &settings).unwrap();
        let founders = Config::new(NodeId(1), [1, 2, 3].map(NodeId)).founders;
        node.opened.recovered.memberships.push((Index(1), founders));
        check_addresses(&settings, &node.log, &node.opened).unwrap();
        settings.hints.joined_through.clear();
        check_addresses(&settings, &node.log, &node.opened).unwrap();
    }
}
