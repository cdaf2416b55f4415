//! Operating a cluster from another process, without the types of its application.

mod addresses;
mod download;
mod expiry;
mod relay;
mod report;
mod requests;
mod summary;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_raft_node::{GroupId, NodeId, Recovery};
use quorate_tcp::CallError;
use serde::de::DeserializeOwned;

pub use self::addresses::AddressCheck;
pub use self::download::Download;
pub(crate) use self::download::State;
pub use self::expiry::Expiring;
pub(crate) use self::relay::RelayAsk;
use self::relay::Routes;
pub use self::report::{Explained, HealthReport, Report, Seat};
pub(crate) use self::requests::{Ask, Envelope, answer, answer_init, request_init};
pub use self::summary::{GroupReport, HostReport, Summary};
pub(crate) use self::summary::{HostStatus, Part};
use crate::calls::{Limit, Link, Topic};
use crate::init::initialize;
use crate::recovery::{self, PATIENCE, Sighting, Survey};
use crate::start::machine::Card;
use crate::start::peers::Peers;
use crate::{Backup, ClientSettings, Error, Init, Initialized, RecoveryPlan, lock};

/// How long a call may take in addition to the member's work.
const MAX_RTT: Duration = Duration::from_secs(2);
/// The time between two attempts.
const PAUSE: Duration = Duration::from_millis(100);
/// The least time that a member has for a recovery.
const RECOVERY: Duration = Duration::from_secs(90);

/// Operates any cluster of [`Member`](crate::Member)s over their port. The command `quorate` does
/// the same with `--raft`.
///
/// A call tries each member until [`ClientSettings::timeout`]. Like a [`Client`](crate::Client), an
/// `Admin` stays with one cluster. It follows that cluster through a recovery, unless it misses two
/// recoveries in a row.
///
/// On hosts of [`Groups`](crate::Groups), [`summary`](Self::summary) shows all groups, and
/// [`group`](Self::group) operates one of them with the same permissions.
///
/// | call | with TLS | without TLS |
/// |---|---|---|
/// | `status`, `status_of`, `summary`, `plan_recovery` | any certificate | allowed |
/// | `init`, `change`, `promote`, `demote`, `transfer`, `verify`, `clear_diverged`, `upgrade_encoding` | a node's certificate | allowed |
/// | `backup`, `recover`, `init` from a backup | a node's certificate | only with [`insecure_admin`](crate::Settings::insecure_admin) |
///
/// With [streams of the program](crate::Settings::connections), the program grants the permissions.
///
/// ```
/// use quorate_raft::{Admin, ClientSettings, Error, NodeId};
///
/// async fn retire_the_third() -> Result<(), Error> {
///     let admin = Admin::new(ClientSettings::new(["n1.example:7000", "n2.example:7000"]))?;
///     admin.backup("monday.backup").await?;
///     admin.change(None, Some(NodeId(3))).await
/// }
/// ```
#[derive(Clone)]
pub struct Admin {
    link: Link,
    /// The calls of `link`, if a member may have to relay them.
    routes: Option<Arc<Routes>>,
    settings: ClientSettings,
    /// The last report of the right cluster. It has the cluster's id, and further addresses.
    last: Arc<Mutex<Option<Report>>>,
    /// Further hosts, which are asked until a member of the group has answered.
    hosts: Arc<Mutex<Vec<String>>>,
}

impl Admin {
    /// Fails if an address or a certificate is unusable. The first call connects, and needs a tokio
    /// runtime with I/O and time.
    pub fn new(settings: ClientSettings) -> Result<Self, Error> {
        let mut admin = Self::on(settings.link(true)?, settings);
        if admin.settings.connections.is_none() {
            let named = admin.settings.addresses.clone();
            let routes = Arc::new(Routes::new(admin.link.clone(), named));
            admin.link.calls = Arc::<Routes>::clone(&routes);
            admin.routes = Some(routes);
        }
        Ok(admin)
    }

    /// On any connections, with the timeout of `link`.
    #[doc(hidden)]
    pub fn on(link: Link, settings: ClientSettings) -> Self {
        Self {
            link,
            routes: None,
            settings,
            last: Arc::default(),
            hosts: Arc::default(),
        }
    }

    /// An `Admin` for one group of the hosts at the addresses. It shares the connections, and also
    /// finds a group that none of these hosts has. [`ClientSettings::cluster_id`] is then the id of
    /// that group.
    #[must_use]
    pub fn group(&self, group: GroupId) -> Self {
        let mut admin = self.clone();
        admin.link.group = Some(group);
        admin.last = Arc::default();
        admin
    }

