//! One machine is half alive: its workers hang or crawl, or its files are damaged.
//!
//! No command may be lost, and the others must write *while* it stays bad. The operator only
//! restarts processes, except after the damage that [`needs_operator`](Operator::needs_operator).
//!
//! Slow workers take a hundred times as long. A damaged file has a flipped bit or a zeroed block,
//! is cut short, or vanishes. Damage hits only a committed membership of plain voters, with states
//! in memory and no lease reads.
//!
//! A sole initial member that loses all files can bootstrap a second cluster, which pauses while a
//! member of the first one answers. The first cluster keeps its commands, and replaces the member.
//!
//! Each run ends with a backlog. All members restart with room for fewer than four large commands
//! in `window_bytes` or `host_memory_bytes`. The leader gets 64 of them at once, and then its disk
//! hangs. Another member must lead within 3 s.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_clocks::NodeId;
use quorate_raft_log::files::Operation;
use quorate_raft_node::{Founding, NodeStatus, Stall};
use quorate_raft_sim::real::{Ailment, lock};
use quorate_sim::Failure;

use super::program::{self, Command};
use super::{Operator, Product, Start};

const LOOK_MS: u64 = 100;
const PATIENCE_MS: u64 = 40_000;
/// The first hand-over for a hanging disk takes at most this long.
const HAND_OVER_MS: u64 = 3_000;
/// The large commands of a burst. A small window holds fewer than four.
const BURST: u64 = 64;

impl Operator<'_, '_> {
    pub(super) fn endure_bad_machines(&mut self) -> Result<(), Failure> {
        let setup = self.setup;
        let outside = self.hands.outside.clone();
        if setup.product == Product::Member {
            outside.spawn(program::client(outside.clone(), Arc::clone(setup)));
        }
        for &id in &setup.ids {
            self.install(id, self.first_start(id));
        }
        if self.hands.random.below(2) == 0 {
            self.suffer_among_other_faults()?;
        }
        self.hands.lab.calm();
        self.heal()?;
        for round in 0..3 {
            let leader = self.await_leader()?;
            let anybody = self.hands.pick(&setup.ids);
            let bad = self.hands.pick(&[leader, anybody]);
            match self.hands.random.below(5) {
                0 | 1 => self.stall(bad, round == 0)?,
                2 | 3 => self.damage_while_others_lag(bad)?,
                _ => self.damage_all_followers(leader)?,
            }
            self.heal()?;
        }
        self.hang_with_backlog()?;
        self.heal()?;
        self.damage_owner_and_change_founders()
    }

    /// The only founder loses all its files while the others are down.
    pub(super) fn lose_files_of_founder(&mut self) -> Result<(), Failure> {
        let setup = self.setup;
        let (&founder, others) = setup.ids.split_first().expect("there are three");
        for &id in &setup.ids {
            self.install(id, self.first_start(id));
        }
        self.hands.lab.calm();
        self.heal()?;
        others.iter().for_each(|id| self.hands.boot(*id, None));
        self.hands.lab.delete_files(founder);
        assert!(self.hands.lab.has_lost_its_log(founder));
        self.count_as_empty(founder);
        self.restart(founder);
        // With `Founding::All`, a `Member` waits for its `join` addresses.
        if setup.product == Product::Member && setup.founding == Founding::All {
            self.hands.lab.pass(PATIENCE_MS / 2)?;
            assert_eq!(lock(&setup.groups[0]).histories.len(), 1);
            others.iter().for_each(|id| self.restart(*id));
            return self.heal();
        }
        self.wait("no second cluster", PATIENCE_MS, &|_| {
            lock(&setup.groups[0]).histories.len() == 2
        })?;
        others.iter().for_each(|id| self.restart(*id));
        self.wait("no pause", PATIENCE_MS, &|it| {
            it.status(0, founder)
                .is_some_and(|status| status.raft.paused_by.is_some())
        })?;
        self.heal()
    }

