//! The course of a run: faults, recovery, a power failure everywhere, tidying up, a stalled
//! leader, and work with a bare majority.
//!
//! Clients of `Node` and `Host` propose, read and drop futures, while operators change members,
//! move groups and restart. The history must be linearizable, a refused command never runs, no read
//! exceeds its `staleness`, and states are equal at equal indexes. After the faults, every future
//! must end, and the members must catch up.
//!
//! A member may fail only from an injected fault, with one exception: a returning id counts as
//! removed if the entry that added it is lost. The operator then removes that member.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_clocks::{NodeId, SplitMix64};
use quorate_raft_log::files::{Operation, Simulated};
use quorate_raft_node::Membership;
use quorate_raft_sim::Plan;
use quorate_raft_sim::real::{Ailment, Lab, Program, lock};
use quorate_sim::{Failure, Fault};

use super::book::{Forwarding, SharedBook};
use super::settings::Settings;

/// The segments of three groups that are at most half empty.
const MAX_SEGMENTS: usize = 2 * 3 * 3;
/// The file that a single node keeps for its next snapshot.
const SPARE: &str = "unfinished-00000000000000000000-00000000000000000000";

/// The steps of a member that receives a snapshot as files.
const TRAPS: [(Operation, &str); 6] = [
    (Operation::Sync, "received"),
    (Operation::Write, "received"),
    (Operation::Rename, "/snapshots/"),
    (Operation::SyncDirectory, "/snapshots"),
    (Operation::Rename, "/states/"),
    (Operation::SyncDirectory, "/states"),
];

pub(super) struct Script<'a> {
    pub(super) seed: u64,
    pub(super) plan: &'a Plan,
    pub(super) settings: &'a Settings,
    /// Each group with the directory of its files.
    pub(super) groups: Vec<(SharedBook, PathBuf)>,
}

