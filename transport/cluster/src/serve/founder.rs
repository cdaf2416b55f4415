//! The data directory of a node that founds a cluster alone, with a state from elsewhere.

use std::error::Error;

use quorate_raft_core::{HardState, Membership, Persist, Position, Snapshot};
use quorate_raft_log::files::System;
use quorate_raft_log::{Log, LogOptions};

use super::ServeOptions;
use super::identity::{Identity, LOG_DIRECTORY};
use crate::service::Service;

/// Writes the directory [`ServeOptions::data`], which must be empty. The log goes on after `position`.
pub(crate) fn found(
    options: &ServeOptions,
    position: Position,
    service: &Service,
) -> Result<(), Box<dyn Error>> {
    options.check()?;
    let directory = options.data.join(LOG_DIRECTORY);
    let (mut log, _) = Log::open(&directory, LogOptions::default())?;
    let founders = Membership::of_voters([options.id])?;
    // An empty log counts as a new disk. So if members of an older cluster still run, the node hears of them and stops.
    log.disk_record()?;
    log.claim(options.id, &founders)?;
    log.write(&Persist {
        hard_state: Some(HardState {
            term: position.term,
            vote: None,
        }),
        snapshot: Some(Snapshot {
            position,
            membership: founders,
            data: service.snapshot(),
        }),
        ..Persist::default()
    })?;
    log.sync()?;
    Identity::begin(&System, &options.data, &options.cluster, None)?;
    Ok(())
}