    /// Creates the cluster of members that wait with [`InitMode::Manual`](crate::InitMode::Manual),
    /// and returns when all of them vote. **Call it once**, never from a job that repeats: after
    /// the loss of all disks, it would create an empty cluster in place of a restore.
    ///
    /// Exactly [`Init::nodes`] members must answer at the seeds, besides read replicas, and all
    /// must be empty. The call retries until then. It waits beyond the timeout while a member reads
    /// a backup, and the others have another timeout to join.
    ///
    /// If a cluster exists, the call changes nothing. It succeeds if that cluster takes writes,
    /// unless it was asked to restore a backup.
    ///
    /// ```
    /// use quorate_raft::{Admin, ClientSettings, Error, Init};
    ///
    /// async fn install() -> Result<(), Error> {
    ///     let admin = Admin::new(ClientSettings::new(["bank.example:7000"]))?;
    ///     admin.init(Init::nodes(3)).await.map(drop)
    /// }
    /// ```
    pub async fn init(&self, init: Init) -> Result<Initialized, Error> {
        let link = &self.link;
        initialize(
            &link.env,
            link,
            &self.settings.addresses,
            &init,
            link.timeout,
        )
        .await
    }

    /// The report of the first member that answers. Needs no majority.
    pub async fn status(&self) -> Result<Report, Error> {
        self.retry(Ask::Status).await
    }

    /// Asks the member at `address` once, for at most 2 s. It may belong to another cluster with
    /// the same name.
    pub async fn status_of(&self, address: &str) -> Result<Report, Error> {
        self.link.await_address(address).await;
        match self.call(address, None, Ask::Status, Duration::ZERO).await {
            Err(Error::Unknown(why)) => Err(Error::NotDone(why)),
            report => report,
        }
    }

    /// The start-up status of the process at `address`, which also answers without data.
    #[doc(hidden)]
    pub async fn card_of(&self, address: &str) -> Option<Card> {
        self.link.card(address).await.ok()
    }

    /// Adds, removes or replaces a member, like [`Roster::change`](crate::Roster::change).
    pub async fn change(
        &self,
        add: Option<(NodeId, &str)>,
        remove: Option<NodeId>,
    ) -> Result<(), Error> {
        let add = add.map(|(id, address)| (id, address.to_owned()));
        self.retry(Ask::Change { add, remove }).await
    }

    /// Makes a read replica a voter, like [`Roster::promote`](crate::Roster::promote).
    pub async fn promote(&self, id: NodeId) -> Result<(), Error> {
        let mut seats = self.status().await?.members.into_iter();
        let address = seats
            .find(|seat| seat.id == id)
            .and_then(|seat| seat.address);
        let address = address.ok_or_else(|| Error::Refused(format!("{id} is not a member")))?;
        self.change(Some((id, &address)), None).await
    }

    /// Makes a member a read replica, like [`Roster::demote`](crate::Roster::demote).
    pub async fn demote(&self, id: NodeId) -> Result<(), Error> {
        self.retry(Ask::Demote(id)).await
    }

    /// Hands over the leadership, like [`Roster::transfer`](crate::Roster::transfer).
    pub async fn transfer(&self, to: Option<NodeId>) -> Result<NodeId, Error> {
        let from = self.retry(Ask::Leader).await?;
        self.retry(Ask::Transfer { from, to }).await
    }

    /// Returns the members whose state differs, like [`Member::verify`](crate::Member::verify).
    pub async fn verify(&self) -> Result<Vec<NodeId>, Error> {
        self.retry(Ask::Verify).await
    }

    /// Accepts the state of a diverged member, like
    /// [`Member::clear_diverged`](crate::Member::clear_diverged). That member must answer.
    pub async fn clear_diverged(&self, id: NodeId) -> Result<(), Error> {
        let report = self.status().await?;
        if report.members.iter().all(|seat| seat.id != id) {
            return Err(Error::Refused(format!("{id} is not a member")));
        }
        self.retry(Ask::ClearDiverged(id)).await
    }

    /// Like [`Member::upgrade_encoding`](crate::Member::upgrade_encoding).
    pub async fn upgrade_encoding(&self) -> Result<(), Error> {
        self.retry(Ask::UpgradeEncoding).await
    }

    /// Saves a backup on this machine, like [`Member::backup`](crate::Member::backup). Once it has
    /// begun, the timeout only limits how long the member may be silent. Each arriving byte ends
    /// the silence.
    ///
    /// A member sends at most two backups at once. It gives one up when its caller has been silent
    /// for [`Settings::timeout`](crate::Settings::timeout), and for at least 5 s.
    pub async fn backup(&self, to: impl AsRef<Path>) -> Result<Backup, Error> {
        self.download().await?.save(to.as_ref()).await
    }

