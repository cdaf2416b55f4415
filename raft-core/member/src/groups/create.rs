//! Creating a group.
//!
//! 1. Each host reserves the id, in the order of the hosts' ids. So of two calls that share a host,
//!    exactly one goes on.
//! 2. The first host bootstraps the group alone. One write saves the first state and the list of
//!    the hosts.
//! 3. That host adds the others, as in a move. It repeats this step after each start, until it has
//!    recorded the end. A repeated call on another host that has the group also does this step.
//!
//! Steps 2 and 3 need a [turn](super::turns). So a call that gets none in time leaves no work.

use std::path::PathBuf;
use std::sync::Arc;

use quorate_clocks::Instant;
use quorate_raft_node::{GroupId, NodeId, StoreError};
use quorate_tcp::CallError;

use super::record::{Birth, Record};
use super::requests::{HostRequest, PAUSE, retry};
use super::table::{Group, Phase, Reservation, Table, of_host, with_state, without_panic};
use super::turns::{AT_ONCE, Turn};
use crate::admin::RelayAsk;
use crate::backup::Scratch;
use crate::calls::Topic;
use crate::calls::too_old;
use crate::replica::Replica;
use crate::start::First;
use crate::start::peers::CARD_TIMEOUT;
use crate::{Error, Member, Stored, lock};

/// What a new group begins with.
pub(super) enum Source<A> {
    Value(A),
    Empty,
    Backup(PathBuf),
}

/// A first state of the announced version.
struct Prepared {
    replica: Replica,
    gets_bundles: bool,
    /// Has the files of a state on disk. It is dropped after the state.
    _folder: Option<Scratch>,
}

impl<A: Stored> Table<A> {
    pub(super) async fn create(
        self: &Arc<Self>,
        id: GroupId,
        hosts: &[NodeId],
        source: Source<A>,
    ) -> Result<Member<A>, Error> {
        let me = self.host.id();
        let is_restore = matches!(source, Source::Backup(_));
        let is_first = hosts.first() == Some(&me);
        let mut first = match self.get(id) {
            Some(_) => None,
            None if is_first => {
                let prepare = |table: &Arc<Self>| {
                    without_panic(|| table.prepare(source).map_err(Error::of_handles))
                };
                Some(self.blocking(prepare).await?)
            }
            None => {
                return Err(Error::Refused(format!(
                    "{me} is not the first of the hosts of {id}. Create the group on that host"
                )));
            }
        };
        let deadline = self.link.env.now().saturating_add(self.link.timeout);
        let reserved = match &mut first {
            Some(first) => {
                let has_bundles = first.replica.control.has_bundles();
                let reserved = async {
                    self.reserve_all(id, hosts, deadline).await?;
                    self.begins_with_bundles(hosts, has_bundles).await
                };
                reserved.await.map(|it| first.gets_bundles = it)
            }
            None => Err(Error::Removed),
        };
        if matches!(reserved, Err(Error::Refused(_))) && !is_restore {
            // A host that has just started empty does not know yet that the group is its own.
            let may_arrive = || self.roll.is_in_first_round() || self.will_replace(id);
            while may_arrive() && self.get(id).is_none() && self.link.env.now() < deadline {
                self.link.env.sleep(PAUSE).await;
            }
        }
        let reserved = match reserved {
            Ok(()) => self.await_turn(deadline).await,
            Err(error) => Err(error),
        };
        let birth = Birth {
            random: self.link.env.files().random(),
            hosts: hosts.to_vec(),
        };
        let group = self.exclusive(id, move |table| {
            let existing = table.get(id);
            let was_removed = || table.host.has_removed(id).map_err(of_host);
            if is_restore && (existing.is_some() || was_removed()?) {
                return Err(table.id_is_used(id));
            }
            match (existing, reserved, first) {
                // Ignore a failed reservation: a concurrent `create` may have bootstrapped the
                // group meanwhile.
                (Some(group), ..) => Ok(group),
                (None, ..) if was_removed()? => Err(Error::Removed),
                (None, Err(_), _) if !is_restore && table.has_lost(id) => {
                    Err(Error::Refused(table.describe_loss(id)))
                }
                (None, reserved, first) => {
                    let turn = reserved?;
                    table.found(id, birth, first.ok_or(Error::Removed)?, turn)
                }
            }
        });
        let group = group.await?;
        if group.birth.hosts != hosts {
            return Err(Error::Refused(format!(
                "{id} was created on other hosts: {:?}. Use another id",
                Vec::from_iter(group.birth.hosts.iter().map(|host| host.0))
            )));
        }
        if !is_first || group.is_replacement() {
            let member = group.member()?;
            let why = "it has no leader".to_owned();
            group
                .phase
                .send_modify(|phase| phase.unfinished = Some(why));
            let added = async {
                let turn = self.turns.first().await;
                self.add_all_hosts(&group, &member, turn).await;
            };
            if self.link.env.timeout_at(deadline, added).await.is_ok() {
                return Ok(member);
            }
        }
        self.await_hosts(&group, deadline).await
    }

