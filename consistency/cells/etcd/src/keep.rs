//! Leases of etcd, which delete expired cells.

use std::time::Duration;

use etcd_client::{Error, LeaseGrantOptions};
use quorate_cells::WriteId;
use quorate_clocks::{Instant, SystemClock};
use tokio::sync::Mutex;

use crate::EtcdCells;

/// About 136 years. etcd refuses much longer leases.
const MAX_TTL_SECONDS: u64 = 1 << 32;

/// The most writes that share a lease. etcd deletes all keys of a lease in one transaction, and all
/// other writes wait for it.
const MAX_WRITES: u32 = 1_000;

/// The current lease for each power of two in seconds, shared by the cells with about this time.
///
/// A lease for each write would double the number of writes, and etcd would keep millions of them.
/// Instead a lease lasts longer than its power of two, and takes new cells during the extra time.
/// So each cell is kept long enough, and its lease lasts at most four times as long.
pub(crate) struct Leases {
    clock: SystemClock,
    /// Indexed by the exponent. A lock is held during a grant, so that concurrent writes share the
    /// new lease.
    current: [Mutex<Option<Lease>>; MAX_TTL_SECONDS.ilog2() as usize + 1],
}

impl Default for Leases {
    fn default() -> Self {
        Self {
            clock: SystemClock::new(),
            current: std::array::from_fn(|_| Mutex::default()),
        }
    }
}

struct Lease {
    id: i64,
    usable_until: Instant,
    writes: u32,
}

impl Leases {
    /// Calls `grant` with a time in seconds if there is no usable lease for `keep`.
    async fn lasting<F>(&self, keep: Duration, grant: impl FnOnce(i64) -> F) -> Result<i64, Error>
    where
        F: Future<Output = Result<i64, Error>>,
    {
        let seconds = round_up(keep);
        let mut current = self.current[seconds.ilog2() as usize].lock().await;
        let now = self.clock.now();
        if let Some(lease) = &mut *current
            && now < lease.usable_until
            && lease.writes < MAX_WRITES
        {
            lease.writes += 1;
            return Ok(lease.id);
        }
        // A new leader of etcd restarts all leases at once. Random times keep them from ending
        // together.
        let extra = seconds - WriteId::random().0 as u64 % (seconds / 2 + 1);
        let id = grant((seconds + extra) as i64).await?;
        *current = Some(Lease {
            id,
            usable_until: now + Duration::from_secs(extra),
            writes: 1,
        });
        Ok(id)
    }

    /// Stops using a lease for `keep` that the server does not know.
    pub(crate) async fn forget(&self, keep: Duration, id: i64) {
        let current = &self.current[round_up(keep).ilog2() as usize];
        current.lock().await.take_if(|lease| lease.id == id);
    }
}

impl EtcdCells {
    /// The id of a lease for one write. It lasts for at least `keep`.
    pub(crate) async fn lease(&self, keep: Duration) -> Result<i64, Error> {
        let grant = |seconds| self.grant(seconds);
        self.leases.lasting(keep, grant).await
    }

    /// Returns the id of a new lease. The id is chosen here, so that all copies grant one lease.
    async fn grant(&self, seconds: i64) -> Result<i64, Error> {
        let id = (WriteId::random().0 as i64 & i64::MAX).max(1);
        let request = || async {
            let options = Some(LeaseGrantOptions::new().with_id(id));
            self.client.lease_client().grant(seconds, options).await
        };
        match self.send(0, request).await.result {
            // Its code `FailedPrecondition` also stands for refusals, such as that of a learner.
            Err(Error::GRpcStatus(status)) if status.message().contains("already exists") => Ok(id),
            granted => granted.map(|_| id),
        }
    }
}

/// The next power of two in seconds, at most [`MAX_TTL_SECONDS`].
fn round_up(keep: Duration) -> u64 {
    let limited = keep.min(Duration::from_secs(MAX_TTL_SECONDS));
    (limited.as_secs_f64().ceil() as u64).next_power_of_two()
}