    /// The only initial member bootstraps again on a second volume, and restarts beside the first
    /// cluster.
    pub(super) fn restart_second_cluster(&mut self) -> Result<(), Failure> {
        let setup = self.setup;
        assert_eq!(setup.product, Product::Member);
        assert_eq!(setup.founding, Founding::Auto);
        let (&founder, others) = setup.ids.split_first().expect("there are three");
        self.hands.lab.calm();
        for &id in &setup.ids {
            self.install(id, self.first_start(id));
        }
        self.heal()?;
        others.iter().for_each(|id| self.hands.boot(*id, None));
        self.empty(founder);
        self.wait("no second cluster", PATIENCE_MS, &|_| {
            lock(&setup.groups[0]).histories.len() == 2
        })?;
        self.hands.boot(founder, None);
        others.iter().for_each(|id| self.restart(*id));
        self.await_leader()?;
        self.restart(founder);
        self.wait("no refusal", PATIENCE_MS, &|_| {
            let record = lock(&setup.groups[0]);
            let refusal = record.refused.get(&(founder, 1));
            refusal.is_some_and(|why| why.contains("has a cluster of its own"))
        })?;
        self.repair(0)
    }

    /// The leader's disk hangs after a burst of large commands, which no longer fit in its memory.
    fn hang_with_backlog(&mut self) -> Result<(), Failure> {
        let setup = self.setup;
        setup.has_small_windows.store(true, Ordering::Relaxed);
        setup.ids.iter().for_each(|id| self.restart(*id));
        self.heal()?;
        self.await_writes_without(&[])?;
        let bad = self.await_leader()?;
        let (handle, before) = self.leader(0).expect("it was just seen");
        let process = self.hands.process(bad).expect("it leads");
        for _ in 0..BURST {
            let command = Command::large(lock(&setup.groups[0]).command(None));
            let handle = handle.clone();
            process.spawn(async move { drop(handle.write(command).await) });
        }
        self.hands.pass_up_to(4)?;
        let ailment = Ailment {
            pools: "disk",
            hangs: true,
        };
        self.hands.lab.afflict(bad, Some(ailment));
        self.wait("no hand-over with a backlog", HAND_OVER_MS, &|it| {
            it.leader(0).is_some_and(|(_, raft)| raft.id != bad)
        })?;
        // A transfer gives the successor the whole log first.
        let (_, next) = self.leader(0).expect("it was just seen");
        if next.last.index.0 < before.last.index.0 + BURST {
            self.hands.count("a stalled leader leaves a backlog");
        }
        self.await_writes_without(&[bad])?;
        self.hands.lab.afflict(bad, None);
        Ok(())
    }

    /// The start that repairs the file `owner` has another command line than the first one.
    fn damage_owner_and_change_founders(&mut self) -> Result<(), Failure> {
        // The groups of a host have their founders in its log.
        if self.setup.product == Product::Host {
            return Ok(());
        }
        let id = self.hands.pick(&self.setup.ids);
        let volume = self.setup.site.volumes(id) - 1;
        // A member may list only the members that its log names.
        self.await_writes_without(&[])?;
        self.damage(id, &|path| path.ends_with("owner"));
        lock(&self.setup.starts).insert((id, volume), Start::Resumes);
        self.restart(id);
        self.heal()?;
        self.await_writes_without(&[])
    }

    /// Crashes, partitions and failing disks hit all computers meanwhile.
    fn suffer_among_other_faults(&mut self) -> Result<(), Failure> {
        let bad = self.hands.pick(&self.setup.ids);
        for _ in 0..6 {
            self.hands.pass_up_to(2_000)?;
            self.grow()?;
            let ailment = Some(self.any_ailment());
            let ailment = self.hands.pick(&[None, None, ailment]);
            self.hands.lab.afflict(bad, ailment);
            // The limits: a cluster that has no spare yet, and damage together with a power
            // failure, which may have hit a process that does not run.
            let is_complete = |status: NodeStatus| {
                let members = &status.raft.membership;
                let raft = &status.raft;
                let is_seated = |id| members.contact(id).is_some_and(|it| it.disk.is_some());
                raft.membership_index <= raft.commit
                    && (self.setup.ids.iter()).all(|id| members.is_voter(*id) && is_seated(*id))
            };
            let has_spare = self
                .groups()
                .all(|it| self.status(it, bad).is_some_and(is_complete));
            if has_spare
                && self
                    .hands
                    .process(bad)
                    .is_some_and(|it| !it.has_failed_io())
            {
                self.hands.count("damage meets other faults");
                self.damage(bad, &|_| true);
                self.restart(bad);
            }
        }
        self.hands.lab.afflict(bad, None);
        Ok(())
    }