    /// Shows what [`recover`](Self::recover) would do, and on which member to call it. Changes
    /// nothing.
    ///
    /// This process and the first member that answers both ask all addresses that they know.
    pub async fn plan_recovery(&self) -> Result<RecoveryPlan, Error> {
        self.plan_recovery_without(None).await
    }

    /// With the members that the operator has named as lost.
    #[doc(hidden)]
    pub async fn plan_recovery_without(
        &self,
        lost: Option<&[NodeId]>,
    ) -> Result<RecoveryPlan, Error> {
        let (address, report) = self.retry_with_sender(Ask::Status).await?;
        let (survey, of_member) = self.surveys(&address, report).await;
        let reached = survey.found.iter();
        let reached = reached.filter(|(_, found)| matches!(found, Sighting::Member(_)));
        let reached = Vec::from_iter(reached.map(|(address, _)| address.clone()));
        let asked = survey.own.id;
        let mut plan = survey.plan_with(of_member, address, lost);
        if plan.recover_on != Some(asked)
            && self.routes.as_ref().is_some_and(|it| it.relay().is_some())
        {
            // No member knows the admin port of another one.
            plan.address = plan.address.filter(|address| reached.contains(address));
        }
        Ok(plan)
    }

    /// Continues the cluster **without a majority**, like
    /// [`Roster::recover`](crate::Roster::recover). With `None`, all members that do not answer
    /// count as lost.
    ///
    /// The settings must have one address, that of the survivor which the
    /// [plan](Self::plan_recovery) names. The call also refuses to give up a member that answers
    /// only this process. The request is sent once, and has at least 90 s.
    pub async fn recover(&self, lost: Option<&[NodeId]>) -> Result<Recovery, Error> {
        let [address] = &self.settings.addresses[..] else {
            let why = "only one member can recover the cluster. Name only the address of the one \
                       with the newest data";
            return Err(Error::Refused(why.to_owned()));
        };
        // The member may have been started a moment ago.
        self.status().await?;
        let report = self.meet(address).await?;
        let cluster = report.cluster_id.clone();
        let (mut survey, of_member) = self.surveys(address, report).await;
        let lost = survey.lost_to_send(of_member, lost);
        let ask = Ask::Recover(lost.map_err(|why| Error::Refused(why.to_string()))?);
        let wait = self.link.timeout.max(RECOVERY);
        let mut recovery = self.call(address, cluster, ask, wait).await?;
        // Learn the new id now. After the next recovery, no report links it to the old one. The
        // recovery has succeeded even if this call fails.
        if let Ok(report) = self.meet(address).await {
            let members = Vec::from_iter(report.members.iter().map(|seat| seat.id));
            survey.complete(&mut recovery, &members);
        }
        Ok(recovery)
    }

    /// The survey of this process, and that of the member at `address`.
    async fn surveys(&self, address: &str, report: Report) -> (Survey, Option<Survey>) {
        let cluster = report.cluster_id.clone();
        let of_member = self.call(address, cluster, Ask::Survey, 12 * PATIENCE);
        // This survey looks for members that the other one misses, so it uses no relay.
        let mut direct = (self.routes.as_ref().map_or(&self.link, |it| &it.direct)).clone();
        direct.group = self.link.group;
        let own = recovery::survey(&direct, report.into(), self.addresses());
        let (own, of_member) = tokio::join!(own, of_member);
        (own, of_member.ok())
    }

    /// Repeats a request at each member in turn, and returns the first answer.
    async fn retry<R: DeserializeOwned>(&self, ask: Ask) -> Result<R, Error> {
        let (_sender, answer) = self.retry_with_sender(ask).await?;
        Ok(answer)
    }

