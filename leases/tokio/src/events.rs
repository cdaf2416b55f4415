//! Tells `tracing` and `metrics` what happens to leases. Names and owners are fields of events, but
//! never labels.

use std::sync::Arc;

use quorate_leases::{EndReason, FencingToken};
use tracing::{info, warn};

/// A grant that was not released, and has expired.
pub(crate) struct Expired {
    pub(crate) owner: String,
    pub(crate) token: FencingToken,
}

/// A term of this process, from its start to its end. Dropping it reports the end.
pub(crate) struct Reported {
    lease: Arc<str>,
    owner: Arc<str>,
    token: FencingToken,
    /// Stays `Lapsed` if the task that renews the lease is dropped.
    why: EndReason,
    #[cfg(feature = "metrics")]
    held: metrics::Gauge,
}

impl Reported {
    pub(crate) fn begin(
        lease: Arc<str>,
        owner: Arc<str>,
        token: FencingToken,
        replaced: Option<Expired>,
    ) -> Self {
        info!(%lease, %owner, %token, "acquired the lease");
        count("granted", 1);
        if let Some(Expired {
            owner: from,
            token: from_token,
        }) = replaced
        {
            info!(%lease, %owner, %token, %from, %from_token, "took over an expired lease");
            count("taken_over", 1);
        }
        #[cfg(feature = "metrics")]
        let held = held();
        #[cfg(feature = "metrics")]
        held.increment(1);
        Self {
            lease,
            owner,
            token,
            why: EndReason::Lapsed,
            #[cfg(feature = "metrics")]
            held,
        }
    }

    pub(crate) fn end(mut self, why: EndReason) {
        self.why = why;
    }
}

impl Drop for Reported {
    fn drop(&mut self) {
        let Self {
            lease,
            owner,
            token,
            why,
            ..
        } = &*self;
        if *why == EndReason::Released {
            info!(%lease, %owner, %token, "released the lease");
            count("released", 1);
        } else {
            warn!(%lease, %owner, %token, %why, "lost the lease");
            count("lost", 1);
        }
        #[cfg(feature = "metrics")]
        self.held.decrement(1);
    }
}

/// This process, which is named `by`, has revoked the grant of `owner`.
pub(crate) fn revoked(lease: &str, owner: &str, token: FencingToken, by: &str) {
    warn!(%lease, %owner, %token, %by, "revoked the lease");
    count("revoked", 1);
}

/// Creates all series. An alert cannot see the first increase of a series that was absent before.
pub(crate) fn register() {
    for event in ["granted", "taken_over", "released", "lost", "revoked"] {
        count(event, 0);
    }
    #[cfg(feature = "metrics")]
    held().increment(0);
}

#[cfg(feature = "metrics")]
fn held() -> metrics::Gauge {
    metrics::gauge!(description: "Leases that this process holds", "quorate_leases_held")
}

#[cfg(feature = "metrics")]
fn count(event: &'static str, times: u64) {
    metrics::counter!(description: "What happened to leases in this process", "quorate_lease_events_total", "event" => event).increment(times);
}

#[cfg(not(feature = "metrics"))]
const fn count(_event: &str, _times: u64) {}
