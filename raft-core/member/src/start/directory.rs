//! Opening the directory of a member, and starting its node there.

use std::ffi::OsString;
use std::fmt::Display;
use std::sync::Arc;

use quorate_raft_log::files::Kind;
use quorate_raft_node::env::Env;
use quorate_raft_node::{
    Config, DiskState, Founding, Index, Log, LogOptions, LogRegression, LogStore, Membership,
    Message, Node, NodeOptions, OpenError, Opened, Transport, discard_prepared, is_prepared,
};

use super::First;
use crate::any_node::AnyNode;
use crate::backup::Scratch;
use crate::calls::Link;
use crate::discovery::{find_cluster, find_other_cluster};
use crate::replica::State;
use crate::roster::Gate;
use crate::settings::Beginning;
use crate::{Error, Settings};

/// An open log, and the settings as far as its content has changed them.
pub(super) struct Directory {
    pub(super) settings: Settings,
    pub(super) env: Arc<dyn Env>,
    pub(super) log: Log,
    opened: Opened,
    options: LogOptions,
}

impl Directory {
    /// Blocks. `has_value` says that the program has passed a first state.
    pub(super) fn open(
        mut settings: Settings,
        env: Arc<dyn Env>,
        options: LogOptions,
        has_value: bool,
    ) -> Result<Self, Error> {
        let (id, data) = (settings.id, &settings.data);
        let is_lost = !settings.is_founder() && settings.contacts().is_empty();
        let nobody_to_ask = failed(format!(
            "{} has no data, and {id} knows no other member. Set `founders` (QUORATE_FOUNDERS) for a new cluster, or `join` \
             (QUORATE_JOIN) for a running one",
            data.display()
        ));
        let files = env.files();
        if is_lost && files.kind(data).is_ok_and(|it| it != Some(Kind::Directory)) {
            return Err(nobody_to_ask);
        }
        let opened = open_log(&settings, &*env, options.clone());
        let (mut log, opened) = opened.map_err(|error| Error::of_start(error.into()))?;
        if is_lost && log.identity().is_ok_and(|identity| identity.is_empty()) {
            return Err(nobody_to_ask);
        }
        Scratch::clean(&*env, data);
        let unusable = |error| failed(format!("cannot use {}: {error}", data.display()));
        // Damaged files show that a cluster has existed. Founding again would hide its data.
        let is_kept = |name: &OsString| name.to_string_lossy().starts_with("damaged-");
        if settings.sets_damage_aside() && files.list(data).map_err(unusable)?.iter().any(is_kept) {
            settings.founding = Founding::Never;
        }
        settings.has_first_state = has_value || settings.restore.is_some();
        let is_given = settings.is_founder() && settings.has_first_state;
        let mut is_new = || log.disk_record().map(|it| it.state == DiskState::New);
        if is_prepared(id, &opened) && is_new().map_err(failed)? {
            if !is_given {
                return Err(failed(format!(
                    "{} has a first state, but its cluster was never founded. Start it again with `restore` (QUORATE_RESTORE) or \
                 `Member::found`, or empty the directory",
                    data.display()
                )));
            }
            discard_prepared(&env, log).map_err(unusable)?;
            return Self::open(settings, env, options, has_value);
        }
        settings.beginning = if !is_given {
            Beginning::Empty
        } else if opened.recovered.last > Index::ZERO || !is_new().map_err(failed)? {
            tracing::info!(
                id = id.0,
                "the directory has data, so no backup or first state is used"
            );
            Beginning::Skipped
        } else if settings.founding == Founding::Never {
            tracing::warn!(
                id = id.0,
                "no backup or first state is used: `founding` is `never`, or the directory has a folder `damaged-*`"
            );
            Beginning::Empty
        } else {
            settings.founding = Founding::All;
            Beginning::Given(0)
        };
        Ok(Self {
            settings,
            env,
            log,
            opened,
            options,
        })
    }

    /// Skips the first state if the cluster runs, and this member has only lost its disk.
    pub(super) async fn ask_others(&mut self, link: &Link) {
        let settings = &mut self.settings;
        if settings.beginning.given().is_some()
            && let Some(address) = find_cluster(link, settings).await
        {
            tracing::warn!(
                id = settings.id.0,
                address,
                "a cluster runs at this address, so this member joins it, and uses no backup or first state"
            );
            (settings.beginning, settings.founding) = (Beginning::Skipped, Founding::Never);
        }
    }

