//! Computers that are half alive: their workers hang or crawl, or their files are damaged.

use std::path::{Path, PathBuf};

use quorate_clocks::NodeId;
use quorate_raft_log::files::Fate;

use super::{Lab, Program, lock};

const BLOCK_BYTES: usize = 4_096;

/// What is wrong with some threads of a computer. After the start, these do all file operations.
#[derive(Clone, Copy, Debug)]
pub struct Ailment {
    /// A part of the names of the pools, such as `disk` or `apply`. Empty for all.
    pub pools: &'static str,
    /// Otherwise, they are a hundred times slower.
    pub hangs: bool,
}

impl<P: Program> Lab<P> {
    /// Begins or ends an ailment. It lasts across restarts and [`calm`](Self::calm).
    pub fn afflict(&mut self, id: NodeId, ailment: Option<Ailment>) {
        let mut shared = lock(&self.shared);
        shared.note(id, || format!("has {ailment:?}"));
        shared.ailments.insert(id, ailment);
    }

    /// Damages or removes one of the files of a computer that is off, and returns its path.
    pub fn damage(&mut self, id: NodeId, may_hit: impl Fn(&Path) -> bool) -> Option<PathBuf> {
        let disk = self.disk(id)?.clone();
        let mut files = disk.sizes();
        files.retain(|path, bytes| *bytes > Some(0) && may_hit(path));
        let chosen = self.random.index(files.len().max(1));
        let path = files.into_keys().nth(chosen)?;
        // A log has zeros after its end, which is the most delicate place.
        let bytes = disk.bytes(&path);
        let used = 1 + bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
        let reach = [used, used.min(60)][self.random.index(2)];
        let at = used - 1 - self.random.index(reach);
        let bit = self.random.index(8);
        let block = at - at % BLOCK_BYTES..bytes.len().min((at + 1).next_multiple_of(BLOCK_BYTES));
        let kind = match self.random.index(4) {
            1 if bit < 4 => 4,
            kind => kind,
        };
        match kind {
            0 => disk.damage(&path, |bytes| bytes[at] ^= 1 << bit),
            1 => disk.damage(&path, |bytes| bytes[block].fill(0)),
            2 => disk.damage(&path, |bytes| bytes.truncate(at)),
            4 => disk.spoil(&path, block),
            _ => {
                let files = disk.start(|_, _| Fate::Succeeds);
                files.remove(&path).ok()?;
                files.sync_directory(path.parent()?).ok()?;
                disk.kill();
            }
        }
        let what = [
            "a bit flips",
            "a block is zeroed",
            "a file is cut",
            "a file vanishes",
            "a block is unreadable",
        ][kind];
        let mut shared = lock(&self.shared);
        shared.count(what);
        shared.note(id, || format!("{what}: {} at {at}", path.display()));
        Some(path)
    }
}
