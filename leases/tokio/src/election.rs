//! Leader election: work that runs on one process at a time.

use std::fmt::Display;
use std::panic::resume_unwind;

use quorate_clocks::internal::{catch_panic, panic_message};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, warn};

use crate::keeper::Wait;
use crate::{Lease, LeaseError, Leases, Term};

impl Leases {
    /// Leader election: runs `work` on one process at a time, of all those that use this name,
    /// until `stop` ends.
    ///
    /// Each time this process becomes the leader, a clone of `work` is called with the new
    /// [`Term`]. So a variable that an `async move` closure changes starts over in each term. The
    /// work returns `()` or a `Result`.
    ///
    /// | when | then |
    /// |---|---|
    /// | `stop` ends | drops the work, and returns `None` |
    /// | the work succeeds | returns its value |
    /// | the work fails | logs the error, releases the lease, and competes again after a pause |
    /// | the lease is lost | drops the work, and competes again |
    /// | the work panics | logs an error, releases the lease, and passes the panic on |
    ///
    /// The pause lets another process lead. It is a fifth of the time to live, and at least two
    /// [poll times](Self::with_poll).
    ///
    /// The lease is released before this returns, so the process can exit at once. If the store
    /// does not answer, this waits for at most one time to live, and the lease expires by itself.
    ///
    /// After a panic or an error of this call, this process no longer competes. So if you spawn the
    /// call, watch its task while the program runs:
    ///
    /// ```
    /// use quorate_leases_tokio::{LeaseError, Leases, Term};
    ///
    /// struct Relay {
    ///     leases: Leases,
    /// }
    ///
    /// impl Relay {
    ///     async fn run(&self, stop: impl Future) -> Result<(), LeaseError> {
    ///         self.leases.lead_until("relay", stop, |term| self.forward(term)).await?;
    ///         Ok(())
    ///     }
    ///
    ///     async fn forward(&self, term: Term) -> std::io::Result<()> {
    ///         println!("leading with {}", term.token());
    ///         std::future::pending().await
    ///     }
    /// }
    ///
    /// # async fn serve_until_sigterm() {}
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let relay = Relay { leases: Leases::new(quorate_cells::MemoryCells::new()) };
    /// let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    /// let mut task = tokio::spawn(async move { relay.run(stopped).await });
    /// tokio::select! {
    ///     // Exits after a panic, so that the supervisor restarts the process.
    ///     ended = &mut task => return Ok(ended??),
    ///     () = serve_until_sigterm() => {}
    /// }
    /// drop(stop);
    /// task.await??;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`acquire`](Self::acquire), but only until `work` has started for the first time. Later
    /// failures of the store are logged, and it tries again. Alert on that warning, "cannot lead":
    /// a standby that may only read shows no sign until the lease is free.
    ///
    /// # Panics
    ///
    /// Passes on a panic of `work` or of `stop`, after the lease is released. The logged error also
    /// begins with "cannot lead".
    pub async fn lead_until<R: WorkResult, F: Future<Output = R>>(
        &self,
        name: &str,
        stop: impl Future,
        work: impl FnOnce(Term) -> F + Reusable,
    ) -> Result<Option<R::Value>, LeaseError> {
        let mut candidate = Candidate::new(self, name, Wait::AsStandby);
        let keepers = candidate.keepers.clone();
        let terms = async move {
            loop {
                let lease = candidate.win().await?;
                let work = work.clone()(Term::clone(&lease));
                match lease.run_while_held(work).await.map(R::into_result) {
                    Ok(Ok(value)) => return Ok(Some(value)),
                    Ok(Err(error)) => warn!(lease = name, %error, "the work failed; stepping down"),
                    Err(_lost) => continue,
                }
                lease.release().await;
                sleep((self.ttl / 5).max(self.poll() * 2)).await;
            }
        };
        let election = async move {
            tokio::select! {
                biased;
                _ = stop => Ok(None),
                ended = terms => ended,
            }
        };
        let ended = catch_panic(election).await;
        if let Err(panic) = &ended {
            error!(
                lease = name,
                panic = panic_message(&**panic),
                "cannot lead after a panic; this process releases the lease and stops competing"
            );
        }
        // The caller may exit the process at once, which would cancel a release in the background.
        // The work is dropped, and then its lease. A request in flight releases a late grant too.
        let _ = timeout(self.ttl, keepers.closed()).await;
        ended.unwrap_or_else(|panic| resume_unwind(panic))
    }
}

/// What the work of [`Leases::lead_until`] returns: `()` or a `Result`.
#[diagnostic::on_unimplemented(
    message = "the work of a leader must return `()` or a `Result`, but this returns `{Self}`",
    note = "for work that ends in an endless `loop`, name its type: `async |term| -> () {{ .. \
            }}`, or `async |term| -> anyhow::Result<()> {{ .. }}` if it uses `?`",
    note = "the error of a `Result` must implement `Display`"
)]
pub trait WorkResult {
    /// The value of work that succeeded.
    type Value;

    /// The value, or the text to log.
    ///
    /// # Errors
    ///
    /// Fails if the work has failed.
    fn into_result(self) -> Result<Self::Value, String>;
}

impl WorkResult for () {
    type Value = ();

    fn into_result(self) -> Result<(), String> {
        Ok(())
    }
}

impl<T, E: Display> WorkResult for Result<T, E> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.map_err(|error| format!("{error:#}"))
    }
}

/// A closure that can be cloned for each term. The trait exists for the message of the compiler.
#[diagnostic::on_unimplemented(
    message = "each term calls a clone of the work, but this closure cannot be cloned",
    note = "put what it owns into an `Arc`, and what it changes, such as the receiver of a \
            channel, into a `tokio::sync::Mutex`"
)]
pub trait Reusable: Clone {}

#[diagnostic::do_not_recommend]
impl<W: Clone> Reusable for W {}

/// Acquires one lease again and again.
pub(crate) struct Candidate<'a> {
    leases: &'a Leases,
    name: &'a str,
    wait: Wait,
    has_led: bool,
    /// Closed while no keeper runs for this candidate.
    keepers: watch::Sender<()>,
}

impl<'a> Candidate<'a> {
    pub(crate) fn new(leases: &'a Leases, name: &'a str, wait: Wait) -> Self {
        Self {
            leases,
            name,
            wait,
            has_led: false,
            keepers: watch::Sender::new(()),
        }
    }

    /// Waits for the next term. After the first one, it outlasts failures of the store.
    pub(crate) async fn win(&mut self) -> Result<Lease, LeaseError> {
        use LeaseError::Store;
        let began = Instant::now();
        let mut is_standby = false;
        loop {
            let running = Some(self.keepers.subscribe());
            let won = self.leases.request(self.name, self.wait, running).await;
            // A standby must outlast the rotation of a password. A store that has never answered
            // ends the request before this time.
            is_standby |= matches!(&won, Err(Store { source, .. }) if source.is_permanent())
                && began.elapsed() / 2 > self.leases.ttl;
            match won {
                Ok(Some(lease)) => {
                    self.has_led = true;
                    return Ok(lease);
                }
                Ok(None) => {}
                Err(error @ Store { .. }) if self.has_led || is_standby => {
                    warn!(lease = self.name, %error, "cannot lead; trying again");
                    sleep(self.leases.ttl / 10).await;
                }
                Err(error) => return Err(error),
            }
        }
    }
}
