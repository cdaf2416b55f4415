//! An operator founds a cluster for the second time on the same computers, and then makes slips.
//! No key may get two owners in one cluster, and the right volumes must bring the cluster back.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_clocks::SplitMix64;
use quorate_paxos_node::{NodeId, QuorumSet};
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

fn sweep(script: Script, default: std::ops::Range<u64>) {
    let (mut sum, mut failures) = (Report::default(), Vec::new());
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
        let (site, random) = (site.clone(), SplitMix64::new(seed));
        script(&mut Operator { lab, site, random })
    });
    if prints {
        println!("{}", lab.trace().join("\n"));
    }
    ran
}

/// All founders have met. Then they sometimes start on their directories of the earlier cluster.
pub(super) fn strays(operator: &mut Operator<'_>) -> Result<(), Failure> {
    let (site, founders) = (operator.site.clone(), &IDS[..3]);
    operator.lab.calm();
    lock(&site.0).founders = founders.to_vec();
    operator.begin_again(&IDS, Some(1))?;
    operator.claim_everything(founders)?;
    for _ in 0..=operator.random.below(2) {
        let voters = operator.draw_voters();
        operator.change(IDS[0], &voters)?;
    }
    operator.begin_again(founders, Some(2))?;
    operator.claim_everything(founders)?;
    operator.lab.pass(WITHIN)?;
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

    fn pass(&mut self) -> Result<(), Failure> {
        lock(&self.site.0).last_key += u64::from(self.random.below(3) == 0);
        let millis = self.pick(&[5, 60, 300, 900]);
        self.lab.pass(Duration::from_millis(millis))?;
        self.check()
    }

    fn check(&self) -> Result<(), Failure> {
        let mut owners = BTreeMap::new();
        for volume in &lock(&self.site.0).volumes {
            for (key, owner) in &volume.owners {
                let first = *owners.entry((volume.cluster, key)).or_insert(owner);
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
        let (site, last_key) = (self.site.clone(), lock(&self.site.0).last_key);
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
                    let (done, attempt) = (oneshot::channel(), attempt(running.clone()));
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
