//! Decides the fate of each file operation of a process.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_clocks::{NodeId, SplitMix64};
use quorate_raft_log::files::{Fate, Operation};
use quorate_sim::Fault;

use super::lock;
use super::shared::{LabState, Request, Shared};

/// Most operations are writes to the end of the log. To hit the others too, many processes count
/// only the operations on paths with one of these words.
const AIMS: [&str; 8] = [
    "snapshots",
    "incoming",
    "received",
    "unfinished",
    "states",
    ".snapshot",
    ".tmp",
    "removed",
];

pub(super) struct FileFaults {
    id: NodeId,
    shared: Shared,
    random: SplitMix64,
    aim: &'static str,
    /// The process dies in the operation after this many that change something. `None` is never.
    left: Option<u64>,
    has_failed: Arc<AtomicBool>,
}

impl FileFaults {
    /// `has_failed` is set when an operation fails.
    pub(super) fn new(id: NodeId, seed: u64, shared: Shared, has_failed: Arc<AtomicBool>) -> Self {
        let mut random = SplitMix64::new(seed);
        let aim = AIMS[random.below(AIMS.len() as u64) as usize];
        let (aim, left) = match random.below(8) {
            0 => ("", Some(random.below(40))),
            1 => ("", Some(random.below(2_000))),
            2..=4 => (aim, Some(random.below(12))),
            5 => (aim, Some(random.below(100))),
            _ => (aim, None),
        };
        Self {
            id,
            shared,
            random,
            aim,
            left,
            has_failed,
        }
    }

    pub(super) fn judge(&mut self, operation: Operation, path: &Path) -> Fate {
        let mut shared = lock(&self.shared);
        let name = path.to_str().unwrap_or_default();
        shared.mix(&[self.id.0 as u8, operation as u8]);
        shared.mix(name.as_bytes());
        shared.record(self.id, || format!("{operation:?} {name}"));
        if let Some(traps) = shared.traps.get_mut(&self.id)
            && traps
                .front()
                .is_some_and(|(of, word)| *of == operation && name.contains(word))
        {
            traps.pop_front();
            return die(&mut shared, self.id, "dies in a trap", name);
        }
        let doom = shared.doomed.remove(&(self.id, operation));
        let faults = &shared.plan.faults;
        let is_aimed_at = name.contains(self.aim);
        // Nothing would restart the computer outside of the cluster.
        let may_die = faults.has(Fault::Crashes) && self.id != NodeId(0);
        if let Some(death) = death(operation).filter(|_| may_die) {
            if doom == Some(Fate::Dies) || is_aimed_at && self.left == Some(0) {
                return die(&mut shared, self.id, death, name);
            }
            self.left = self.left.map(|left| left - u64::from(is_aimed_at));
        }
        let weight = if is_aimed_at && !self.aim.is_empty() {
            20
        } else {
            1
        };
        let ppm = u64::from(faults.failing_sync_ppm) * weight;
        if ppm > 0 && (doom == Some(Fate::Fails) || self.random.below(1_000_000) < ppm) {
            shared.count("a file operation fails");
            shared.note(self.id, || format!("{operation:?} fails: {name}"));
            self.has_failed.store(true, Ordering::Relaxed);
            return Fate::Fails;
        }
        Fate::Succeeds
    }
}

fn die(shared: &mut LabState, id: NodeId, death: &'static str, path: &str) -> Fate {
    shared.count(death);
    shared.note(id, || format!("{death}: {path}"));
    shared.requests.push(Request::Restart(id));
    Fate::Dies
}

/// Describes a crash inside this operation. `None` if the operation changes nothing, because a
/// crash there equals one in the next operation that does.
const fn death(operation: Operation) -> Option<&'static str> {
    match operation {
        Operation::Open | Operation::Look | Operation::Read => None,
        Operation::Create => Some("dies while it creates a file"),
        Operation::Write => Some("dies in a write"),
        Operation::Sync => Some("dies in a sync"),
        Operation::Rename => Some("dies in a rename"),
        Operation::Remove => Some("dies in a removal"),
        Operation::SyncDirectory => Some("dies in the sync of a directory"),
    }
}
