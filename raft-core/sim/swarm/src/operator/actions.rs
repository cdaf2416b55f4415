//! The steps of a run: the operator's actions and mistakes, and the faults of machines.

use std::path::Path;

use quorate_raft::{Index, NodeId};

use super::calls::Recovery;
use super::{Operator, Step};
use crate::site::Crowding;
use crate::{Action, Change, Product, Release};

const MAX_MACHINES: usize = 6;

impl<P: Product> Operator<'_, P> {
    /// Returns whether the action had its effect.
    pub(super) fn take(&mut self, action: Action) -> Step<bool> {
        let replicas = self.machines(|it| !it.is_lost && it.setup.is_read_replica);
        let machine = if action == Action::Promote && !replicas.is_empty() {
            self.pick(&replicas)
        } else {
            self.pick(&self.fleet())
        };
        self.take_on(action, machine)
    }

    pub(super) fn take_on(&mut self, action: Action, machine: NodeId) -> Step<bool> {
        let fleet = self.fleet();
        let setup = self.site.setup(machine);
        let has_room = fleet.len() < MAX_MACHINES;
        let is_spare = setup.is_read_replica && fleet.len() > 1 || self.voters().len() > 1;
        match action {
            Action::Init if self.is_manual => self.begin_init(),
            Action::Restore => {
                // Few runs have taken a backup, so a restore would rarely meet the other actions.
                if self.backup.is_none() && self.random.below(3) == 0 {
                    self.take_backup(machine)?;
                }
                if self.backup.is_none() {
                    return Ok(false);
                }
                self.start_over()?;
            }
            Action::Grow if has_room => self.add(None, false)?,
            Action::AddReplica if has_room => self.add(None, true)?,
            Action::ReuseId if self.lost_id().is_some() => {
                while let Some(id) = self.lost_id() {
                    self.add(Some(id), false)?;
                }
            }
            Action::Shrink if is_spare => {
                if !self.change(self.hosts(), Change::Remove(setup.id))? {
                    return Ok(false);
                }
                self.sell(machine);
            }
            Action::Promote if setup.is_read_replica => return self.set_role(machine, false),
            Action::Demote if is_spare && !setup.is_read_replica => {
                return self.set_role(machine, true);
            }
            Action::Transfer => {
                let to = self.pick(&[None, Some(setup.id)]);
                return self.change(self.hosts(), Change::Transfer(to));
            }
            Action::Backup => return self.take_backup(machine),
            Action::Recover => return Ok(matches!(self.recover(machine)?, Recovery::Done)),
            Action::Wipe => self
                .some_of(&fleet)
                .into_iter()
                .for_each(|it| self.wipe(it)),
            Action::Damage => return Ok(self.damage(machine)),
            Action::Hang => {
                let pools = self.pick(&["disk", "apply"]);
                self.tell_of(&format!("{pools} hangs on"), machine);
                self.hang(machine, Some(pools));
            }
            Action::Diverge => return Ok(self.corrupt(machine)),
            Action::Stop => self.stop_or_start(&fleet),
            Action::Lose if fleet.len() > 1 => {
                let others = Vec::from_iter(fleet.into_iter().filter(|it| *it != machine));
                self.some_of(&others)
                    .into_iter()
                    .for_each(|it| self.lose(it));
            }
            // `init` cannot count read replicas, so the guides demand that the seeds lead to them.
            Action::Unlist if self.has_name && !setup.is_read_replica => {
                self.tell_of("unlists", machine);
                self.site.state().machine(machine).is_listed = false;
            }
            Action::BootLost => return self.boot_lost(),
            Action::OlderCopy => return self.copy_or_go_back(machine),
            Action::ChangeAddress => {
                let moved = self.some_of(&fleet);
                moved.iter().for_each(|it| self.move_away(*it));
                moved.into_iter().for_each(|it| self.boot(it));
            }
            Action::WrongAddress | Action::WrongClientAddress => {
                let host = self.wrong_host(machine);
                self.advertise(machine, host, action == Action::WrongClientAddress);
            }
            Action::Partition => {
                let is_whole = self.site.state().island.is_empty();
                let mut island = self.some_of(&self.machines(|_| true));
                island.retain(|_| is_whole);
                self.site.tell(format_args!(
                    "cut off: {:?}",
                    Vec::from_iter(island.iter().map(|it| it.0))
                ));
                self.site.state().island = island.into_iter().collect();
            }
            Action::Firewall => {
                self.tell_of("a firewall blocks", machine);
                self.site.state().machine(machine).is_firewalled = true;
            }
            Action::CutFollowers => return self.cut_followers(),
            Action::ThinLink => {
                self.tell_of("thins the links of", machine);
                self.site.state().machine(machine).has_thin_link = true;
            }
            Action::FullDisk => {
                for machine in self.some_of(&fleet) {
                    self.fill_disk(machine);
                }
            }
            Action::CrowdedDisk => {
                let reserve = self.site.reserved_bytes;
                let [much, little] = [reserve - 1, reserve / 2].map(Crowding::FreeBytes);
                for machine in self.some_of(&fleet) {
                    let crowding = self.pick(&[much, little, Crowding::NoInodes]);
                    self.crowd_disk(machine, crowding);
                }
            }
            Action::Canary => {
                let release = self.pick(&Release::CANARIES);
                return Ok(self.start_canary(machine, release));
            }
            Action::ExpireCertificate => {
                for machine in self.some_of(&fleet) {
                    self.expire_certificate(machine);
                }
            }
            Action::Verify => return self.change(self.hosts(), Change::Verify),
            Action::Init
            | Action::Grow
            | Action::AddReplica
            | Action::ReuseId
            | Action::Shrink
            | Action::Promote
            | Action::Demote
            | Action::Unlist
            | Action::Lose => return Ok(false),
        }
        Ok(true)
    }

    pub(super) fn cut_followers(&mut self) -> Step<bool> {
        let statuses = self.statuses()?;
        let followers = statuses
            .iter()
            .filter(|(_, it)| it.leader.is_some_and(|id| id != it.id));
        let mut followers = Vec::from_iter(followers.map(|(machine, _)| *machine));
        if followers.len() < 2 {
            return Ok(false);
        }
        let one = followers.swap_remove(self.random.index(followers.len()));
        for other in self.some_of(&followers) {
            self.site
                .tell(format_args!("cuts m{} from m{}", one.0, other.0));
            self.site.state().cuts.extend([(one, other), (other, one)]);
        }
        Ok(true)
    }

    fn fill_disk(&mut self, machine: NodeId) {
        let free_bytes = self.pick(&[0, 500, 6_000, 30_000]);
        self.tell_of(&format!("leaves {free_bytes} bytes free on"), machine);
        let mut state = self.site.state();
        let volume = &mut state.machine(machine).volume;
        volume.set_capacity(Some(volume.disk.used_bytes() + free_bytes));
    }

    pub(super) fn crowd_disk(&self, machine: NodeId, crowding: Crowding) {
        self.tell_of(&format!("others leave {crowding:?} on"), machine);
        let mut state = self.site.state();
        state.machine(machine).volume.set_crowding(Some(crowding));
    }

    pub(super) fn expire_certificate(&self, machine: NodeId) {
        self.tell_of("expires the certificate of", machine);
        let mut state = self.site.state();
        state.machine(machine).has_expired_certificate = true;
        state.machine(machine).has_had_expired_certificate = true;
    }

    /// Often one, and sometimes all.
    fn some_of(&mut self, machines: &[NodeId]) -> Vec<NodeId> {
        let first = self.pick(machines);
        let share = self.pick(&[0, 0, 2, 3]);
        let chosen = machines
            .iter()
            .filter(|it| self.random.below(4) < share || **it == first);
        chosen.copied().collect()
    }

    /// The id of a lost machine that no other machine has.
    pub(super) fn lost_id(&self) -> Option<NodeId> {
        let mut ids = self
            .machines(|it| it.is_lost)
            .into_iter()
            .map(|it| self.site.setup(it).id);
        ids.find(|id| {
            self.machines(|it| !it.is_lost && it.setup.id == *id)
                .is_empty()
        })
    }

    fn set_role(&mut self, machine: NodeId, is_read_replica: bool) -> Step<bool> {
        let id = self.site.setup(machine).id;
        let change = if is_read_replica {
            Change::Demote(id)
        } else {
            Change::Promote(id)
        };
        let is_done = self.change(self.hosts(), change)?;
        if is_done {
            self.site.state().machine(machine).setup.is_read_replica = is_read_replica;
        }
        Ok(is_done)
    }

    fn stop_or_start(&mut self, fleet: &[NodeId]) {
        let stopped = self.machines(|it| !it.is_lost && !it.is_on);
        for &machine in &stopped {
            self.tell_of("starts", machine);
            self.boot(machine);
        }
        if stopped.is_empty() {
            for machine in self.some_of(fleet) {
                self.tell_of("stops", machine);
                self.stop(machine);
            }
        }
    }

    fn boot_lost(&mut self) -> Step<bool> {
        let lost = self.machines(|it| it.is_lost && !it.is_on);
        for &machine in &lost {
            self.tell_of("boots the lost", machine);
            self.boot(machine);
        }
        if !lost.is_empty() && self.random.below(2) == 0 {
            // The checks give them some seconds to find a successor.
            for _ in 0..9 {
                if !self
                    .machines(|it| it.is_lost && it.exit.is_none())
                    .is_empty()
                {
                    self.pass(1_000)?;
                }
            }
        }
        Ok(!lost.is_empty())
    }

    /// Damage can pass for a torn write if the power or a sync has failed since the last start. So
    /// it hits only a running node.
    pub(super) fn damage(&mut self, machine: NodeId) -> bool {
        self.roll_back();
        let is_sound = self.machines(|it| {
            it.status().is_some() && it.running().is_some_and(|it| !it.computer.has_failed_io())
        });
        if !is_sound.contains(&machine) {
            return false;
        }
        self.observe();
        self.lab.kill(machine);
        let only_log = self.random.below(2) == 0;
        let may_hit = |path: &Path| {
            let has = |word| path.to_string_lossy().contains(word);
            // The engine of a state on disk must notice its own damage.
            has("/data") && !has("damaged-") && !has("commands") && (has("segment") || !only_log)
        };
        let path = self.lab.damage(machine, may_hit);
        self.tell_of(&format!("damages {path:?} on"), machine);
        self.site.state().machine(machine).volume.committed = Index::ZERO;
        self.site.state().machine(machine).volume.was_damaged |= path.is_some();
        self.site.state().machine(machine).volume.serial = self.random.next_u64();
        let is_mark = path.as_ref().is_some_and(|it| it.ends_with("diverged"));
        (self.site.state().machine(machine).volume.past).has_damaged_mark |= is_mark;
        self.note_lost_data(machine);
        self.observe();
        self.lab.switch_on(machine);
        path.is_some()
    }

    fn corrupt(&self, machine: NodeId) -> bool {
        let probe = self
            .site
            .state()
            .machine(machine)
            .running()
            .and_then(|it| it.probe.clone());
        if let Some(probe) = &probe {
            self.tell_of("corrupts the state of", machine);
            let mut state = self.site.state();
            state.injected.has_corrupted = true;
            state.serial += 1;
            let flaw = state.serial;
            drop(state);
            probe.corrupt(flaw);
        }
        probe.is_some()
    }
}
