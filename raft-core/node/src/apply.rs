//! The owner of the application's state. It applies commands, serves reads, and takes and restores
//! snapshots.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use quorate_clocks::Instant;
use quorate_raft_core::{Entries, EntryRef, Index, Position, Snapshot};
use smallvec::SmallVec;

use crate::batch::command;
use crate::command::Reply;
use crate::inbox::Inbox;
use crate::read::ReadWork;
use crate::replicated::Started;
use crate::report::ApplyReport;
use crate::snapshots::{Folder, SnapshotJob};
use crate::staleness::{Evidence, Proof};
use crate::work::{Reported, Work};
use crate::{Applied, Batch, Fault, NodeOptions, ReadAt, ReadLevel, Replicated};

/// A batch ends with the bundle that reaches this many commands. Their responses are in memory
/// together, and a megabyte of bundles can have a hundred times as many.
const BATCH_COMMANDS: u64 = 4_096;

type Callers<R> = SmallVec<(Position, Reply<R>), 1>;

pub(crate) enum ApplyJob<S: Replicated> {
    /// The entries, and the callers of those that have one, in their order.
    Apply(Entries, Callers<S::Response>),
    Restore(Box<Snapshot>),
    /// Take a snapshot.
    Save,
    /// Copy the state for a follower.
    Copy,
    /// Report the digest after this entry, unless the state has passed it.
    Digest(Index),
    Read(Read<S::View>),
    /// Linearizable reads that share a proof.
    Confirmed(Proof, Vec<Box<dyn ReadWork<S::View>>>),
    /// Fail the reads that wait for entries.
    FailReads(crate::ReadFailed),
}

pub(crate) struct Read<V> {
    pub(crate) level: ReadLevel,
    /// The entry that must be applied first.
    pub(crate) after: Index,
    /// The end of the lease that confirms this read.
    pub(crate) until: Option<Instant>,
    pub(crate) proof: Option<Proof>,
    pub(crate) work: Box<dyn ReadWork<V>>,
}

impl<V> Read<V> {
    pub(crate) const fn confirmed(
        work: Box<dyn ReadWork<V>>,
        level: ReadLevel,
        proof: Proof,
    ) -> Self {
        Self {
            level,
            after: proof.commit,
            until: None,
            proof: Some(proof),
            work,
        }
    }

    pub(crate) const fn local(work: Box<dyn ReadWork<V>>, proof: Option<Proof>) -> Self {
        Self {
            level: ReadLevel::Local,
            after: Index::ZERO,
            until: None,
            proof,
            work,
        }
    }
}

pub(crate) struct Apply<S: Replicated> {
    state: Started<S>,
    /// After the state, because it keeps the directory locked.
    folder: Folder,
    /// All members compare their states at the same indexes. 0 is never.
    digest_every: u64,
    commands_in: Option<fn(&[u8]) -> u64>,
    /// A further index, at which the leader wants to compare them.
    wanted_digest: Index,
    /// Reads that wait for an entry, by its index.
    waiting: BTreeMap<(Index, u64), Read<S::View>>,
    next_waiting: u64,
    /// When the waiting reads last failed, and why. A caller can bring an older read afterwards.
    failed_reads: Option<(Instant, crate::ReadFailed)>,
    evidence: Evidence,
    inbox: Arc<Inbox<S>>,
}

impl<S: Replicated> Work for Apply<S> {
    type Job = ApplyJob<S>;

    const NAME: &'static str = "apply";

    fn take(&mut self, job: ApplyJob<S>) -> ControlFlow<()> {
        // After a panic, the state is never used again.
        let failed = match catch_unwind(AssertUnwindSafe(|| self.run(job))) {
            Ok(Ok(())) => return ControlFlow::Continue(()),
            Ok(Err(fault)) => fault,
            Err(panic) => Fault::panicked_at(self.inbox.published.last_taken(), panic.as_ref()),
        };
        tracing::warn!(error = %failed, "the state machine failed, so the node stops");
        self.inbox.report(ApplyReport::Failed(failed));
        ControlFlow::Break(())
    }
}

