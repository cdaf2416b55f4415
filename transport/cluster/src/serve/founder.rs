//! The data directory of a node that founds a cluster alone, with a state from elsewhere.

mod directory;

use std::error::Error;
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use quorate_raft_core::{Config, HardState, Index, Membership, Persist, Position, Snapshot, Term};
use quorate_raft_log::files::System;
use quorate_raft_log::{Log, LogOptions};
use quorate_raft_node::{Frozen, Memory, Node, NodeOptions, RestoreError, StateMachine};
use tokio::sync::mpsc;

use self::directory::Directory;
use super::ServeOptions;
use super::identity::Identity;
use crate::service::Service;

/// How long the disk may need to finish a snapshot after its last byte.
const LAST_SYNC: Duration = Duration::from_secs(120);

type AnyError = Box<dyn Error + Send + Sync>;

/// A data directory that is reserved for the founder. A drop before the end of [`found`](Self::found) gives it back.
pub(crate) struct Founder(Directory);

impl Founder {
    /// Fails if [`ServeOptions::data`] has the data of a node.
    pub(crate) fn reserve(options: &ServeOptions) -> Result<Self, AnyError> {
        options.check()?;
        Ok(Self(Directory::reserve(&options.data)?))
    }

    /// Writes the directory. The log goes on after the index `last`.
    pub(crate) fn found(
        mut self,
        options: &ServeOptions,
        last: Index,
        service: Service,
    ) -> Result<(), AnyError> {
        options.check()?;
        let directory = &mut self.0;
        directory.check()?;
        // The caller may be inside a runtime, where no other one can run.
        let written = thread::scope(|scope| {
            let writer = thread::Builder::new().spawn_scoped(scope, || {
                let mut runtime = tokio::runtime::Builder::new_current_thread();
                let runtime = runtime.enable_all().build()?;
                runtime.block_on(write_log(directory, options, last, service))
            });
            writer.map(|writer| writer.join())
        });
        written?.map_err(|_| "the thread that writes the log has panicked")??;
        directory.give_log_to_owner()?;
        // This rename replaces the mark of the reservation. Only then does a node start on the directory.
        Identity::begin(&System, &options.data, &options.cluster, None)?;
        Ok(directory.keep()?)
    }
}

/// Lets a Raft node take the first snapshot. The node puts a large state into files, which followers receive at any size.
async fn write_log(
    directory: &Directory,
    options: &ServeOptions,
    last: Index,
    service: Service,
) -> Result<(), AnyError> {
    begin_log(directory, options, last)?;
    let (log, opened) = Log::open(&directory.log(), LogOptions::default())?;
    let mut config = Config::new(options.id, [options.id]);
    config.election_timeout = Duration::from_millis(50);
    config.heartbeat_interval = Duration::from_millis(10);
    let mut settings = NodeOptions::new(config);
    // The node elects itself, and takes the snapshot after the first entry of its term.
    settings.snapshot_every = 1;
    settings.keep_entries = 0;
    settings.snapshot_bytes_per_second = 0;
    let alone = Memory::mesh([options.id], 1).remove(0);
    let (written, mut results) = mpsc::unbounded_channel();
    let node = Node::start(settings, log, opened, alone, Given { service, written })?;
    let mut status = node.subscribe();
    // A node goes on without a snapshot that it cannot save, and only logs the reason.
    let given_up = async {
        if let Some(Err(error)) = results.recv().await {
            return error;
        }
        tokio::time::sleep(LAST_SYNC).await;
        "the snapshot was not saved. Check the disk, and whether it is full".to_owned()
    };
    let saved = tokio::select! {
        saved = status.wait_for(|status| status.snapshot > last) => {
            saved.map(drop).map_err(|error| error.to_string())
        }
        error = given_up => Err(error),
        _ = node.failed() => Err("the log was closed before it had the snapshot".to_owned()),
    };
    node.shutdown().await?;
    Ok(saved?)
}

/// Writes a log that begins after `last`. Its snapshot is empty, which no [`Service`] accepts as its state.
fn begin_log(directory: &Directory, options: &ServeOptions, last: Index) -> Result<(), AnyError> {
    let (mut log, _) = Log::open(&directory.log(), LogOptions::default())?;
    let founders = Membership::of_voters([options.id])?;
    log.disk_record()?;
    log.claim(options.id, &founders)?;
    let term = Term(1);
    log.write(&Persist {
        hard_state: Some(HardState { term, vote: None }),
        snapshot: Some(Snapshot {
            position: Position { term, index: last },
            membership: founders,
            data: Bytes::new(),
        }),
        ..Persist::default()
    })?;
    Ok(log.sync()?)
}

/// A state that never changes.
struct Given {
    service: Service,
    /// Gets the result when the last byte of a snapshot is written.
    written: mpsc::UnboundedSender<Result<(), String>>,
}

impl StateMachine for Given {
    type Response = ();

    fn apply(&mut self, _: Index, _: &Bytes) {}

    fn snapshot(&self) -> Bytes {
        self.service.snapshot()
    }

    fn freeze(&self) -> Frozen {
        let (frozen, written) = (self.service.freeze(), self.written.clone());
        Frozen::new(move |out| {
            let result = frozen.write_to(out);
            let _ = written.send(result.as_ref().copied().map_err(ToString::to_string));
            result
        })
    }

    fn restore(&mut self, _: &Bytes) -> Result<(), RestoreError> {
        Ok(())
    }
}
