//! An operator founds a cluster for the second time on the same computers, and then makes slips.
//! No key may get two owners in one cluster, and the right volumes must bring the cluster back.
//!
//! The operator mounts empty and earlier volumes on five computers, and leaves out initial members.
//! Only a member's recorded disk may vote, and it never changes its cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_clocks::SplitMix64;
use quorate_paxos_node::{Founding, Members, NodeId, QuorumSet};
use quorate_raft_sim::real::{self, Lab, Report, lock};
use quorate_sim::Failure;
use quorate_test_kit::{bound, seeds};
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::volumes::{Running, Site, WITHIN};

const IDS: [NodeId; 5] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4), NodeId(5)];

pub(super) type Script = fn(&mut Operator<'_>) -> Result<(), Failure>;

#[test]
fn a_stray_directory_changes_nothing() {
    sweep(strays, bound(0..1, 0..4));
}

#[test]
fn no_slip_loses_a_write() {
    sweep(slips, bound(0..1, 0..4));
}

#[test]
fn founders_found_one_cluster() {
    sweep(founding, bound(0..1, 0..3));
}

#[test]
fn a_replaced_directory_does_not_count() {
    sweep(replacement, bound(0..1, 0..3));
}

fn sweep(script: Script, default: std::ops::Range<u64>) {
    let mut sum = Report::default();
    let mut failures = Vec::new();
    for seed in seeds(default) {
        match run(seed, script, false) {
            Ok(report) => sum.add(&report),
            Err(failure) => failures.push((seed, failure.what)),
        }
    }
    println!("{sum}");
    if let Some((seed, _)) = failures.first() {
        run(*seed, script, true).expect_err("a seed repeats");
        panic!("these seeds fail: {failures:#?}");
    }
}

pub(super) fn run(seed: u64, script: Script, prints: bool) -> Result<Report, Failure> {
    let site = Site::default();
    let mut lab = Lab::new(seed, &real::plan(seed, IDS.len() as u64), site.clone());
    if prints {
        lab.record_trace();
    }
    let ran = lab.run(|lab| {
        let site = site.clone();
        let random = SplitMix64::new(seed);
        script(&mut Operator { lab, site, random })
    });
    if prints {
        println!("{}", lab.trace().join("\n"));
    }
    ran
}

/// All founders have met. Then they sometimes start on their directories of the earlier cluster.
pub(super) fn strays(operator: &mut Operator<'_>) -> Result<(), Failure> {
    let site = operator.site.clone();
    let founders = &IDS[..3];
    operator.lab.calm();
    lock(&site.0).founders = founders.to_vec();
    // The step at which the nodes get tags: each cluster may have an id or none.
    let upgrade = operator.random.below(4);
    lock(&site.0).is_old = upgrade > 0;
    operator.begin_again(&IDS, Some(1))?;
    operator.claim_everything(founders)?;
    for _ in 0..=operator.random.below(2) {
        let voters = operator.draw_voters();
        operator.change(IDS[0], &voters)?;
    }
    operator.begin_again(founders, Some(2))?;
    lock(&site.0).is_old = upgrade > 1;
    operator.claim_everything(founders)?;
    operator.lab.pass(WITHIN)?;
    lock(&site.0).is_old = upgrade > 2;
    let right = lock(&site.0).mounted.clone();
    lock(&site.0).loss_ppm = operator.pick(&[0, 200_000]);
    for _ in 0..8 {
        let id = operator.pick(founders);
        operator.mount_any(id);
        operator.pass()?;
    }
    lock(&site.0).mounted = right;
    lock(&site.0).loss_ppm = 0;
    operator.claim_everything(founders)
}

/// Volumes are empty or return, founders are late or never run, and addresses and members change.
pub(super) fn slips(operator: &mut Operator<'_>) -> Result<(), Failure> {
    let site = operator.site.clone();
    let founders = &IDS[..operator.pick(&[2, 3, 3, 3, 5])];
    let is_calm = operator.random.below(3) > 0;
    if is_calm {
        operator.lab.calm();
    }
    let founding = operator.pick(&[Founding::Auto, Founding::Auto, Founding::All]);
    lock(&site.0).founders = founders.to_vec();
    lock(&site.0).founding = founding;
    lock(&site.0).loss_ppm = operator.pick(&[0, 0, 50_000, 300_000]);
    for steps in [8, 24] {
        let absent = operator.pick(&IDS);
        let is_present = |id: &NodeId| *id != absent || founding == Founding::All;
        operator.begin_again(
            &IDS.into_iter().filter(is_present).collect::<Vec<_>>(),
            None,
        )?;
        operator.pass()?;
        for _ in 0..steps {
            operator.pass()?;
            operator.slip(is_calm);
        }
    }
    operator.lab.calm();
    lock(&site.0).loss_ppm = 0;
    operator.repair()
}

/// A voter is removed and added again on a new volume. Then it starts on its others, too.
pub(super) fn replacement(operator: &mut Operator<'_>) -> Result<(), Failure> {
    let site = operator.site.clone();
    let founders = &IDS[..3];
    let first = |count| QuorumSet::majority(IDS.into_iter().take(count)).unwrap();
    operator.lab.calm();
    lock(&site.0).founders = founders.to_vec();
    operator.begin_again(founders, None)?;
    operator.claim_everything(founders)?;
    lock(&site.0).founders.clear();
    lock(&site.0).mounted.remove(&IDS[2]);
    operator.change(IDS[0], &first(2))?;
    lock(&site.0).mount_empty(IDS[3], None);
    for count in [3, 4] {
        lock(&site.0).mount_empty(IDS[2], None);
        operator.pass()?;
        operator.change(IDS[0], &first(count))?;
    }
    for _ in 0..6 {
        operator.mount_any(IDS[2]);
        operator.pass()?;
        operator.slip(true);
    }
    operator.repair()
}

/// Founders start under faults, and keep their volumes. They must end up in one cluster.
pub(super) fn founding(operator: &mut Operator<'_>) -> Result<(), Failure> {
    let site = operator.site.clone();
    let founders = &IDS[..operator.pick(&[3, 3, 5])];
    lock(&site.0).founders = founders.to_vec();
    operator.begin_again(founders, Some(1))?;
    for _ in 0..12 {
        let pairs =
            (0..founders.len().pow(2)).map(|_| (operator.pick(founders), operator.pick(founders)));
        lock(&site.0).outdated = pairs.collect();
        operator.pass()?;
    }
    operator.lab.calm();
    lock(&site.0).outdated.clear();
    operator.claim_everything(founders)
}

pub(super) struct Operator<'a> {
    lab: &'a mut Lab<Site>,
    site: Site,
    random: SplitMix64,
}