    /// Like [`retry`](Self::retry), but also returns the address of the member that answered.
    async fn retry_with_sender<R: DeserializeOwned>(&self, ask: Ask) -> Result<(String, R), Error> {
        let env = &self.link.env;
        let timeout = self.link.timeout;
        let deadline = env.now().saturating_add(timeout);
        let mut is_in_doubt = false;
        loop {
            let mut failures = Vec::new();
            let mut may_succeed = is_in_doubt;
            for address in self.addresses() {
                // A request may take long, so it goes to a member that has just answered.
                let met = self.meet(&address).await;
                let has_met = met.is_ok();
                let wait = deadline.since(env.now()).max(MAX_RTT / 2);
                let answer = async {
                    self.call(&address, met?.cluster_id, ask.clone(), wait)
                        .await
                };
                match answer.await {
                    Ok(answer) => return Ok((address, answer)),
                    // Another address may lead to the right cluster, or to a newer member.
                    Err(Error::Refused(why)) if !has_met => failures.push(why),
                    Err(Error::Refused(why)) if is_in_doubt => return Err(Error::Unknown(why)),
                    Err(ref error @ (Error::NotDone(ref why) | Error::Unknown(ref why))) => {
                        is_in_doubt |= matches!(error, Error::Unknown(_)) && ask.is_change();
                        may_succeed = true;
                        failures.push(why.clone());
                    }
                    Err(error) => return Err(error),
                }
                if env.now() >= deadline && may_succeed {
                    break;
                }
            }
            let why = failures.join("; ");
            if !may_succeed {
                return Err(Error::Refused(why));
            }
            if self.link.group.is_some() && lock(&self.last).is_none() && env.now() < deadline {
                self.learn_hosts().await;
            }
            env.sleep(PAUSE).await;
            if env.now() >= deadline {
                let why = format!("gave up after {timeout:?}: {why}");
                return Err(Error::unfinished(is_in_doubt, why));
            }
        }
    }

    /// Asks a named host for the addresses of the others.
    async fn learn_hosts(&self) {
        let mut of_hosts = self.clone();
        of_hosts.link.group = None;
        for address in &self.settings.addresses {
            let hosts = of_hosts.call(address, None, Ask::Hosts, Duration::ZERO);
            if let Ok(hosts) = hosts.await {
                let hosts = BTreeSet::<(NodeId, String)>::into_iter(hosts);
                *lock(&self.hosts) = hosts.map(|(_, address)| address).collect();
                return;
            }
        }
    }

    /// The named addresses come first, because the members' own may not work from here.
    fn addresses(&self) -> Vec<String> {
        let mut all = self.settings.addresses.clone();
        let mut listed = BTreeSet::new();
        let last = lock(&self.last);
        let seats = last.iter().flat_map(|last| &last.members);
        all.extend(seats.filter_map(|seat| seat.address.clone()));
        if last.is_none() {
            all.extend_from_slice(&lock(&self.hosts));
        }
        all.retain(|address| listed.insert(address.clone()));
        all
    }

    /// The report of a member, unless it belongs to another cluster.
    async fn meet(&self, address: &str) -> Result<Report, Error> {
        let report = self.status_of(address).await?;
        let mut last = lock(&self.last);
        let seen = last.as_ref().and_then(|last| last.cluster_id.clone());
        let may_have_missed = seen.is_some() && report.previous_cluster_id.is_some();
        let pin = seen.or_else(|| self.settings.cluster_id.map(|id| id.to_string()));
        match (&pin, &report.cluster_id) {
            (Some(_), None) => Err(Error::NotDone(format!("{address} has no cluster yet"))),
            (Some(ours), Some(theirs)) if ours != theirs && pin != report.previous_cluster_id => {
                let advice = if may_have_missed {
                    ". If the cluster was recovered twice since the last call, create a new `Admin`"
                } else {
                    ""
                };
                Err(Error::Refused(format!(
                    "{address} belongs to the cluster {theirs}, not to {ours}. Correct the \
                     address or the cluster id{advice}"
                )))
            }
            _ => Ok(last.insert(report).clone()),
        }
    }

    /// Calls once. The member may work for `wait`.
    async fn call<R: DeserializeOwned>(
        &self,
        address: &str,
        cluster: Option<String>,
        ask: Ask,
        wait: Duration,
    ) -> Result<R, Error> {
        let envelope = Envelope { cluster, wait, ask };
        let patience = wait.saturating_add(MAX_RTT);
        let limit = match envelope.ask {
            Ask::Chunk(..) => Limit::Silence(patience),
            _ => Limit::Fixed(patience),
        };
        let answer = (self.link).ask_within(address, Topic::Admin, &envelope, limit);
        answer.await.map_err(|error| match error {
            CallError::Refused(why) | CallError::Unsupported(why) => Error::Refused(why),
            CallError::NotSent(why) => Error::NotDone(why),
            error => Error::Unknown(error.to_string()),
        })
    }
}

/// Asks the process at `address` once for its report.
pub(crate) async fn ask_status(link: &Link, address: &str) -> Result<Report, CallError> {
    let envelope = Envelope {
        cluster: None,
        wait: Duration::ZERO,
        ask: Ask::Status,
    };
    link.await_address(address).await;
    link.ask(address, Topic::Admin, &envelope, PATIENCE).await
}

impl fmt::Debug for Admin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Admin").field(&self.settings).finish()
    }
}