    fn any_ailment(&mut self) -> Ailment {
        Ailment {
            pools: (self.hands).pick(&["", "disk", "disk", "apply", "snapshot", "transfer"]),
            hangs: self.hands.random.below(4) > 0,
        }
    }

    fn stall(&mut self, bad: NodeId, is_first: bool) -> Result<(), Failure> {
        let ailment = self.any_ailment();
        let led = self.await_leader()? == bad;
        self.hands.lab.afflict(bad, Some(ailment));
        let stall = match ailment.pools {
            "" | "disk" => Some(Stall::Disk),
            pools => (pools == "apply").then_some(Stall::StateMachine),
        };
        if ailment.hangs && stall.is_some() {
            // Some clients write through the leader alone.
            let handle = lock(&self.setup.groups[0]).running.get(&bad).cloned();
            if let (Some(process), Some(handle)) = (self.hands.process(bad), handle) {
                let command = Command::Small(lock(&self.setup.groups[0]).command(None));
                process.spawn(async move { drop(handle.write(command).await) });
            }
            // An earlier hand-over has doubled the timeout.
            let is_fresh = is_first
                && self
                    .status(0, bad)
                    .is_some_and(|it| it.counters.elections_won == 1);
            let limit_ms = if is_fresh && stall == Some(Stall::Disk) {
                HAND_OVER_MS
            } else {
                PATIENCE_MS
            };
            self.wait("no hand-over", limit_ms, &|it| {
                it.leader(0).is_some_and(|(_, raft)| raft.id != bad)
            })?;
            if led {
                self.hands.count("a stalled leader hands over");
            }
            self.wait("unseen stall", PATIENCE_MS, &|it| {
                it.status(0, bad)
                    .is_some_and(|status| status.stall == stall)
            })?;
        }
        self.await_writes_without(&[bad])?;
        self.hands.lab.afflict(bad, None);
        Ok(())
    }

    /// The damaged computer and those that have missed its newest commands are a majority, and
    /// start first.
    fn damage_while_others_lag(&mut self, bad: NodeId) -> Result<(), Failure> {
        let mut others = self.setup.ids.clone();
        others.retain(|id| *id != bad);
        others.rotate_left(self.hands.random.below(2) as usize);
        let (late, current) = others.split_at(others.len() / 2);
        late.iter().for_each(|id| self.hands.boot(*id, None));
        self.await_writes_without(late)?;
        current.iter().for_each(|id| self.hands.boot(*id, None));
        for _ in 0..self.hands.pick(&[1, 1, 2]) {
            let word = self.hands.pick(&["segment", "segment", "snapshot", ""]);
            self.damage(bad, &|path| has(path, word));
            if self.hands.random.below(3) == 0 {
                self.damage(bad, &|_| true);
            }
            self.restart(bad);
            self.hands.pass_up_to(100)?;
        }
        late.iter().for_each(|id| self.restart(*id));
        self.hands.lab.pass(3_000)?;
        current.iter().for_each(|id| self.restart(*id));
        self.await_writes_without(&[bad])
    }

    fn damage_all_followers(&mut self, leader: NodeId) -> Result<(), Failure> {
        // The limit: a host loses all its votes with any damage to its log.
        if self.setup.product != Product::Host {
            self.hands.count("a majority is damaged");
            for &id in self.setup.ids.iter().filter(|id| **id != leader) {
                self.damage(id, &|path| has(path, "segment") || has(path, "snapshot"));
                self.restart(id);
            }
        }
        Ok(())
    }

    fn damage(&mut self, id: NodeId, may_hit: &dyn Fn(&Path) -> bool) {
        let may_hit = |path: &Path| may_hit(path) && !has(path, "damaged-");
        if let Some((path, is_gone)) = self.hands.lab.damage(id, &may_hit) {
            if is_gone && self.hands.lab.has_lost_its_log(id) {
                self.count_as_empty(id);
            } else if self.needs_operator(&path, is_gone) {
                lock(&self.setup.beyond_repair).insert(id);
            } else if self.hands.random.below(3) == 0 {
                let (operation, word) = self.hands.pick(&[
                    (Operation::Rename, "damaged-"),
                    (Operation::SyncDirectory, "damaged-"),
                    (Operation::Write, "end"),
                    (Operation::Sync, "segment"),
                ]);
                self.hands.lab.set_trap(id, operation, word);
            }
        }
    }

