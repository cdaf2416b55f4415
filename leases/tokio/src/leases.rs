//! The settings of leases, and acquiring them.

use std::sync::Arc;
use std::time::Duration;
use std::{env, fmt, fs, process};

use quorate_cells::CellStore;
use quorate_cells::driver::{DEFAULT_TTL, Driver, OwnClock};
use quorate_clocks::{Incarnation, Instant};
use quorate_leases::{AcquireError, HolderConfig, LeaseHolder, LeaseTable, Limits};
use tokio::sync::{oneshot, watch};
use tracing::Instrument as _;

use crate::election::Candidate;
use crate::keeper::{Keeper, Wait};
use crate::lines::{self, Group, Lines};
use crate::renewals::Renewals;
use crate::table::Table;
use crate::{Lease, LeaseError, events};

const DEFAULT_KEEP_UNUSED: Duration = Duration::from_secs(30 * 86_400);

/// Distributed locks and leader election in a store. Create one for the process, and clone it.
///
/// Use [`acquire`](Self::acquire) to lock one piece of work, and [`lead_until`](Self::lead_until)
/// for leader election. Each lock is a [`Lease`], which is renewed in the background and expires if
/// its holder dies.
///
/// ```
/// use quorate_cells::MemoryCells;
/// use quorate_leases_tokio::Leases;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let leases = Leases::new(MemoryCells::new()); // or `PgCells`, `RedisCells`, ...
/// let lease = leases.acquire("invoices").await?;
///
/// // The work is dropped if the lease is lost. Send the token with each write.
/// lease.run_while_held(async { println!("writing with {}", lease.token()) }).await?;
/// lease.release().await;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Leases {
    /// Remembers how long each cell has been unchanged. Without a store clock, that is how a dead
    /// holder's lease expires.
    pub(crate) driver: Driver,
    renewals: Renewals,
    pub(crate) lines: Lines,
    /// See [`Group::store`].
    store_id: u64,
    pub(crate) ttl: Duration,
    poll: Option<Duration>,
    keep_unused: Duration,
    pub(crate) owner: Arc<str>,
}

impl Leases {
    /// Keeps leases in `store`, and renews them on a separate thread.
    ///
    /// A connection that the program shares with other work can be busy when a lease must be
    /// renewed. Give the leases a connection or a small pool of their own, and open it with
    /// [`connect`](Self::connect).
    ///
    /// The thread runs until the process exits, because the program may still use connections that
    /// the store has opened there. A later `Leases` reuses the thread. A process has at most 16
    /// such threads, and further values share them, so a store must not block its thread.
    ///
    /// # Panics
    ///
    /// Panics if the operating system cannot start a thread.
    pub fn new(store: impl CellStore + 'static) -> Self {
        Self::of_this_process(store, Renewals::on_own_thread())
    }

    /// Acquires a lease, and waits while somebody else holds it. Drop the future to stop waiting.
    ///
    /// A release wakes the request of this process that has waited longest, also one of another
    /// `Leases`. Other processes [poll](Self::with_poll), and have no queue. To let them in, a
    /// process that keeps taking a lease [pauses](crate#fairness) when they ask. That pause also
    /// delays leases of the same name in other stores.
    ///
    /// A lease is not reentrant: a task that acquires a name twice waits for itself. After one
    /// time to live of waiting for a lease that this process holds, the call logs a warning.
    ///
    /// The wait is a `tracing` span `acquire` at the level `debug`, with the name.
    ///
    /// # Errors
    ///
    /// [`LeaseError`] if the name or the owner is empty or longer than 255 bytes, or if the store
    /// gives no answer at all for as long as a lease lasts. A store that fails later is retried
    /// until it answers.
    ///
    /// Configuration errors (no table, no permission, a wrong password) fail immediately. After
    /// waiting two times to live, the call retries instead, so a standby survives a password
    /// rotation.
    pub async fn acquire(&self, name: &str) -> Result<Lease, LeaseError> {
        let span = tracing::debug_span!("acquire", lease = name);
        let mut candidate = Candidate::new(self, name, Wait::ForTurn);
        candidate.win().instrument(span).await
    }