impl Operator<'_> {
    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.below(choices.len() as u64) as usize]
    }

    fn draw_voters(&mut self) -> QuorumSet {
        let sure = self.pick(&IDS);
        let ids = IDS
            .into_iter()
            .filter(|id| *id == sure || self.random.below(2) == 0);
        QuorumSet::majority(ids).unwrap()
    }

    /// Stops all nodes, and starts these on empty volumes.
    fn begin_again(&mut self, ids: &[NodeId], cluster: Option<u64>) -> Result<(), Failure> {
        lock(&self.site.0).mounted.clear();
        self.lab.pass(WITHIN)?;
        for id in ids {
            lock(&self.site.0).mount_empty(*id, cluster);
        }
        Ok(())
    }

    /// Mounts one of the volumes that the computer has ever had.
    fn mount_any(&mut self, id: NodeId) {
        let state = lock(&self.site.0);
        let own: Vec<_> = (0..state.volumes.len())
            .filter(|at| state.volumes[*at].id == id)
            .collect();
        drop(state);
        let volume = self.pick(&own);
        lock(&self.site.0).mounted.insert(id, volume);
    }

    fn slip(&mut self, may_cut_power: bool) {
        let id = self.pick(&IDS);
        let site = self.site.clone();
        let has_volume = lock(&site.0).volumes.iter().any(|volume| volume.id == id);
        match self.random.below(12) {
            0 => drop(lock(&site.0).mounted.remove(&id)),
            1..=3 if has_volume => self.mount_any(id),
            1..=4 => lock(&site.0).mount_empty(id, None),
            5 => lock(&site.0).outdated = IDS.map(|peer| (peer, id)).into(),
            6 => lock(&site.0).outdated.clear(),
            7 if may_cut_power => {
                self.lab.switch_off(id);
                self.lab.switch_on(id);
            }
            _ => {
                if let Some(Running { computer, node, .. }) = site.running(id) {
                    let voters = self.draw_voters();
                    computer.clone().spawn(async move {
                        if node.change_members(voters, 2 * WITHIN).await.is_ok() {
                            computer.count("the members change");
                        }
                    });
                }
            }
        }
    }

    /// Each cluster that has answered a client must work again on its right volumes.
    fn repair(&mut self) -> Result<(), Failure> {
        let site = self.site.clone();
        let state = lock(&site.0);
        let owners = state.volumes.iter().flat_map(|volume| &volume.owners);
        let clusters: BTreeSet<_> = owners.filter_map(|(cluster, ..)| *cluster).collect();
        drop(state);
        for cluster in clusters {
            self.begin_again(&[], None)?;
            // A disk may know of later members than were ever sent.
            let mut members = Members::default();
            while let Some(newer) = site.newest(cluster).filter(|newest| *newest != members) {
                members = newer;
                lock(&site.0).mount_right(cluster, &members);
                self.lab.pass(WITHIN)?;
                // Completes the change that is under way, or reads one that nobody has adopted.
                for Running { computer, node, .. } in IDS.iter().filter_map(|id| site.running(*id))
                {
                    let voters = members.next().unwrap_or_else(|| members.voters()).clone();
                    computer.spawn(async move { drop(node.change_members(voters, WITHIN).await) });
                }
                self.lab.pass(WITHIN)?;
            }
            let seated: Vec<_> = lock(&site.0)
                .mounted
                .keys()
                .copied()
                .filter(|id| members.all().contains(id))
                .collect();
            if seated.is_empty() {
                return Err(self.lab.failure(format!("liveness: {members} has no disk")));
            }
            self.claim_everything(&seated)?;
            // The other nodes are removed, and join again on empty volumes.
            self.change(seated[0], &QuorumSet::majority(seated.clone()).unwrap())?;
            self.lab.pass(WITHIN)?;
            lock(&site.0).founders.clear();
            for id in IDS.into_iter().filter(|id| !seated.contains(id)) {
                lock(&site.0).mount_empty(id, None);
            }
            self.lab.pass(WITHIN / 4)?;
            self.change(seated[0], &QuorumSet::majority(IDS).unwrap())?;
            self.claim_everything(&IDS)?;
            self.lab.outside().count("a cluster is repaired");
        }
        Ok(())
    }

    fn pass(&mut self) -> Result<(), Failure> {
        lock(&self.site.0).last_key += u64::from(self.random.below(3) == 0);
        let millis = self.pick(&[5, 60, 300, 900]);
        self.lab.pass(Duration::from_millis(millis))?;
        self.check()
    }

    fn check(&self) -> Result<(), Failure> {
        let mut owners = BTreeMap::new();
        for volume in &lock(&self.site.0).volumes {
            for (cluster, key, owner) in &volume.owners {
                let first = *owners.entry((cluster, key)).or_insert(owner);
                if first != owner {
                    return Err(self
                        .lab
                        .failure(format!("owners: key {key} has {first:?} and {owner:?}")));
                }
            }
        }
        Ok(())
    }

    fn claim_everything(&mut self, ids: &[NodeId]) -> Result<(), Failure> {
        lock(&self.site.0).last_key += 1;
        let site = self.site.clone();
        let last_key = lock(&self.site.0).last_key;
        let old = (0..last_key).map(|key| (ids[0], key));
        for (id, key) in old.chain(ids.iter().map(|id| (*id, last_key))) {
            self.until_done(id, "claim a key", |running| {
                site.clone().claim(running, key)
            })?;
        }
        self.check()
    }

    fn change(&mut self, id: NodeId, voters: &QuorumSet) -> Result<(), Failure> {
        self.until_done(id, "change the members", |Running { node, .. }| {
            let voters = voters.clone();
            async move { node.change_members(voters, 5 * WITHIN).await.is_ok() }
        })
    }

    /// Repeats an attempt on a computer until it returns true.
    fn until_done<F: Future<Output = bool> + Send + 'static>(
        &mut self,
        id: NodeId,
        what: &str,
        attempt: impl Fn(Running) -> F,
    ) -> Result<(), Failure> {
        let (_, mut result) = oneshot::channel();
        self.lab.wait_for(|lab| {
            match (result.try_recv(), lab.program().running(id)) {
                (Ok(true), _) => return Ok(()),
                (Err(TryRecvError::Empty), _) | (_, None) => {}
                (_, Some(running)) => {
                    let done = oneshot::channel();
                    let attempt = attempt(running.clone());
                    result = done.1;
                    running.computer.spawn(async move {
                        let _ = done.0.send(attempt.await);
                    });
                }
            }
            Err(format!("liveness: {id} cannot {what}"))
        })
    }
}