    /// The limit: a volume that has lost all files of its log is an empty one. On it, the only
    /// founder can found a second cluster. The first one must still keep its commands, and heal.
    fn count_as_empty(&mut self, id: NodeId) {
        self.hands.count("a volume loses all its files");
        let volume = self.hands.renumber_volume(id);
        let mut starts = lock(&self.setup.starts);
        let start = starts[&(id, volume - 1)];
        starts.insert((id, volume), start);
        lock(&self.setup.beyond_repair).insert(id);
    }

    /// The damage after which the guides say to replace the member.
    fn needs_operator(&self, path: &Path, is_gone: bool) -> bool {
        match self.setup.product {
            Product::Host => !has(path, "groups"),
            Product::Member if self.setup.replaces_itself() && self.setup.founders.len() > 1 => {
                is_gone && path.ends_with("disk")
            }
            _ => path.ends_with("disk") || path.ends_with("end"),
        }
    }

    fn restart(&mut self, id: NodeId) {
        self.hands
            .boot(id, self.setup.site.volumes(id).checked_sub(1));
    }

    /// Waits until every computer votes, writes, and reports no trouble.
    fn heal(&mut self) -> Result<(), Failure> {
        let lost = lock(&self.setup.beyond_repair).pop_first();
        if let Some(id) = lost {
            self.hands.boot(id, None);
            for group in self
                .groups()
                .filter(|_| self.setup.product != Product::Member)
            {
                self.remove(group, id)?;
            }
            self.install(id, Start::Replaces);
            self.hands.count("a lost member is replaced");
        }
        for group in self.groups() {
            self.until_whole(group, &|_, _| Ok(()))?;
            let is_well = |status: NodeStatus| status.raft.lost.is_none() && status.stall.is_none();
            self.wait("not healed", PATIENCE_MS, &|it| {
                (it.setup.ids.iter()).all(|id| it.status(group, *id).is_some_and(is_well))
            })?;
        }
        Ok(())
    }

    fn remove(&mut self, group: usize, id: NodeId) -> Result<(), Failure> {
        for _ in 0..PATIENCE_MS / LOOK_MS {
            self.change(group, &|change| change.remove(id))?;
            if let Some((_, raft)) = self.leader(group)
                && !raft.membership.contains(id)
                && raft.membership_index <= raft.commit
            {
                return Ok(());
            }
            self.hands.lab.pass(LOOK_MS)?;
        }
        Err(self.stuck("no removal", group))
    }

    fn await_leader(&mut self) -> Result<NodeId, Failure> {
        self.wait("no leader", PATIENCE_MS, &|it| it.leader(0).is_some())?;
        Ok(self.leader(0).expect("it was just seen").1.id)
    }

    fn await_writes_without(&mut self, out: &[NodeId]) -> Result<(), Failure> {
        let ids = &self.setup.ids;
        let groups = &self.setup.groups;
        groups.iter().for_each(|it| lock(it).have_written.clear());
        let has_written = |id| groups.iter().all(|it| lock(it).have_written.contains(id));
        self.wait("no progress meanwhile", PATIENCE_MS, &|_| {
            ids.iter().all(|id| out.contains(id) || has_written(id))
        })
    }

    fn wait(
        &mut self,
        kind: &str,
        limit_ms: u64,
        is_done: &dyn Fn(&Self) -> bool,
    ) -> Result<(), Failure> {
        for _ in 0..limit_ms / LOOK_MS {
            if is_done(self) {
                return Ok(());
            }
            self.hands.lab.pass(LOOK_MS)?;
        }
        Err(self.stuck(kind, 0))
    }

    fn groups(&self) -> std::ops::Range<usize> {
        0..self.setup.groups.len()
    }

    fn status(&self, group: usize, id: NodeId) -> Option<NodeStatus> {
        self.hands.process(id)?;
        Some(lock(&self.setup.groups[group]).running.get(&id)?.status())
    }
}

fn has(path: &Path, word: &str) -> bool {
    path.to_string_lossy().contains(word)
}