    /// Refuses a member that has founded a cluster of its own, if `join` leads to another one. Its
    /// first start has probably lacked that setting.
    pub(super) async fn refuse_second_cluster(&mut self, link: &Link) -> Result<(), Error> {
        let (id, newest) = (self.settings.id, self.opened.recovered.memberships.last());
        let alone = newest.filter(|(_, it)| {
            let has_joined = it.contact(id).is_some_and(|own| own.has_joined);
            it.members() == [id] && !has_joined && !it.was_recovered()
        });
        if let Some(ours) = alone.and_then(|(_, members)| members.cluster())
            // The log of a member that heals or catches up may lack the others.
            && self.log.disk_record().is_ok_and(|it| !it.has_peers())
            && let Some(address) = find_other_cluster(link, &self.settings, ours.0).await
        {
            let why = format!(
                "{} has a cluster of its own, and {address} belongs to another one. To join, use an empty directory. To keep this \
                 cluster, unset `join` (QUORATE_JOIN)",
                self.settings.data.display()
            );
            // After a restore, a founder's addresses can still lead to the old members.
            if !self.settings.is_founder() {
                return Err(failed(why));
            }
            tracing::warn!(id = id.0, "{why}");
        }
        Ok(())
    }

    /// Blocks until the state is restored.
    pub(super) fn start(
        mut self,
        first: First,
        transport: impl Transport<Message = Message> + Send + 'static,
        state: State,
        version: u32,
    ) -> Result<(AnyNode, Gate, Settings), Error> {
        if self.settings.beginning.given().is_some() {
            first.prepare(&mut self, &state, version).map_err(failed)?;
        }
        let Self {
            settings,
            env,
            mut log,
            mut opened,
            options,
        } = self;
        let (id, data) = (settings.id, &settings.data);
        if settings.prepares() {
            drop(log);
            (log, opened) = Log::open_in(Arc::clone(env.files()), data, options).map_err(failed)?;
        }
        let founder = Config::new(id, settings.founders.keys().copied());
        let saved = log.founders(id, &Membership::default());
        let saved = saved.map_err(|error| Error::of_start(error.into()))?;
        // A list of known members only gives their addresses. Any other is meant for a new cluster.
        let is_known = |id| {
            let newest = opened.recovered.memberships.last();
            newest
                .is_some_and(|(_, members)| members.contains(id) || members.removed().contains(&id))
        };
        // A repaired log may lack the members.
        let gives_addresses = log.disk_record().is_ok_and(|it| it.lost().is_some())
            || settings.founders.len() > 1 && settings.founders.keys().copied().all(is_known);
        if !saved.members().is_empty()
            && !gives_addresses
            && !settings.founders.is_empty()
            && saved.members() != founder.founders.members()
        {
            let is_new = log.disk_record().is_ok_and(|it| it.state == DiskState::New);
            if is_new && opened.recovered.last == Index::ZERO {
                return Err(failed(format!(
                    "{} has no data, but was first started with the founders {saved}. Keep the first list, or empty the directory",
                    data.display()
                )));
            }
            return Err(Error::Start(format!(
                "{} belongs to a cluster that was founded by {saved}, but `founders` names {}. Keep the first list, even if the members have \
             changed. A new member starts with `join`. For a new cluster, use an empty directory",
                data.display(),
                founder.founders
            )));
        }
        // A founder that has replaced itself has joined, and its directory has no founders.
        let is_founder = settings.is_founder() && log.founders(id, &founder.founders).is_ok();
        let mut options = NodeOptions::new(if is_founder {
            founder
        } else {
            Config::joining(id)
        });
        options.seed = env.files().random();
        settings.fill(&mut options, version)?;
        // Raft must not meet the other founders before they have agreed on the first state.
        let waits = settings.beginning.given().is_some() && !settings.contacts().is_empty();
        let gate = Gate::new(settings.is_founder() && !waits);
        let transport = gate.around(transport);
        options.raft.founding = if settings.further_addresses().is_empty() && !waits {
            settings.founding
        } else {
            Founding::Never
        };
        let node = match state.with(&settings) {
            State::InMemory(state) => {
                Node::start_in(env, options, log, opened, transport, state).map(AnyNode::InMemory)
            }
            State::OnDisk(state) => {
                Node::start_in(env, options, log, opened, transport, state).map(AnyNode::OnDisk)
            }
        };
        Ok((node.map_err(Error::of_start)?, gate, settings))
    }
}

fn open_log(
    settings: &Settings,
    env: &dyn Env,
    log: LogOptions,
) -> Result<(Log, Opened), OpenError> {
    let (data, files) = (&settings.data, || Arc::clone(env.files()));
    if settings.tuned().raft.log_regression == LogRegression::Halt {
        return Log::open_in(files(), data, log);
    }
    match Log::repair_in(files(), data, log.clone()) {
        Err(error) if error.is_damage() && settings.sets_damage_aside() => {
            let kept_in = quorate_raft_log::set_aside(files(), data)?;
            tracing::warn!(id = settings.id.0, %error, kept_in = %kept_in.display(), "the log was damaged, so the member starts empty. Check the disk");
            Log::open_in(files(), data, log)
        }
        opened => opened,
    }
}

fn failed(error: impl Display) -> Error {
    Error::Start(error.to_string())
}
