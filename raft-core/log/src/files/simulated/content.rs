//! The bytes of a simulated file, in the cache and on the disk.

use quorate_clocks::SplitMix64;

use super::Survival;

/// The largest write that no power failure can tear.
const SECTOR_BYTES: usize = 512;

#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    cached: Vec<u8>,
    durable: Vec<u8>,
    /// The oldest is the first.
    unsynced: Vec<Edit>,
}

#[derive(Clone, Debug)]
enum Edit {
    Resize(usize),
    /// Like `Resize`, for a write beyond the end. A power failure can keep a part of this growth.
    Grow(usize),
    /// An earlier edit has made room for the bytes.
    Write(usize, Vec<u8>),
}

impl Edit {
    fn apply(&self, file: &mut Vec<u8>) {
        match self {
            Self::Resize(size) | Self::Grow(size) => {
                // Without optimisation, `resize` is much slower.
                file.truncate(*size);
                file.extend_from_slice(&vec![0; size - file.len()]);
            }
            Self::Write(at, bytes) => file[*at..*at + bytes.len()].copy_from_slice(bytes),
        }
    }
}

impl Content {
    pub(super) fn bytes(&self) -> &[u8] {
        &self.cached
    }

    pub(super) fn resize(&mut self, size: usize) {
        if size != self.cached.len() {
            self.edit(Edit::Resize(size));
        }
    }

    pub(super) fn write(&mut self, at: usize, bytes: &[u8]) {
        if !bytes.is_empty() {
            if at + bytes.len() > self.cached.len() {
                self.edit(Edit::Grow(at + bytes.len()));
            }
            self.edit(Edit::Write(at, bytes.to_vec()));
        }
    }

    fn edit(&mut self, edit: Edit) {
        edit.apply(&mut self.cached);
        self.unsynced.push(edit);
    }

    pub(super) fn sync(&mut self) {
        for edit in self.unsynced.drain(..) {
            edit.apply(&mut self.durable);
        }
    }

    /// Marks the unsynced bytes as written, as Linux does after a failed sync. The size can still
    /// become durable.
    pub(super) fn forget(&mut self) {
        self.unsynced
            .retain(|edit| !matches!(edit, Edit::Write(..)));
    }

    /// Changes the cached bytes, and makes all of them durable.
    pub(super) fn damage(&mut self, change: impl FnOnce(&mut Vec<u8>)) {
        change(&mut self.cached);
        self.durable.clone_from(&self.cached);
        self.unsynced.clear();
    }

    /// Each sector keeps one of the versions that it had since the last sync. The size is chosen
    /// independently of the sectors.
    pub(super) fn lose_power(&mut self, survival: Survival, random: &mut SplitMix64) {
        let mut size = self.durable.len();
        // Replay the unsynced edits, starting from the durable content.
        self.cached.clone_from(&self.durable);
        for edit in self.unsynced.drain(..) {
            edit.apply(&mut self.cached);
            match edit {
                Edit::Resize(new) | Edit::Grow(new) if survival.keeps(random) => {
                    self.durable.truncate(new);
                    size = new;
                }
                // The file has grown by only some of its new sectors.
                Edit::Grow(new) if new > size && survival.keeps(random) => {
                    let part = size + random.index(new - size);
                    size = size.max(part - part % SECTOR_BYTES);
                }
                Edit::Resize(_) | Edit::Grow(_) => {}
                Edit::Write(at, bytes) => {
                    for start in (at - at % SECTOR_BYTES..at + bytes.len()).step_by(SECTOR_BYTES) {
                        if survival.keeps(random) {
                            let end = self.cached.len().min(start + SECTOR_BYTES);
                            self.durable.resize(self.durable.len().max(end), 0);
                            self.durable[start..end].copy_from_slice(&self.cached[start..end]);
                        }
                    }
                }
            }
        }
        self.durable.resize(size, 0);
        self.cached.clone_from(&self.durable);
    }
}