    /// Acquires a lease, or returns `None` if somebody else holds it. Do the work only for `Some`,
    /// and keep the lease until the work ends.
    ///
    /// If this process has just dropped the lease, the call waits for that release, for at most
    /// 3 s.
    ///
    /// It can also wait if the store has no clock, as etcd, or if its clock went back. If the wall
    /// clock of this process is then past the other holder's time, or far behind it, the call
    /// watches the lease. It returns `None` after the next renewal or release, and the lease if
    /// there is neither for the holder's time to live.
    ///
    /// # Errors
    ///
    /// As [`acquire`](Self::acquire), but a configuration error always fails immediately.
    pub async fn try_acquire(&self, name: &str) -> Result<Option<Lease>, LeaseError> {
        let span = tracing::debug_span!("try_acquire", lease = name);
        self.request(name, Wait::Never, None).instrument(span).await
    }

    /// Like [`new`](Self::new), but opens the store on the renewing thread. So the leases are
    /// renewed even while the program blocks the runtime that calls this.
    ///
    /// # Errors
    ///
    /// Returns the error of `connect`.
    ///
    /// # Panics
    ///
    /// Panics if `connect` does, or if the operating system cannot start a thread.
    pub async fn connect<S, E>(
        connect: impl Future<Output = Result<S, E>> + Send + 'static,
    ) -> Result<Self, E>
    where
        S: CellStore + 'static,
        E: Send + 'static,
    {
        let renewals = Renewals::on_own_thread();
        let store = renewals.run(connect).await?;
        Ok(Self::of_this_process(store, renewals))
    }

    /// Renews the leases on the current tokio runtime, and measures them by its clock. For tests
    /// that pause the time. Each call stands for another process: a release wakes only the requests
    /// of this value and its clones.
    ///
    /// # Panics
    ///
    /// Panics outside a tokio runtime.
    pub fn on_this_runtime(store: impl CellStore + 'static) -> Self {
        Self::with(store, OwnClock::tokio(), Renewals::on_this_runtime())
    }

    fn of_this_process(store: impl CellStore + 'static, renewals: Renewals) -> Self {
        Self {
            lines: lines::OF_THIS_PROCESS.clone(),
            ..Self::with(store, OwnClock::system(), renewals)
        }
    }

    pub(crate) fn with(
        store: impl CellStore + 'static,
        clock: OwnClock,
        renewals: Renewals,
    ) -> Self {
        events::register();
        Self {
            driver: Driver::new(Arc::new(store), clock),
            renewals,
            lines: Lines::default(),
            store_id: random(),
            ttl: DEFAULT_TTL,
            poll: None,
            keep_unused: DEFAULT_KEEP_UNUSED,
            owner: this_process().into(),
        }
    }

    /// Sets how long a lease lasts after its holder died: 1 s to 1 h, by default 10 s. The holder
    /// renews it after about a quarter of this time.
    #[must_use]
    pub fn with_ttl(self, ttl: Duration) -> Self {
        Self { ttl, ..self }
    }

    /// Settings for locks that are held for milliseconds and have many names, such as one for each
    /// account: [polls](Self::with_poll) every 5 ms, and [forgets](Self::forget_after) a name after
    /// an hour.
    ///
    /// A process that waits for another one then loads the lease up to 200 times a second, so use
    /// another clone for leader election. With fences in an SQL database, also call its
    /// `delete_fences` regularly.
    #[must_use]
    pub fn for_short_locks(self) -> Self {
        self.with_poll(Duration::from_millis(5))
            .forget_after(Duration::from_secs(3_600))
    }

    /// Sets how often a waiting request asks the store: after one to two times `every`. That is how
    /// it notices a release by another process. The default is a tenth of the time to live. The
    /// time is rounded into the range from 1 ms to the time to live.
    ///
    /// Of the requests for one name that this value and its clones make with the same poll time,
    /// only the first one polls. While one of them holds the lease, it pauses a second longer.
    #[must_use]
    pub fn with_poll(self, every: Duration) -> Self {
        let poll = Some(every);
        Self { poll, ..self }
    }

    /// Sets when the store may delete the record of a name after its last use: by default after 30
    /// days, and never before one time to live. Shorten it if each order or file has its own name.
    /// A store without a clock, such as etcd, keeps all names.
    ///
    /// Tokens follow the store's clock, so they still grow after a name was deleted. For that,
    /// `unused` must be longer than any step back of that clock, and than the time to live of other
    /// processes that use the name.
    #[must_use]
    pub fn forget_after(self, unused: Duration) -> Self {
        Self {
            keep_unused: unused,
            ..self
        }
    }