impl<S: Replicated> Apply<S> {
    pub(crate) fn new(
        state: Started<S>,
        folder: Folder,
        options: &NodeOptions,
        inbox: Arc<Inbox<S>>,
    ) -> Self {
        Self {
            state,
            folder,
            digest_every: options.digest_every,
            commands_in: options.commands_in,
            wanted_digest: Index::ZERO,
            waiting: BTreeMap::new(),
            next_waiting: 0,
            failed_reads: None,
            evidence: Evidence::default(),
            inbox,
        }
    }

    fn now(&self) -> Instant {
        self.folder.env().now()
    }

    fn run(&mut self, job: ApplyJob<S>) -> Result<(), Fault> {
        match job {
            ApplyJob::Apply(entries, callers) => self.apply(&entries, callers)?,
            ApplyJob::Restore(snapshot) => self.restore(&snapshot)?,
            ApplyJob::Save => {
                let begin = self.now();
                let what = self.state.save()?;
                self.report_saved(what, begin);
            }
            ApplyJob::Copy => {
                self.inbox.report(ApplyReport::CopyBegun);
                let begin = self.now();
                let what = self.state.copy(&self.folder);
                self.report_saved(what, begin);
            }
            ApplyJob::Digest(index) => {
                self.wanted_digest = index;
                if index == self.state.applied().index {
                    self.take_digest();
                }
            }
            ApplyJob::Read(read) => self.take_read(read),
            ApplyJob::Confirmed(proof, works) => self.take_confirmed(proof, works),
            ApplyJob::FailReads(error) => {
                while let Some((_, read)) = self.waiting.pop_first() {
                    read.work.fail(error.clone());
                }
                self.failed_reads = Some((self.now(), error));
            }
        }
        Ok(())
    }

    fn apply(&mut self, entries: &Entries, callers: Callers<S::Response>) -> Result<(), Fault> {
        let begin = self.now();
        let entries: SmallVec<_, 4> = entries.iter().collect();
        let mut entries = &entries[..];
        debug_assert!(entries[0].position > self.state.applied());
        let mut callers = callers.into_iter().peekable();
        while !entries.is_empty() {
            let batch = self.until_full(self.until_digest(entries));
            let batch = Batch::noting(batch, &self.inbox.published.taken);
            let (count, responses) = self.state.apply(batch)?;
            let (applied, rest) = entries.split_at(count);
            let is_command = |entry: &&EntryRef<'_>| command(entry.payload).is_some();
            let commands = applied.iter().filter(is_command).count();
            if responses.len() != commands {
                let responses = responses.len();
                return Err(Fault::Responses {
                    commands,
                    responses,
                });
            }
            if callers.peek().is_some() {
                let mut responses = responses.into_iter();
                self.answer(applied.iter().filter_map(|entry| {
                    let position = entry.position;
                    let caller = callers.next_if(|(of, _)| *of == position);
                    let response = command(entry.payload).and_then(|_| responses.next())?;
                    Some((caller?.1, Applied { position, response }))
                }));
            }
            entries = rest;
            self.take_digest();
        }
        let index = self.state.applied().index;
        let took = self.now().since(begin);
        if self.inbox.published.note_batch(index, took) {
            self.inbox.wake();
        }
        self.serve_waiting();
        Ok(())
    }

    fn answer(&self, answers: impl Iterator<Item = (Reply<S::Response>, Applied<S::Response>)>) {
        let mut answers = answers.peekable();
        let mut waking = SmallVec::<_, 1>::new();
        while let Some(first) = answers.next() {
            first.0.store_siblings(&mut answers);
            waking.push(first);
        }
        if waking.len() > 1 {
            self.inbox.responses.add(waking);
            self.inbox.send_responses();
        } else if let Some((caller, applied)) = waking.pop() {
            caller.send(Ok(applied));
        }
    }

