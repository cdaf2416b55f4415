//! The threads, the disk worker and the mailbox that all members of one task share.

use std::mem;
use std::path::Path;
use std::sync::Arc;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::LinkReport;
use tokio::sync::oneshot;

use super::AnyMember;
use crate::disk::{Disk, DiskJob, OpenLog, Room, Slot};
use crate::env::{Env, Limits};
use crate::health::{Condition, Conditions, Links, Space, StallTimeout};
use crate::mailbox::Mailbox;
use crate::small::SmallMap;
use crate::work::{Pools, Worker};
use crate::{NodeOptions, Pace};

/// For snapshots that travel in messages of Raft. A leader keeps each in memory until it has
/// arrived, and a host that returns may need one of each group.
const SENT_BYTES_PER_SECOND: u64 = 100_000_000;

pub(crate) struct Common {
    pub(crate) pools: Arc<Pools>,
    pub(crate) limits: Limits,
    pub(crate) options: Arc<NodeOptions>,
    pub(super) is_host: bool,
    mailbox: Arc<Mailbox>,
    disk: Worker<Vec<(Slot, DiskJob)>>,
    /// The jobs of the turns since the last [`send_disk_jobs`](Self::send_disk_jobs).
    pub(super) disk_jobs: Vec<(Slot, DiskJob)>,
    /// The time of the last warning about a message that the transport always refuses.
    pub(super) warned_at: Option<Instant>,
    /// When the transport began to refuse a peer as unknown.
    pub(super) unknown_since: SmallMap<NodeId, Instant>,
    /// The earliest time for the next warning about a record that has no room.
    pub(super) warn_of_record_at: Instant,
    pub(super) tend_at: Instant,
    /// Whether the disk has had a job since the log was last tended.
    pub(crate) is_untended: bool,
    pub(super) stall_timeout: StallTimeout,
    pub(crate) links: Links,
    pub(crate) space: Space,
    /// Whether the members of this host give up their leaderships.
    pub(crate) is_drained: bool,
}

impl Common {
    pub(crate) fn new(pools: Arc<Pools>, options: Arc<NodeOptions>, is_host: bool) -> Self {
        let mailbox = Arc::<Mailbox>::default();
        let sends = Pace::new_in(Arc::clone(&pools.env), SENT_BYTES_PER_SECOND);
        let mut disk = Disk::new(Arc::clone(&pools.env), sends, Arc::clone(&mailbox) as _);
        disk.is_shared = is_host;
        Self {
            disk: Worker::start(disk, &pools.disk, Arc::clone(&mailbox) as _),
            tend_at: pools.env.now() + super::TEND_EVERY,
            stall_timeout: StallTimeout::new(options.raft.stall_timeout),
            limits: *pools.env.limits(),
            links: Links::new(
                options.raft.id,
                options.raft.election_timeout,
                pools.env.now(),
            ),
            space: Space::new(pools.env.limits().reserved_bytes),
            is_drained: false,
            pools,
            options,
            is_host,
            mailbox,
            disk_jobs: Vec::new(),
            warned_at: None,
            unknown_since: SmallMap::new(),
            warn_of_record_at: Instant::ORIGIN,
            is_untended: false,
        }
    }

    pub(crate) fn env(&self) -> &dyn Env {
        &*self.pools.env
    }

    /// The reports for the other nodes that are due.
    pub(crate) fn poll_links(
        &mut self,
        has_expired_certificate: bool,
        loses_large_packets: impl Fn(NodeId) -> bool,
        now: Instant,
    ) -> Vec<(NodeId, LinkReport)> {
        let own = Conditions::default()
            .with(Condition::CertificateExpired, has_expired_certificate)
            .with(Condition::ShortOfSpace, self.space.is_short())
            .with(Condition::Drained, self.is_drained);
        self.links.needed_bytes = self.space.needed_bytes();
        self.links.note_large_packets(loses_large_packets);
        self.links.poll(own, now)
    }

    /// Measures the volume with this directory, without a turn of any member.
    pub(crate) fn measure(&mut self, directory: &Path) -> oneshot::Receiver<Room> {
        let (reply, room) = oneshot::channel();
        let job = DiskJob::Measure(directory.to_owned(), reply);
        self.disk_jobs.push((Slot::default(), job));
        self.send_disk_jobs();
        room
    }

    /// Runs a step of a sweep on the disk's thread, after the jobs of all earlier turns.
    pub(crate) fn sweep(&mut self, step: impl FnOnce() + Send + 'static) {
        let job = DiskJob::Sweep(Box::new(step));
        self.disk_jobs.push((Slot::default(), job));
        self.send_disk_jobs();
    }

    pub(crate) fn mailbox(&self) -> &Mailbox {
        &self.mailbox
    }

    /// Connects a new member to this task's mailbox and disk worker, under the unused `slot`. The
    /// caller must then run the member's first turn, because nothing wakes the task for it.
    pub(crate) fn adopt(&mut self, member: &mut dyn AnyMember, log: OpenLog, slot: Slot) {
        member.attach(&self.mailbox, slot);
        self.disk_jobs.push((slot, DiskJob::Open(log)));
    }

    /// Hands the disk the jobs of all members at once, so that its thread wakes once, and their
    /// writes share a sync.
    pub(crate) fn send_disk_jobs(&mut self) {
        if !self.disk_jobs.is_empty() {
            let next = Vec::with_capacity(self.disk_jobs.len());
            self.disk.send(mem::replace(&mut self.disk_jobs, next));
        }
    }
}
