//! Acquiring leases, and elections.

use std::sync::Arc;
use std::time::Duration;
use std::{env, fmt, fs, process};

use quorate_cells::driver::{Driver, OwnClock};
use quorate_cells::{BoxFuture, CellStore, Source};
use quorate_clocks::Incarnation;
use quorate_leases::{AcquireError, FencingToken, HolderConfig, LeaseHolder, Limits};
use tokio::sync::oneshot;
use tracing::warn;

use crate::keeper::Keeper;
use crate::renewals::Renewals;
use crate::{Lease, LeaseError, Term};

const DEFAULT_TTL: Duration = Duration::from_secs(10);

/// Acquires leases whose records are in a store. Create one for the process, and clone it.
///
/// The thread that renews the leases runs until the process ends, because the program may still use
/// connections that the store has opened there. A later `Leases` reuses the thread. A process has
/// at most 16 such threads: further values share them, so a store must not block its thread.
#[derive(Clone)]
pub struct Leases {
    /// Remembers how long each cell has been unchanged. Without a store clock, that is how a dead
    /// holder's lease expires.
    pub(crate) driver: Driver,
    renewals: Renewals,
    pub(crate) ttl: Duration,
    pub(crate) owner: Arc<str>,
    fence: Option<Arc<RaiseFence>>,
}

type RaiseFence =
    dyn Fn(String, FencingToken) -> BoxFuture<'static, Result<(), Source>> + Send + Sync;

impl Leases {
    /// Leases in `store`, which a separate thread renews.
    ///
    /// A connection that the program shares with other work can be busy when a lease must be
    /// renewed. Give the leases a connection or a small pool of their own, and open it with
    /// [`connect`](Self::connect).
    ///
    /// # Panics
    ///
    /// Panics if the operating system cannot start a thread.
    pub fn new(store: impl CellStore + 'static) -> Self {
        Self::with(store, OwnClock::system(), Renewals::on_own_thread())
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
        Ok(Self::with(store, OwnClock::system(), renewals))
    }

    /// Renews the leases on the current tokio runtime, and measures them by its clock. For tests
    /// that pause the time.
    ///
    /// # Panics
    ///
    /// Panics outside a tokio runtime.
    pub fn on_this_runtime(store: impl CellStore + 'static) -> Self {
        Self::with(store, OwnClock::tokio(), Renewals::on_this_runtime())
    }

    pub(crate) fn with(
        store: impl CellStore + 'static,
        clock: OwnClock,
        renewals: Renewals,
    ) -> Self {
        Self {
            driver: Driver::new(Arc::new(store), clock),
            renewals,
            ttl: DEFAULT_TTL,
            owner: this_process().into(),
            fence: None,
        }
    }

    /// Sets how long a lease lasts after its holder died: 1 s to 1 h, by default 10 s. The holder
    /// renews it after a third of this time. Whoever waits asks again after a tenth to a fifth of
    /// it.
    #[must_use]
    pub fn with_ttl(self, ttl: Duration) -> Self {
        Self { ttl, ..self }
    }

    /// Sets the name by which [`holder`](Self::holder) and [`list`](Self::list) show this process:
    /// 1 to 255 bytes. The default is `PID@HOST`, or the process id alone if the name of the host
    /// is unknown.
    ///
    /// The name gives no rights. Two holders with the same name exclude each other like any others.
    #[must_use]
    pub fn with_owner(self, owner: impl Into<String>) -> Self {
        let owner = owner.into().into();
        Self { owner, ..self }
    }