    /// The first entries, up to the next one after which a digest is due.
    fn until_digest<'a>(&self, entries: &'a [EntryRef<'a>]) -> &'a [EntryRef<'a>] {
        let first = entries.first().map_or(0, |entry| entry.position.index.0);
        let due = first.checked_next_multiple_of(self.digest_every);
        let wanted = self.wanted_digest.0;
        let due = due.map(|due| {
            if wanted >= first {
                due.min(wanted)
            } else {
                due
            }
        });
        let count = due.and_then(|due| usize::try_from(due - first + 1).ok());
        count
            .and_then(|count| entries.get(..count))
            .unwrap_or(entries)
    }

    /// The first entries, up to the one that reaches [`BATCH_COMMANDS`].
    fn until_full<'a>(&self, entries: &'a [EntryRef<'a>]) -> &'a [EntryRef<'a>] {
        let Some(commands_in) = self.commands_in else {
            return entries;
        };
        let mut commands = 0_u64;
        let last = entries.iter().position(|entry| {
            let more = command(entry.payload).map_or(0, |it| commands_in(it));
            commands = commands.saturating_add(more);
            commands >= BATCH_COMMANDS
        });
        last.map_or(entries, |last| &entries[..=last])
    }

    fn take_digest(&self) {
        let index = self.state.applied().index;
        if self.digest_every > 0
            && (index.0.is_multiple_of(self.digest_every) || index == self.wanted_digest)
            && let Some(digest) = self.state.digest()
        {
            self.inbox.report(ApplyReport::Digest { index, digest });
        }
    }

    fn report_saved(&self, what: SnapshotJob, begin: Instant) {
        self.inbox.report(ApplyReport::Saved {
            position: self.state.applied(),
            what,
            took: self.now().since(begin),
        });
    }

    fn restore(&mut self, snapshot: &Snapshot) -> Result<(), Fault> {
        let position = snapshot.position;
        self.state.restore(&self.folder, snapshot)?;
        self.inbox
            .published
            .note_restored(self.state.applied().index);
        self.serve_waiting();
        self.inbox.report(ApplyReport::Restored {
            position,
            state_bytes: self.folder.state_bytes(snapshot).unwrap_or(0),
        });
        Ok(())
    }

    /// Serves the reads that waited for the applied entries.
    fn serve_waiting(&mut self) {
        let applied = self.state.applied().index;
        self.evidence.applied(applied);
        while let Some(first) = self.waiting.first_entry() {
            if first.key().0 > applied {
                break;
            }
            let read = first.remove();
            self.serve(read, applied);
        }
    }

    fn take_confirmed(&mut self, proof: Proof, works: Vec<Box<dyn ReadWork<S::View>>>) {
        if let Some((at, error)) = &self.failed_reads
            && proof.at <= *at
            && proof.commit > self.state.applied().index
        {
            return works.into_iter().for_each(|it| it.fail(error.clone()));
        }
        for work in works {
            self.take_read(Read::confirmed(work, ReadLevel::Linearizable, proof));
        }
    }

    fn take_read(&mut self, read: Read<S::View>) {
        let applied = self.state.applied().index;
        if read.after <= applied {
            self.serve(read, applied);
        } else {
            self.waiting.insert((read.after, self.next_waiting), read);
            self.next_waiting += 1;
        }
    }

    /// `applied` is the last entry of the state.
    fn serve(&mut self, read: Read<S::View>, applied: Index) {
        self.evidence.note(read.proof, applied);
        if read.work.is_abandoned() {
            return;
        }
        let now = self.now();
        if read.until.is_some_and(|until| now >= until) {
            self.inbox
                .report(ApplyReport::LeaseExpiredBefore(read.work));
            return;
        }
        let at = ReadAt {
            applied,
            level_served: read.level,
            staleness: self.evidence.age(now),
        };
        let answer = read.work.run(self.state.view(), at);
        if read.until.is_some_and(|until| self.now() >= until) {
            self.inbox.report(ApplyReport::LeaseExpiredDuring(answer));
        } else {
            answer(Ok(()));
        }
    }
}
