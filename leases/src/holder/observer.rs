//! Waiting for a lease that is only a record in a database.

use core::fmt::Debug;
use core::time::Duration;

use quorate_clocks::Instant;

use super::Drift;

/// Watches the record of a lease that somebody else holds, and says when the lease may have
/// expired.
///
/// In many systems there is no lock service. The lease is a row or an object that its holder writes
/// again and again. If the record is too old, another client takes the lease (Kubernetes' `Lease`,
/// DynamoDB's lock client). The time *in* the record cannot show its age, because it comes from the
/// clock of another machine.
///
/// So the observer counts on its own clock from the moment when it last saw the record change. The
/// holder wrote the record before that. After `T (1 + r) / (1 - r)`, for a time to live `T` and a
/// bound on drift `r`, the holder has counted `T` even if its clock is slow and the observer's is
/// fast.
///
/// The holder may be renewing the lease at the same moment. So take the record with a
/// compare-and-set against the [`version`](Self::version) that was seen, never with a plain write.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::Instant;
/// use quorate_leases::{Drift, Observer};
///
/// let ttl = Duration::from_secs(10);
/// let mut observer = Observer::new(Drift::DEFAULT);
/// // Read the clock after the record.
/// observer.handle_record("v7", ttl, Instant::from_millis(2_000));
/// observer.handle_record("v8", ttl, Instant::from_millis(9_000)); // the lease was renewed
/// observer.handle_record("v8", ttl, Instant::from_millis(12_000));
///
/// assert!(!observer.is_over(Instant::from_millis(19_000)));
/// assert!(observer.is_over(Instant::from_millis(21_223))); // 10 s, and 2.22 s for drift
/// assert_eq!(observer.version(), Some(&"v8")); // for the compare-and-set
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Observer<V> {
    drift: Drift,
    seen: Option<Observation<V>>,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
struct Observation<V> {
    version: V,
    ttl: Duration,
    since: Instant,
}

impl<V: Clone + Debug + Eq> Observer<V> {
    /// An observer that has seen no record.
    pub const fn new(drift: Drift) -> Self {
        Self { drift, seen: None }
    }

    /// Reports the record. Read `now` **after** the record, because the record may have been
    /// written a moment before.
    ///
    /// `version` is anything that changes with every write, such as a revision or a random number.
    pub fn handle_record(&mut self, version: V, ttl: Duration, now: Instant) {
        match &mut self.seen {
            // If the same version has two times to live, the longer one is safe.
            Some(seen) if seen.version == version => seen.ttl = seen.ttl.max(ttl),
            _ => {
                self.seen = Some(Observation {
                    version,
                    ttl,
                    since: now,
                });
            }
        }
    }

    /// Reports that there is no record: the lease was released.
    pub fn handle_absent(&mut self) {
        self.seen = None;
    }

    /// Reports that the clock may have jumped, for example after a restore from a snapshot. The
    /// observer starts to count again.
    pub fn handle_disruption(&mut self, now: Instant) {
        if let Some(seen) = &mut self.seen {
            seen.since = now;
        }
    }

    /// Whether the lease may have expired at `now`. Always `false` if no record was seen.
    pub fn is_over(&self, now: Instant) -> bool {
        self.over_at().is_some_and(|at| now >= at)
    }

    /// When the lease may have expired, unless the record changes before.
    pub fn over_at(&self) -> Option<Instant> {
        let seen = self.seen.as_ref()?;
        Some(seen.since + self.drift.at_most(seen.ttl))
    }

    /// The latest version of the record.
    pub fn version(&self) -> Option<&V> {
        Some(&self.seen.as_ref()?.version)
    }
}
