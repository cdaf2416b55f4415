//! Builds the handle, the driver and the workers of a member from its log.

use std::sync::{Arc, Mutex};

use quorate_raft_core::{Config, DiskState, Identity, Message, Position, Raft, Recovered};
use quorate_raft_log::{LogStore, Opened};
use quorate_transport::Transport;
use tokio::sync::{Semaphore, watch};

use crate::apply::Apply;
use crate::disk::Disk;
use crate::driver::{Driver, Parts, Standing, Transfers};
use crate::inbox::Inbox;
use crate::node::Handle;
use crate::recorder::Core;
use crate::replicated::Running;
use crate::snapshots::{Folder, Save};
use crate::work::{Crew, Worker, lock};
use crate::{NodeOptions, Replicated, StartError};

/// A single node, or a group of a host.
pub(crate) struct Member {
    /// The groups of a host share them. So `config` replaces the one in the options.
    pub(crate) options: Arc<NodeOptions>,
    pub(crate) config: Config,
    pub(crate) log: Box<dyn LogStore>,
    pub(crate) opened: Opened,
    pub(crate) folder: Folder,
}

pub(crate) fn assemble<S, T>(
    member: Member,
    crew: &Crew,
    transport: T,
    state: S,
) -> Result<(Handle<S>, Driver<S, T>), StartError>
where
    S: Replicated,
    T: Transport<Message = Message>,
{
    let Member {
        options,
        mut config,
        mut log,
        opened,
        folder,
    } = member;
    let (id, env) = (config.id, &crew.env);
    // The core numbers its requests from the seed. With that of an earlier start, it would take late answers for new ones.
    let seed = options.seed ^ env.files().random();
    // A later start need not name the founders.
    config.founders = log.founders(id, &config.founders)?;
    options.check(log.max_record_bytes(), transport.max_message_bytes())?;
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
    // Every worker that uses the folder keeps the log open, and with it the lock of the directory.
    let log = Arc::new(Mutex::new(log));
    let folder = folder.locked_by(Arc::clone(&log) as _);
    let (standing, with_state) = Standing::at_start(snapshot);
    let state = state.start(&folder, with_state.as_ref())?;
    drop(with_state);
    let applied = state.applied().max(newest);
    if !holds(&recovered, applied) {
        let last = recovered.last;
        return Err(StartError::State {
            directory: folder.states(),
            error: format!(
                "it ends at {applied}, which is not in the log. The log ends at index {last}. Either one was replaced, or the disk has \
                 lost data: replace this member"
            )
            .into(),
        });
    }
    recovered.applied = applied.index;
    let mut raft = Raft::new(config, recovered, seed, env.now())?;
    // The owner cannot be changed, so claim the log only after all settings are checked. The core sends nothing before the first sync.
    let record = lock(&log).write_claim(id, &raft.config().founders)?;
    if record.state == DiskState::Removed {
        let directory = lock(&log).location();
        return Err(StartError::Removed { id, directory });
    }
    let mut identity = Identity::new(record);
    identity.address.clone_from(&options.address);
    identity.client_address.clone_from(&options.client_address);
    raft.identify(identity, env.now());
    let raft = Core::new(raft, options.flight_recorder.as_ref(), env.files());
    if let Err(error) = folder.clean_at_start(newest) {
        tracing::warn!(id = id.0, %error, "cannot remove old snapshots");
    }
    let inbox = Inbox::new(env.limits().max_queued);
    let pace = Arc::new(crew.pace.share());
    let transfers = Transfers::start(
        raft.config(),
        seed,
        folder.clone(),
        Arc::clone(&pace),
        crew,
        &inbox,
    )?;
    let save = Save {
        folder: folder.clone(),
        pace: Arc::clone(&pace),
        done: inbox.reports(),
    };
    let (apply, applied_watch) =
        Apply::<S>::new(state, folder, options.digest_every, inbox.reports());
    let (end_sender, end) = watch::channel(None);
    let reads = Arc::new(Semaphore::new(options.max_open_reads));
    let commands = inbox.queue();
    let (driver, status) = Driver::new(Parts {
        raft,
        transport,
        env: Arc::clone(env),
        options,
        seed,
        snapshot: newest.index,
        applied: applied.index,
        standing,
        disk: Worker::start(
            Disk::new(Arc::clone(env), log, crew.sends.share(), inbox.reports()),
            &crew.disk,
            inbox.reports(),
        ),
        apply: Worker::start(apply, &crew.apply, inbox.reports()),
        save: Worker::start(save, &crew.save, inbox.reports()),
        inbox,
        transfers,
        pace,
        end: end_sender,
    });
    let handle = Handle {
        id,
        clock: env.clock(),
        commands,
        shortcut: None,
        status,
        applied: applied_watch,
        end,
        reads,
    };
    Ok((handle, driver))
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