    async fn await_turn(&self, deadline: Instant) -> Result<Turn, Error> {
        let turn = self.link.env.timeout_at(deadline, self.turns.first()).await;
        turn.map_err(|_| {
            Error::NotDone(format!(
                "{} works on {AT_ONCE} other creations and replacements, and had no room within \
                 {:.1?}. Retry later",
                self.host.id(),
                self.link.timeout
            ))
        })
    }

    /// Loads and migrates a first state. Blocks.
    fn prepare(&self, source: Source<A>) -> Result<Prepared, StoreError> {
        let env = &*self.link.env;
        let settings = &self.settings;
        let version = settings.version::<A>();
        let backup = match source {
            Source::Value(first) => {
                let mut replica = Replica::first(first);
                replica.become_first(version, &settings.handles)?;
                return Ok(Prepared {
                    replica,
                    gets_bundles: false,
                    _folder: None,
                });
            }
            Source::Empty => None,
            Source::Backup(path) => Some(path),
        };
        let folder = Scratch::folder(env, &settings.data)?;
        let mut replica = match backup {
            Some(path) => {
                let after = settings.restore_after;
                let restored = First::of::<A>(None).restore(env, settings, &path, after, &folder);
                restored?.0
            }
            None => Replica::open::<A>(&folder.path, &settings.handles)?,
        };
        // Each host confirms this version before the group exists. So the migrations need not wait
        // for the log, and no command or read comes before them.
        replica.upgrade_first(version)?;
        Ok(Prepared {
            replica,
            gets_bundles: false,
            _folder: Some(folder),
        })
    }

    fn id_is_used(&self, id: GroupId) -> Error {
        Error::Refused(format!(
            "{} has or had a group with the id {}. Use another id",
            self.host.id(),
            id.0
        ))
    }

    async fn reserve_all(
        self: &Arc<Self>,
        id: GroupId,
        hosts: &[NodeId],
        deadline: Instant,
    ) -> Result<(), Error> {
        let mut places = Vec::new();
        for &host in hosts {
            if places.iter().any(|(listed, _)| *listed == host) {
                return Err(Error::Refused(format!(
                    "the hosts of {id} name {host} twice"
                )));
            }
            places.push((host, self.address_of(host)?));
        }
        places.sort_unstable();
        let link = self.link_of(id);
        let founder = self.host.id();
        for (host, address) in places {
            let ask = || HostRequest::Reserve {
                host,
                founder,
                version: self.settings.version::<A>(),
            };
            retry(&link, address, ask, deadline).await?;
            if host != founder {
                self.check_release(address).await?;
            }
        }
        Ok(())
    }