impl Script<'_> {
    pub(super) fn run<P: Program>(&self, lab: &mut Lab<P>) -> Result<(), Failure> {
        lab.pass(self.plan.safety)?;
        lab.calm();
        let nobody = BTreeSet::new();
        self.write(lab, 1, &nobody)?;
        for id in lab.ids() {
            if self.seed % 5 < 2 {
                self.settings.addresses.change(id);
            }
            lab.switch_off(id);
            lab.switch_on(id);
        }
        self.write(lab, self.settings.max_entries() + 1, &nobody)?;
        lab.wait_for(|lab| self.is_tidy(lab))?;
        if self.seed % 16 == 6 {
            lab.pass(Duration::from_secs(60))?;
            lab.wait_for(|lab| self.has_few_spares(lab))?;
        }
        self.forward_across_restart(lab)?;
        self.write_during_stall(lab)?;
        self.work_with_majority(lab)
    }

    /// A follower forwards commands, starts again while the leader stays, and forwards more.
    fn forward_across_restart<P: Program>(&self, lab: &mut Lab<P>) -> Result<(), Failure> {
        let (book, directory) = &self.groups[0];
        let (leader, membership) = last_leader(book);
        let can_forward = |id: &&NodeId| **id != leader && !membership.is_witness(**id);
        let Some(&follower) = membership.members().iter().find(can_forward) else {
            return Ok(());
        };
        for _ in 0..2 {
            lab.switch_off(follower);
            lab.switch_on(follower);
            lock(book).forwarding = Some(Forwarding {
                follower,
                wanted: 3,
                unknown: 0,
            });
            lab.wait_for(|_| match &lock(book).forwarding {
                Some(Forwarding {
                    wanted: 0,
                    unknown: 0 | 1,
                    ..
                }) => Ok(()),
                left => Err(format!("no results: {left:?} in {}", directory.display())),
            })?;
        }
        Ok(())
    }

    /// The leader's disk hangs for more commands than a snapshot takes, and then works again. The
    /// second time, all computers go down meanwhile, and half of them lose their power.
    fn write_during_stall<P: Program>(&self, lab: &mut Lab<P>) -> Result<(), Failure> {
        let (book, _) = &self.groups[0];
        let mut random = SplitMix64::new(self.seed);
        for goes_down in [false, true] {
            let (leader, _) = last_leader(book);
            let ailment = Ailment {
                pools: "disk",
                hangs: true,
            };
            lab.afflict(leader, Some(ailment));
            lock(book).writes_wanted = self.settings.max_entries() + 1;
            lab.pass(Duration::from_millis(200 + random.below(1_000)))?;
            for id in lab.ids().into_iter().filter(|_| goes_down) {
                lab.switch_off(id);
                lab.switch_on(id);
            }
            lab.afflict(leader, None);
            self.write(lab, 1, &BTreeSet::new())?;
        }
        Ok(())
    }

    /// Waits until each group has committed `count` commands, all its members that are on have
    /// them, and all their futures have ended.
    fn write<P: Program>(
        &self,
        lab: &mut Lab<P>,
        count: u64,
        off: &BTreeSet<NodeId>,
    ) -> Result<(), Failure> {
        let groups = &self.groups[..if off.is_empty() { self.groups.len() } else { 1 }];
        for (book, _) in groups {
            lock(book).writes_wanted = count;
        }
        lab.wait_for(|_| groups.iter().try_for_each(|group| has_settled(group, off)))
    }

    fn is_tidy<P: Program>(&self, lab: &Lab<P>) -> Result<(), String> {
        for (book, directory) in &self.groups {
            let book = lock(book);
            let (_, membership) = book.last_leader.as_ref().expect("it has written");
            for id in lab.ids() {
                // Nobody sends it the entries after which it would tidy up.
                if book.members.contains_key(&id) && !membership.contains(id) {
                    continue;
                }
                let disk = lab.disk(id).expect("it has started");
                let status = book
                    .members
                    .get(&id)
                    .and_then(|member| member.status.as_ref());
                let entries = status.map_or(0, |status| {
                    status.raft.last.index.0 - status.raft.start.index.0
                });
                let mut snapshots = names(disk, &directory.join("snapshots"));
                // A copy stays for other followers until a later snapshot.
                let newest = status.map_or(u64::MAX, |status| status.snapshot.0);
                let first_needed = format!("copy-{newest:020}");
                snapshots.retain(|name| !name.starts_with("copy-") || *name < first_needed);
                snapshots.retain(|name| name != SPARE);
                let states = names(disk, &directory.join("states"));
                let is_whole = |name: &String| name.starts_with('0');
                let most = usize::from(book.members.contains_key(&id));
                let logs = disk
                    .sizes()
                    .into_keys()
                    .filter(|path| path.to_string_lossy().contains("/segment-"));
                let segments = logs.count();
                let place = directory.display();
                if snapshots.len() > most || !snapshots.iter().all(is_whole) || states.len() > most
                {
                    return Err(format!(
                        "obsolete folders: {id} keeps {snapshots:?} and the states {states:?} in \
                         {place}"
                    ));
                }
                if entries > self.settings.max_entries() || segments > MAX_SEGMENTS {
                    return Err(format!(
                        "long log: {id} keeps {entries} entries of {place}, and {segments} segments"
                    ));
                }
            }
        }
        Ok(())
    }

    /// After a quiet minute, a running member has given the room of its spare files back.
    fn has_few_spares<P: Program>(&self, lab: &Lab<P>) -> Result<(), String> {
        let (_, membership) = last_leader(&self.groups[0].0);
        for &id in membership.members() {
            let paths = lab.disk(id).expect("it has started").sizes();
            let names = paths.keys().filter_map(|path| path.file_name()?.to_str());
            let spares = names.filter(|name| name.starts_with("spare-") || *name == SPARE);
            let spares = Vec::from_iter(spares);
            if spares.len() > 4 || spares.contains(&SPARE) {
                return Err(format!("spares: {id} is quiet, and keeps {spares:?}"));
            }
        }
        Ok(())
    }

    /// A member of the first group misses a snapshot, and is then needed for a majority. The
    /// leader's snapshot may be damaged.
    fn work_with_majority<P: Program>(&self, lab: &mut Lab<P>) -> Result<(), Failure> {
        let (book, directory) = &self.groups[0];
        let mut random = SplitMix64::new(self.seed);
        let (leader, membership) = last_leader(book);
        let can_lag = |id: &&NodeId| **id != leader && membership.is_quorum(|other| other != **id);
        let others = Vec::from_iter(membership.members().iter().filter(can_lag));
        let Some(&&lagging) = others.get(random.below(others.len() as u64) as usize) else {
            return Ok(());
        };
        lab.switch_off(lagging);
        let count = self.settings.max_entries() + 1 + random.below(3);
        self.write(lab, count, &BTreeSet::from([lagging]))?;
        lab.pass(Duration::from_secs(1))?;
        let (leader, _) = last_leader(book);
        let mut off = BTreeSet::new();
        for &id in membership.members() {
            if id != leader
                && id != lagging
                && membership.is_quorum(|other| other != id && !off.contains(&other))
            {
                off.insert(id);
                lab.switch_off(id);
            }
        }
        if self.plan.faults.has(Fault::BitRot) {
            lock(book).damaged = Some(leader);
            damage_snapshots(lab.disk(leader).expect("it runs"), directory);
        }
        if self.plan.faults.has(Fault::Crashes) {
            // Most often, the first process leaves chunks without a sync.
            let first = random.below(12).saturating_sub(6);
            for trap in [first, random.below(6), random.below(6)] {
                let (operation, word) = TRAPS[trap as usize];
                lab.set_trap(lagging, operation, word);
            }
        }
        lab.switch_on(lagging);
        // No computer has this id. It keeps the other groups, which may lack a majority, from being
        // asked.
        off.insert(NodeId(0));
        self.write(lab, 1, &off)
    }
}

