//! The data directory of a node that bootstraps a cluster alone, with a state from elsewhere.

mod directory;

use std::error::Error;

use quorate_raft_core::Index;
use quorate_raft_log::files::System;
use quorate_raft_log::{Log, LogOptions, StoreError};
use quorate_raft_node::{Frozen, found_log};

use self::directory::Directory;
use super::ServeOptions;
use super::identity::Identity;
use crate::service::Service;

type AnyError = Box<dyn Error + Send + Sync>;

/// A data directory that is reserved for the initial member. A drop before the end of
/// [`found`](Self::found) gives it back.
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
        service: &Service,
    ) -> Result<(), AnyError> {
        options.check()?;
        let directory = &mut self.0;
        directory.check()?;
        let (mut log, _) = Log::open(&directory.log(), LogOptions::default())?;
        let frozen = service.freeze();
        let state = Frozen::new(move |out| frozen.write_to(out));
        found_log(&mut log, options.id, last, state).map_err(StoreError::into_inner)?;
        drop(log);
        directory.give_log_to_owner()?;
        // This rename replaces the mark of the reservation. Only then does a node start on the
        // directory.
        Identity::begin(&System, &options.data, &options.cluster, None)?;
        Ok(directory.keep()?)
    }
}
