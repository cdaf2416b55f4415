//! Builds the handle, the driver and the workers of a member from its log.

use std::sync::{Arc, Mutex};

use quorate_raft_core::{Config, DiskState, Identity, Position, Raft, Recovered};
use quorate_raft_log::{LogStore, Opened};
use tokio::sync::Semaphore;

use crate::apply::Apply;
use crate::disk::OpenLog;
use crate::driver::{AnyMember, MemberState, Parts, Standing};
use crate::inbox::Inbox;
use crate::node::Handle;
use crate::published::Published;
use crate::snapshots::Folder;
use crate::work::{Pools, Worker, lock};
use crate::{NodeOptions, Replicated, StartError};

/// What a single node, or a group of a host, starts from.
pub(crate) struct Origin<'a> {
    /// Shared by all groups of a host, so use `config` in place of `options.raft`.
    pub(crate) options: &'a NodeOptions,
    pub(crate) config: Config,
    pub(crate) log: Box<dyn LogStore>,
    pub(crate) opened: Opened,
    pub(crate) folder: Folder,
    pub(crate) max_message_bytes: usize,
    /// Whether this start has replaced damaged files.
    pub(crate) has_repaired: bool,
}

pub(crate) struct Assembled<S: Replicated> {
    pub(crate) handle: Handle<S>,
    pub(crate) raft: Raft,
    pub(crate) member: Box<dyn AnyMember>,
    pub(crate) log: OpenLog,
}

pub(crate) fn assemble<S: Replicated>(
    origin: Origin<'_>,
    pools: &Pools,
    state: S,
) -> Result<Assembled<S>, StartError> {
    let Origin {
        options,
        mut config,
        mut log,
        opened,
        folder,
        max_message_bytes,
        has_repaired,
    } = origin;
    let id = config.id;
    let env = &pools.env;
    // The core numbers its requests from the seed. With the seed of an earlier incarnation, it
    // would mistake late answers for answers to new requests.
    let seed = options.seed ^ env.files().random();
    // A later start need not name the initial members.
    config.founders = log.founders(id, &config.founders)?;
    options.check(log.max_record_bytes(), max_message_bytes)?;
    let Opened {
        mut recovered,
        snapshot,
        ..
    } = opened;
    let newest = snapshot.as_ref().map(|snapshot| snapshot.position);
    let newest = newest.unwrap_or_default();
    if recovered.start.index > newest.index {
        return Err(StartError::SnapshotMissing {
            start: recovered.start,
        });
    }
    let lost = log.lost().map_err(StartError::Store)?;
    let folder = folder.with_loss(lost.is_some());
    // Every worker that uses the folder keeps the log open, and with it the lock of the directory.
    let log = Arc::new(Mutex::new(log));
    let mut folder = folder.locked_by(Arc::clone(&log) as _);
    if let Err(error) = folder.yield_spare() {
        tracing::warn!(id = id.0, %error, "cannot remove an old snapshot");
    }
    let mark = options.marks_diverged.then(|| folder.read_mark());
    let mark = (mark.transpose()).map_err(|error| StartError::Store(error.into()))?;
    let tie = options.marks_diverged.then(|| folder.read_tie());
    let tie = (tie.transpose()).map_err(|error| StartError::Store(error.into()))?;
    let doubts = (folder.read_doubts()).map_err(|error| StartError::Store(error.into()))?;
    let (standing, with_state) = Standing::at_start(snapshot);
    let mut state = state.start(&folder, with_state.as_ref())?;
    let state_bytes = with_state.and_then(|snapshot| folder.state_bytes(&snapshot));
    let is_checked = state.is_checked_at_start(state_bytes.unwrap_or(0));
    folder.distrust();
    let mut applied = state.applied().max(newest);
    let mut ahead = None;
    if holds(&recovered, applied) {
        state.confirm();
    } else if lost >= Some(applied) {
        // The log gets these entries again, and the state skips them.
        ahead = Some(applied);
        applied = newest;
    }
    if !holds(&recovered, applied) {
        let last = recovered.last;
        return Err(StartError::State {
            directory: folder.states(),
            error: format!(
                "it ends at {applied}, which is not in the log. The log ends at index {last}. \
                 Either one was replaced, or the disk has lost data"
            )
            .into(),
        });
    }
    recovered.applied = applied.index;
    Raft::check_start(&config, &recovered)?;
    // The owner cannot be changed, so claim the log only after all settings are checked. The core
    // sends nothing before the first sync.
    let record = lock(&log).write_claim(id, &config.founders)?;
    if record.state == DiskState::Removed {
        let directory = lock(&log).location();
        return Err(StartError::Removed { id, directory });
    }
    let mut identity = Identity::new(record);
    identity.address.clone_from(&options.address);
    identity.client_address.clone_from(&options.client_address);
    let has_address = !options.address.is_empty();
    identity.has_unlisted_members = options.has_unlisted_members.unwrap_or(has_address);
    let mut raft = Raft::new(config, recovered, identity, seed, env.now())?;
    raft.set_state_ahead(ahead);
    if let Err(error) = folder.clean_at_start(newest) {
        tracing::warn!(id = id.0, %error, "cannot remove old snapshots");
    }
    let mut published = Published::new(&raft, state.applied().index, newest.index);
    published.commands_in = options.commands_in.unwrap_or(published.commands_in);
    let inbox = Inbox::new(env.limits().max_queued, published);
    let is_on_disk = state.is_on_disk();
    let is_comparable = if options.compares_responses {
        !is_on_disk
    } else {
        options.digest_every > 0 && state.digest().is_some()
    };
    let apply = Apply::<S>::new(state, folder.clone(), options, Arc::clone(&inbox));
    let apply = Worker::start(apply, &pools.apply, Arc::clone(&inbox) as _);
    let handle = Handle {
        id,
        clock: env.clock(),
        inbox: Arc::clone(&inbox),
        apply: apply.jobs(),
        proof: None,
        reads: Arc::new(Semaphore::new(options.max_open_reads)),
    };
    let parts = Parts {
        inbox,
        apply,
        folder,
        seed,
        snapshot: newest.index,
        state_bytes: state_bytes.unwrap_or(0),
        applied: applied.index,
        standing,
        mark: mark.flatten(),
        tie: tie.flatten(),
        doubts,
        is_on_disk,
        is_comparable,
        has_repaired: has_repaired || lost.is_some(),
    };
    let mut member = MemberState::new(parts, &raft, options);
    if is_checked {
        member.await_state_check();
    }
    Ok(Assembled {
        handle,
        member,
        raft,
        log,
    })
}

/// Whether the log, with the snapshot before it, contains an entry.
fn holds(recovered: &Recovered, position: Position) -> bool {
    let runs = recovered.runs.iter();
    let run = runs.rev().find(|first| first.index <= position.index);
    let start = recovered.start;
    let is_of_term = match run {
        Some(first) => first.term == position.term,
        None => position.index < start.index || position == start,
    };
    position.index <= recovered.last && is_of_term
}