    /// Raft cannot connect to a host before 0.1.4, which refuses all calls that name no group. If
    /// the host is silent now, the leader checks its copy later.
    async fn check_release(&self, address: &str) -> Result<(), Error> {
        let offer = self
            .link
            .ask::<_, bool>(address, Topic::Admin, &RelayAsk::Offer, CARD_TIMEOUT);
        match offer.await {
            Err(CallError::Refused(_) | CallError::Unsupported(_)) => {
                Err(Error::Refused(too_old(address)))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn address_of(&self, host: NodeId) -> Result<&str, Error> {
        if host == self.host.id() {
            return Ok(&self.options.address);
        }
        let address = self.settings.founders.get(&host).map(String::as_str);
        address.ok_or_else(|| {
            Error::Refused(format!(
                "{host} has no address. Add it to `founders` in the settings of this host"
            ))
        })
    }

    pub(super) async fn reserve(
        self: &Arc<Self>,
        id: GroupId,
        founder: NodeId,
        version: u32,
    ) -> Result<(), Error> {
        self.check_version(id, version)?;
        self.exclusive(id, move |table| {
            if table.get(id).is_some() || table.host.has_removed(id).map_err(of_host)? {
                return Err(table.id_is_used(id));
            }
            let now = table.link.env.now();
            let mut reserved = lock(&table.reserved);
            let until = now.saturating_add(table.link.timeout);
            if now >= reserved.prune_at {
                reserved.by_id.retain(|_, it| now < it.until);
                reserved.prune_at = until;
            }
            let current = reserved.by_id.get(&id).filter(|it| now < it.until);
            if let Some(other) = current.filter(|other| other.founder != founder) {
                let other = other.founder;
                return Err(Error::NotDone(format!("{other} is creating {id}, too")));
            }
            reserved.by_id.insert(id, Reservation { founder, until });
            Ok(())
        })
        .await
    }

    /// Bootstraps the group with this host as its only member. Blocks.
    fn found(
        self: &Arc<Self>,
        id: GroupId,
        birth: Birth,
        prepared: Prepared,
        turn: Turn,
    ) -> Result<Arc<Group<A>>, Error> {
        let record = Record {
            host: self.host.id(),
            birth,
            is_creating: true,
            joins_at: Vec::new(),
        };
        let host = &self.host;
        let _folder = prepared._folder;
        let mut first = prepared.replica;
        let last = first.notes.applied.index;
        let metadata = record.encode();
        first.control.found(self.settings.version::<A>());
        if prepared.gets_bundles {
            first.control.begin_bundles();
        }
        let node = with_state::<A>(&self.settings, |state| {
            host.found_after(id, last, first, state, metadata)
        });
        match &node {
            // The only voter need not wait for an election timeout.
            Ok(node) => {
                let node = node.clone();
                self.link.env.spawn(Box::pin(async move {
                    let _ = node.campaign().await;
                }));
            }
            Err(error) if host.metadata(id).map_err(of_host)?.is_empty() => {
                return Err(error.clone());
            }
            // The group exists, although its state does not open.
            Err(_) => {}
        }
        Ok(self.insert(id, record, node, None, Some(turn)))
    }

    async fn await_hosts(&self, group: &Group<A>, deadline: Instant) -> Result<Member<A>, Error> {
        let mut phase = group.phase.subscribe();
        let is_over = |phase: &Phase| phase.unfinished.is_none() || phase.end.is_some();
        let over = async { phase.wait_for(is_over).await.map(drop) };
        let _ = self.link.env.timeout_at(deadline, over).await;
        let unfinished = group.phase.borrow().unfinished.clone();
        let why = match (group.member(), unfinished) {
            (Ok(member), Some(why)) => {
                let verdict = self.link.env.timeout(20 * PAUSE, member.verdict()).await;
                let findings = verdict.into_iter().flatten().flat_map(|it| it.findings);
                findings.fold(why, |why, finding| format!("{why}; {finding}"))
            }
            (Err(Error::NotDone(why)), _) => why,
            (member, _) => return member,
        };
        Err(Error::Unknown(format!(
            "{} exists, but its creation is not complete: {why}",
            group.id
        )))
    }

    /// Adds the other hosts, if this host is creating the group.
    pub(super) async fn complete(
        self: &Arc<Self>,
        group: &Group<A>,
        member: &Member<A>,
        turn: Option<Turn>,
    ) {
        if group.phase.borrow().unfinished.is_none() {
            return;
        }
        let id = group.id;
        let turn = match turn {
            Some(turn) => turn,
            None => self.turns.further().await,
        };
        self.add_all_hosts(group, member, turn).await;
        let record = Record {
            host: self.host.id(),
            birth: group.birth.clone(),
            is_creating: false,
            joins_at: Vec::new(),
        };
        let phase = group.phase.subscribe();
        // No sync: the log has this record before any later change of the members.
        let saved = self.exclusive(id, move |table| match phase.borrow().end {
            // The record would bring a deleted copy back.
            Some(_) => Ok(()),
            None => table
                .host
                .set_metadata(id, record.encode())
                .map_err(of_host),
        });
        if saved.await.is_ok() {
            group.phase.send_modify(|phase| phase.unfinished = None);
        }
    }

    async fn add_all_hosts(&self, group: &Group<A>, member: &Member<A>, mut turn: Turn) {
        let member = member.with_timeout(self.turns.length());
        let mut pause = PAUSE;
        while !self.add_hosts(group, &member).await {
            if self.link.env.now() < turn.ends_at {
                self.link.env.sleep(pause).await;
            } else {
                drop(turn);
                self.link.env.sleep(pause).await;
                turn = self.turns.further().await;
            }
            pause = (2 * pause).min(self.options.raft.election_timeout);
        }
    }

    /// Tries each missing host once. Returns whether none is left.
    async fn add_hosts(&self, group: &Group<A>, member: &Member<A>) -> bool {
        let hosts = &group.birth.hosts;
        let mut is_complete = true;
        for &host in &hosts[1..] {
            let Some(raft) = member.current(self.turns.length()).await else {
                return false;
            };
            let members = raft.membership;
            // The program may have changed the members meanwhile, for example to replace a host
            // that is lost.
            let has_enough = members.voters().members().len() >= hosts.len();
            if has_enough || members.is_voter(host) || members.removed().contains(&host) {
                continue;
            }
            let waits = |why| group.phase.send_modify(|it| it.unfinished = Some(why));
            if is_complete {
                waits(format!("{host} has not joined yet"));
            }
            let added = match self.address_of(host) {
                Ok(address) => member.change(Some((host, address)), None).await,
                Err(error) => Err(error),
            };
            if let Err(error) = added {
                tracing::warn!(
                    group = group.id.0,
                    host = host.0,
                    %error,
                    "a host has not joined a new group yet"
                );
                waits(format!("{host} has not joined: {error}"));
                is_complete = false;
            }
        }
        is_complete
    }
}
