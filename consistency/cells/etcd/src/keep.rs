//! Leases of etcd, which delete expired cells.

use std::time::Duration;

use etcd_client::{Client, Error};
use quorate_cells::WriteId;
use quorate_clocks::{Instant, SystemClock};
use tokio::sync::Mutex;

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
    /// The id of a lease for one write. It lasts for at least `keep`.
    pub(crate) async fn lasting(&self, keep: Duration, client: &Client) -> Result<i64, Error> {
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
        let mut client = client.lease_client();
        let id = client.grant((seconds + extra) as i64, None).await?.id();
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

/// The next power of two in seconds, at most [`MAX_TTL_SECONDS`].
fn round_up(keep: Duration) -> u64 {
    let limited = keep.min(Duration::from_secs(MAX_TTL_SECONDS));
    (limited.as_secs_f64().ceil() as u64).next_power_of_two()
}