fn last_leader(book: &SharedBook) -> (NodeId, Membership) {
    lock(book).last_leader.clone().expect("it has written")
}

fn has_settled(
    (book, directory): &(SharedBook, PathBuf),
    off: &BTreeSet<NodeId>,
) -> Result<(), String> {
    let book = lock(book);
    let place = directory.display();
    let Some((_, membership)) = book
        .last_leader
        .as_ref()
        .filter(|_| book.writes_wanted == 0)
    else {
        return Err(format!("no progress: {place} commits no command"));
    };
    for id in membership.members().iter().filter(|id| !off.contains(id)) {
        let member = book.members.get(id);
        let Some((member, status)) =
            member.and_then(|member| Some((member, member.status.as_ref()?)))
        else {
            return Err(format!("does not run: {id} in {place}"));
        };
        let reached = if membership.is_witness(*id) {
            status.raft.commit
        } else {
            status.applied
        };
        if reached < book.seen {
            return Err(format!(
                "behind: {id} in {place} has {reached} of {}",
                book.seen
            ));
        }
        if let Some(what) = member.waiting.values().next() {
            return Err(format!("never ends: {what} on {id} in {place}"));
        }
    }
    Ok(())
}

fn names(disk: &Simulated, folder: &Path) -> Vec<String> {
    let inside = disk
        .sizes()
        .into_keys()
        .filter(|path| path.parent() == Some(folder));
    inside
        .map(|path| path.file_name().unwrap().to_str().unwrap().to_owned())
        .collect()
}

/// Changes a bit in each file of a snapshot of this group. The snapshot of a shared log is not
/// among them.
fn damage_snapshots(disk: &Simulated, directory: &Path) {
    for (path, bytes) in disk.sizes() {
        let is_record = path.parent() == Some(directory)
            && path.extension().is_some_and(|end| end == "snapshot");
        if bytes > Some(0) && (is_record || path.starts_with(directory.join("snapshots"))) {
            disk.damage(&path, |bytes| *bytes.last_mut().unwrap() ^= 1);
        }
    }
}