    /// Sets the name by which [`holder`](Self::holder) and [`list`](Self::list) show this process:
    /// 1 to 255 bytes. The default is `PID@HOST`, or the process id alone if the name of the host
    /// is unknown.
    ///
    /// The name is only for display. Two holders with the same name still exclude each other.
    #[must_use]
    pub fn with_owner(self, owner: impl Into<String>) -> Self {
        let owner = owner.into().into();
        Self { owner, ..self }
    }

    /// Returns `None` if somebody else holds the lease.
    ///
    /// `running` is dropped when the keeper has ended, which is after the release.
    pub(crate) async fn request(
        &self,
        name: &str,
        wait: Wait,
        running: Option<watch::Receiver<()>>,
    ) -> Result<Option<Lease>, LeaseError> {
        // The program may have installed its recorder after it created this value.
        events::register();
        // A request can wait for a long time before it calls the store, so it is checked here.
        let holder = self.new_holder()?;
        check_limits(name, &self.owner)?;
        let (outcome, decided) = oneshot::channel();
        // Closed when this future or the lease is dropped.
        let (in_use, guard) = watch::channel(());
        let keeper = Keeper::new(self, name.into(), holder, wait, outcome, in_use);
        self.renewals.spawn(async move {
            keeper.run().await;
            drop(running);
        });
        let Ok(decided) = decided.await else {
            return Err(LeaseError::Stopped { name: name.into() });
        };
        Ok(decided?.map(|term| Lease::new(term, guard)))
    }

    pub(crate) fn poll(&self) -> Duration {
        let every = self.poll.unwrap_or(self.ttl / 10);
        every.min(self.ttl).max(Duration::from_millis(1))
    }

    pub(crate) fn group(&self) -> Group {
        Group {
            store: self.store_id,
            poll: self.poll(),
        }
    }

    pub(crate) fn keep_unused(&self) -> Duration {
        // A delayed write can create a deleted cell again, with an old token. After one time to
        // live, its grant has expired before it arrives.
        self.keep_unused.max(self.ttl)
    }

    pub(crate) fn table(&self, name: &str) -> Table {
        Table::of(name, self.keep_unused())
    }

    fn new_holder(&self) -> Result<LeaseHolder, LeaseError> {
        let ttl = self.ttl;
        let limits = Limits::default();
        let min = limits.min_ttl;
        let max = limits.max_ttl;
        if ttl < min || ttl > max {
            return Err(AcquireError::Ttl { ttl, min, max }.into());
        }
        let config = HolderConfig {
            // With these pauses, a lease then outlasts an outage of half its time to live.
            renew_percent: 30,
            min_pause: ttl / 10,
            max_pause: ttl / 10,
            ..HolderConfig::new(ttl)
        };
        let [incarnation, seed] = [random(), random()];
        let holder = LeaseHolder::new(config, Incarnation(incarnation), seed);
        Ok(holder.expect("the configuration is valid for every time to live within the limits"))
    }
}

/// Checks a name and an owner without a call of the store. An empty table refuses a request only
/// for its limits.
pub(crate) fn check_limits(name: &str, owner: &str) -> Result<(), AcquireError> {
    let limits = Limits::default();
    let granted = LeaseTable::new(limits).acquire(Instant::default(), name, owner, limits.min_ttl);
    granted.map(drop)
}

/// The default owner. Linux has the name of the host in a file, Windows in a variable.
fn this_process() -> String {
    let host = fs::read_to_string("/proc/sys/kernel/hostname")
        .or_else(|_| env::var("COMPUTERNAME"))
        .or_else(|_| env::var("HOSTNAME"))
        .unwrap_or_default();
    let id = process::id();
    let host = host.trim();
    let owner = format!("{id}@{host}");
    if host.is_empty() || owner.len() > Limits::default().max_owner_bytes.into() {
        return id.to_string();
    }
    owner
}

/// Two processes on one host, or two tasks of one process, must never have the same number.
pub(crate) fn random() -> u64 {
    getrandom::u64().expect("the operating system gives random numbers")
}

impl fmt::Debug for Leases {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leases")
            .field("owner", &self.owner)
            .field("ttl", &self.ttl)
            .finish_non_exhaustive()
    }
}
