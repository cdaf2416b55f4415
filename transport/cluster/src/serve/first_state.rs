//! Turns a backup into the first state of a new cluster, for `quorate init --from`.

use std::io::{self, BufReader, Read};
use std::path::Path;
use std::sync::Arc;

use quorate_clocks::NodeId;
use quorate_raft_core::{Config, Index};
use quorate_raft_log::files::{Kind, Mode, OpenFile};
use quorate_raft_log::{Log, StoreError};
use quorate_raft_node::env::Env;
use quorate_raft_node::prepare_log;

use super::{Replica, numbering};
use crate::service::backup_file;

/// A state that a new cluster can begin with.
pub(super) struct FirstState {
    replica: Replica,
    /// The log continues after this index.
    last: Index,
}

impl FirstState {
    /// The revisions and fencing tokens continue above `after`, and at the wall clock.
    pub(super) fn read(env: &dyn Env, path: &Path, after: Option<u64>) -> Result<Self, StoreError> {
        // A pipe or a device could keep the node waiting for good.
        if env.files().kind(path)? != Some(Kind::File) {
            return Err("the node has no such file. Copy the backup to its machine".into());
        }
        let file = env.files().open(path, Mode::Read)?;
        let reader = Reader {
            size: file.size()?,
            offset: 0,
            file,
        };
        let (header, service) = backup_file::read_service(BufReader::new(reader))?;
        let now = numbering::wall_clock(env);
        let start = numbering::start(header.revision.max(header.token), now, after)?;
        if let Some(stale) = header.stale {
            tracing::warn!("the backup is {stale}");
        }
        tracing::warn!(
            file = %path.display(),
            revision = header.revision,
            "a new cluster begins with this backup, without later writes"
        );
        Ok(Self {
            replica: Replica::of(service.continue_with(header.limits, start)),
            last: Index(start),
        })
    }

    /// Writes the state to the empty log of the node `id`.
    pub(super) fn write(
        mut self,
        env: &Arc<dyn Env>,
        log: &mut Log,
        id: NodeId,
    ) -> Result<(), StoreError> {
        let config = Config::new(id, [id]);
        prepare_log::<Replica>(env, log, &config, self.last, &mut self.replica)
    }
}

struct Reader {
    file: Box<dyn OpenFile>,
    size: u64,
    offset: u64,
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = (self.size - self.offset).min(buffer.len() as u64);
        let buffer = &mut buffer[..bytes as usize];
        self.file.read_exact_at(buffer, self.offset)?;
        self.offset += bytes;
        Ok(buffer.len())
    }
}