    /// Raises a fence before each lease is handed out. From then on the fence refuses the writes of
    /// all earlier holders.
    ///
    /// `raise` gets the name of the lease and its token. If it fails, the lease is released.
    ///
    /// ```
    /// use std::sync::Arc;
    ///
    /// use quorate_cells::MemoryCells;
    /// use quorate_leases::AtomicFence;
    /// use quorate_leases_tokio::Leases;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), quorate_leases_tokio::LeaseError> {
    /// // Usually a row in the database that the work writes to.
    /// let fence = Arc::new(AtomicFence::new());
    /// let raised = Arc::clone(&fence);
    /// let leases = Leases::new(MemoryCells::new()).with_fence(move |_name, token| {
    ///     let fence = Arc::clone(&raised);
    ///     async move { fence.raise(token).map(drop) }
    /// });
    /// let lease = leases.acquire("report").await?;
    /// assert_eq!(fence.newest(), lease.token());
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn with_fence<F, R, E>(self, raise: F) -> Self
    where
        F: Fn(String, FencingToken) -> R + Send + Sync + 'static,
        R: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<Source>,
    {
        let raise = move |name, token| -> BoxFuture<'static, Result<(), Source>> {
            let raised = raise(name, token);
            Box::pin(async { raised.await.map_err(Into::into) })
        };
        Self {
            fence: Some(Arc::new(raise)),
            ..self
        }
    }

    /// Acquires a lease, and waits while somebody else holds it. To wait no longer, drop the
    /// future.
    ///
    /// There is no queue: of those who wait, the first one that asks after the release gets the
    /// lease.
    ///
    /// # Errors
    ///
    /// [`LeaseError`] if the name or the owner is empty or longer than 255 bytes, if the fence
    /// cannot be raised, or if the store gives no answer at all for as long as a lease lasts. A
    /// store that fails later is asked again until it answers.
    pub async fn acquire(&self, name: &str) -> Result<Lease, LeaseError> {
        loop {
            if let Some(lease) = self.request(name, true).await? {
                return Ok(lease);
            }
        }
    }

    /// Acquires a lease, or returns `None` if somebody else holds it. Do the work only for `Some`,
    /// and keep the lease until the work ends.
    ///
    /// This can wait if the store has no clock, as etcd, or if its clock went back. If the wall
    /// clock of this process is then past the other holder's time, or far behind it, the call
    /// watches the lease. It returns `None` after the next renewal or release, and the lease if
    /// there is neither for the holder's time to live.
    ///
    /// # Errors
    ///
    /// As [`acquire`](Self::acquire).
    pub async fn try_acquire(&self, name: &str) -> Result<Option<Lease>, LeaseError> {
        self.request(name, false).await
    }

    /// Runs `work` on one process at a time, of all those that call this with the same name.
    ///
    /// Waits until this process leads, runs `work`, and returns its result. If the process loses
    /// the lease, `work` is dropped, and starts again in a later [`Term`] when the process leads
    /// again. Dropping the future of `lead` drops the work, and then releases the lease.
    ///
    /// In a spawned task, write `async move |term|`, and let the closure own what it uses. The
    /// compiler cannot prove that an async closure which borrows is `Send`, and reports
    /// "implementation of `Send` is not general enough".
    ///
    /// ```
    /// use quorate_cells::MemoryCells;
    /// use quorate_leases_tokio::Leases;
    ///
    /// # async fn write(title: &str, token: u64) -> String { format!("{title} {token}") }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let (leases, title) = (Leases::new(MemoryCells::new()), String::from("sales"));
    /// let task = tokio::spawn(async move {
    ///     leases.lead("report", async move |term| write(&title, term.token().0).await).await
    /// });
    /// assert!(task.await??.starts_with("sales"));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`acquire`](Self::acquire), but only until `work` has started for the first time. Later
    /// failures of the store or the fence are logged, and it tries again.
    pub async fn lead<T>(
        &self,
        name: &str,
        mut work: impl AsyncFnMut(Term) -> T,
    ) -> Result<T, LeaseError> {
        let mut has_led = false;
        loop {
            let lease = match self.acquire(name).await {
                Err(error @ (LeaseError::Store { .. } | LeaseError::Fence { .. })) if has_led => {
                    warn!(lease = name, %error, "cannot lead; trying again");
                    tokio::time::sleep(self.ttl / 10).await;
                    continue;
                }
                answer => answer?,
            };
            has_led = true;
            let term = Term::clone(&lease);
            if let Ok(done) = lease.run_while_held(work(term)).await {
                lease.release().await;
                return Ok(done);
            }
        }
    }

    /// Returns `None` if somebody else holds the lease, or got it before the fence was raised.
    async fn request(&self, name: &str, waits: bool) -> Result<Option<Lease>, LeaseError> {
        let (holder, owner) = (self.new_holder()?, Arc::clone(&self.owner));
        let (outcome, decided) = oneshot::channel();
        // Closed when this future or the lease is dropped.
        let (in_use, guard) = oneshot::channel();
        let keeper = Keeper::new(
            name.into(),
            owner,
            holder,
            &self.driver,
            waits,
            outcome,
            in_use,
        );
        self.renewals.spawn(keeper.run());
        let Ok(decided) = decided.await else {
            return Err(LeaseError::Stopped { name: name.into() });
        };
        let Some(term) = decided? else {
            return Ok(None);
        };
        let lease = Lease::new(term, guard);
        let Some(raise) = &self.fence else {
            return Ok(Some(lease));
        };
        let token = lease.token();
        match lease.run_while_held(raise(name.into(), token)).await {
            Ok(Ok(())) => Ok(Some(lease)),
            Ok(Err(source)) => Err(LeaseError::Fence {
                name: name.into(),
                token,
                source,
            }),
            Err(_) => Ok(None),
        }
    }

    fn new_holder(&self) -> Result<LeaseHolder, LeaseError> {
        let (ttl, limits) = (self.ttl, Limits::default());
        let (min, max) = (limits.min_ttl, limits.max_ttl);
        if ttl < min || ttl > max {
            return Err(AcquireError::Ttl { ttl, min, max }.into());
        }
        let config = HolderConfig {
            // This is also the jitter of each retry, so it spreads out the waiting processes.
            min_pause: ttl / 10,
            max_pause: ttl / 10,
            ..HolderConfig::new(ttl)
        };
        let [incarnation, seed] = [random(), random()];
        let holder = LeaseHolder::new(config, Incarnation(incarnation), seed);
        Ok(holder.expect("the configuration is valid for every time to live within the limits"))
    }
}

/// The default owner. Linux has the name of the host in a file, Windows in a variable.
fn this_process() -> String {
    let host = fs::read_to_string("/proc/sys/kernel/hostname")
        .or_else(|_| env::var("COMPUTERNAME"))
        .or_else(|_| env::var("HOSTNAME"))
        .unwrap_or_default();
    let (id, host) = (process::id(), host.trim());
    let owner = format!("{id}@{host}");
    if host.is_empty() || owner.len() > Limits::default().max_owner_bytes.into() {
        return id.to_string();
    }
    owner
}

/// Two processes on one host, or two tasks of one process, must never have the same number.
fn random() -> u64 {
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
