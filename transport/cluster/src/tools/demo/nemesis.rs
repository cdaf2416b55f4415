//! Attacks the nodes, one after another, in the order that the seed chooses.

use std::fmt;
use std::time::Duration;

use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::observe::{ObserveError, Observer, View};
use super::plan::{Harm, Phase, Plan};
use super::processes::{Cluster, ProcessError};
use super::progress::Progress;
use super::record::{Recorder, Span, Trials};
use crate::api::Faults;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The links of the old leader stay cut until it got this many reads that it must not answer from
/// its old state.
const MIN_TRIALS: Trials = Trials {
    bounded: 3,
    session: 2,
};
/// Maximum time to wait for these reads on a slow machine.
const TRIALS_TIMEOUT: Duration = Duration::from_secs(10);

/// An attack and its effect.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Attack {
    pub(super) phase: &'static str,
    pub(super) harm: &'static str,
    pub(super) was_leader: bool,
    pub(super) node: u64,
    /// Since the start of the run.
    pub(super) at_ms: u64,
    /// The time in which the attack had its full effect.
    #[serde(skip)]
    pub(super) span: Span,
    /// Set if the node was the leader.
    pub(super) next_leader: Option<u64>,
    /// Time from the attack until the next leader was elected.
    pub(super) failover_ms: Option<u64>,
    /// Time from the end of the attack until all nodes followed one leader.
    pub(super) recovery_ms: u64,
    /// Whether its log was damaged while it was stopped. The recovery then includes the repair.
    pub(super) healed: bool,
}

impl fmt::Display for Attack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = if self.was_leader {
            "leader"
        } else {
            "follower"
        };
        write!(f, "{role} {} (node {}): ", self.harm, self.node)?;
        if let (Some(next), Some(failover)) = (self.next_leader, self.failover_ms) {
            write!(f, "node {next} took over after {failover} ms; ")?;
        }
        if self.healed {
            return write!(f, "log damaged, repaired in {} ms", self.recovery_ms);
        }
        write!(f, "recovered {} ms after the attack", self.recovery_ms)
    }
}

pub(super) struct Nemesis<'a> {
    pub(super) cluster: &'a mut Cluster,
    pub(super) observer: &'a mut Observer,
    pub(super) recorder: &'a Recorder,
    pub(super) progress: &'a Progress,
    pub(super) plan: Plan,
    pub(super) seconds: u64,
    /// Attacks are added when they end.
    pub(super) attacks: &'a mut Vec<Attack>,
}

impl Nemesis<'_> {
    pub(super) async fn run(&mut self) -> Result<(), ObserveError> {
        let phases: Vec<_> = self.plan.phases().collect();
        for (phase, harm) in phases {
            match harm {
                None if phase == Phase::DiskLost => self.replace_follower().await?,
                None => {
                    self.begin(phase, None);
                    self.pass(phase.length(self.seconds)).await?;
                }
                Some(harm) => self.run_attack(harm).await?,
            }
        }
        Ok(())
    }

    /// Runs the phase with this attack on the leader, and the attack on a follower if it belongs to
    /// this phase.
    async fn run_attack(&mut self, harm: Harm) -> Result<(), ObserveError> {
        let phase = harm.phase();
        let length = phase.length(self.seconds);
        let follower_too = self.plan.follower_in == phase;
        // A killed leader restarts halfway. Other attacks last to the end, or leave the last
        // quarter for the follower.
        let attacked = match (harm, follower_too) {
            (Harm::Kill, _) => length / 2,
            (_, true) => length * 3 / 4,
            (_, false) => length,
        };
        let began = self.attack_leader(harm, length, attacked).await?;
        if follower_too {
            let left = length.saturating_sub(began.elapsed());
            self.attack_follower(phase, left.max(length / 5)).await?;
        }
        self.pass(length.saturating_sub(began.elapsed())).await
    }

    /// Keeps the leader under attack for `attacked`, in a phase of `length`. Returns the time at
    /// which the attack began.
    async fn attack_leader(
        &mut self,
        harm: Harm,
        length: Duration,
        attacked: Duration,
    ) -> Result<Instant, ObserveError> {
        let leader = self.observer.wait_agreed(self.cluster).await?;
        let id = self.cluster.id(leader);
        let view = self.observer.view(self.cluster).await;
        let term = view.iter().flatten().map(|status| status.term).max();
        self.begin(harm.phase(), Some(id));
        let began = Instant::now();
        let at_ms = self.recorder.now() / 1_000_000;

        self.inflict(harm, leader).await?;
        let call = self.recorder.now();
        let next_leader = self
            .observer
            .wait_new_leader(self.cluster, id, term.unwrap_or_default())
            .await?;
        let failover = began.elapsed();
        // Even after a slow election, clients need some time with both the old and the new leader.
        let left = attacked.saturating_sub(failover).max(length / 3);
        self.pass(left).await?;
        if harm == Harm::CutOff {
            self.wait_for_trials().await?;
        }

        let span = self.recorder.since(call);
        let healed = harm == Harm::Kill;
        let recovery = if healed {
            self.restart_damaged(leader).await?
        } else {
            self.undo(harm, leader).await?
        };
        self.attacks.push(Attack {
            phase: harm.phase().name(),
            harm: harm.name(),
            was_leader: true,
            node: id,
            at_ms,
            span,
            next_leader: Some(next_leader),
            failover_ms: Some(millis(failover)),
            healed,
            recovery_ms: millis(recovery),
        });
        Ok(began)
    }

    async fn attack_follower(
        &mut self,
        phase: Phase,
        length: Duration,
    ) -> Result<(), ObserveError> {
        let leader = self.observer.wait_agreed(self.cluster).await?;
        let node = (leader + self.plan.follower_distance) % self.cluster.len();
        let harm = self.plan.follower_harm;
        let at_ms = self.recorder.now() / 1_000_000;
        self.inflict(harm, node).await?;
        let call = self.recorder.now();
        self.pass(length).await?;
        let span = self.recorder.since(call);
        let recovery = self.undo(harm, node).await?;
        self.attacks.push(Attack {
            phase: phase.name(),
            harm: harm.name(),
            was_leader: false,
            node: self.cluster.id(node),
            at_ms,
            span,
            next_leader: None,
            failover_ms: None,
            healed: false,
            recovery_ms: millis(recovery),
        });
        Ok(())
    }

    /// Deletes the data of a follower. The others must refuse the empty node, and a new node takes
    /// its place.
    async fn replace_follower(&mut self) -> Result<(), ObserveError> {
        let phase = Phase::DiskLost;
        let leader = self.observer.wait_agreed(self.cluster).await?;
        let node = (leader + self.plan.follower_distance) % self.cluster.len();
        let old = self.cluster.id(node);
        self.begin(phase, Some(old));
        let began = Instant::now();
        let at_ms = self.recorder.now() / 1_000_000;
        self.recorder.set_victim(Some(node));
        let call = self.recorder.now();
        self.cluster.lose_disk(node).await?;
        let lost = Instant::now();
        let new = self.cluster.replace(node, leader)?;
        self.observer.replace_member(self.cluster, old, new).await?;
        self.observer.wait_agreed(self.cluster).await?;
        let span = self.recorder.since(call);
        self.recorder.set_victim(None);
        self.attacks.push(Attack {
            phase: phase.name(),
            harm: "lost its disk",
            was_leader: false,
            node: old,
            at_ms,
            span,
            next_leader: None,
            failover_ms: None,
            healed: false,
            recovery_ms: millis(lost.elapsed()),
        });
        let length = phase.length(self.seconds);
        self.pass(length.saturating_sub(began.elapsed())).await
    }

    async fn inflict(&mut self, harm: Harm, node: usize) -> Result<(), ObserveError> {
        self.recorder.set_victim(Some(node));
        match harm {
            Harm::Kill => self.cluster.kill(node).await?,
            Harm::Freeze => self.cluster.freeze(node)?,
            Harm::CutOff => {
                let others = (0..self.cluster.len()).filter(|other| *other != node);
                let mut faults = Faults::default();
                faults.cut = others.map(|other| self.cluster.id(other)).collect();
                self.observer
                    .set_faults(self.cluster, node, &faults)
                    .await?;
                self.recorder.set_cut_off(Some(node));
            }
        }
        Ok(())
    }

    /// Ends an attack, and returns the time until all nodes followed one leader.
    async fn undo(&mut self, harm: Harm, node: usize) -> Result<Duration, ObserveError> {
        let ended = Instant::now();
        match harm {
            Harm::Kill => self.cluster.launch(node)?,
            Harm::Freeze => self.cluster.thaw(node)?,
            Harm::CutOff => {
                self.recorder.set_cut_off(None);
                let healed = Faults::default();
                self.observer
                    .set_faults(self.cluster, node, &healed)
                    .await?;
            }
        }
        self.observer.wait_agreed(self.cluster).await?;
        self.recorder.set_victim(None);
        Ok(ended.elapsed())
    }

    /// Starts a killed node on a damaged log. Returns the time until it has set the damaged files
    /// aside, and has applied all that the others had committed.
    async fn restart_damaged(&mut self, node: usize) -> Result<Duration, ObserveError> {
        let cluster = &mut *self.cluster;
        let observer = &mut *self.observer;
        let began = Instant::now();
        let view = observer.view(cluster).await;
        let commit = view.iter().flatten().map(|status| status.commit).max();
        cluster.damage_log(node).map_err(ProcessError::Damage)?;
        cluster.launch(node)?;
        observer.wait_agreed(cluster).await?;
        let kept = cluster.first_in_log(node, "damaged-").is_some();
        let healed = |view: &View| (kept && view[node].as_ref()?.applied >= commit?).then_some(());
        observer.wait(cluster, "the log's repair", healed).await?;
        self.recorder.set_victim(None);
        Ok(began.elapsed())
    }

    /// Waits until the clients have sent [`MIN_TRIALS`] to the node that is cut off.
    async fn wait_for_trials(&mut self) -> Result<(), ObserveError> {
        let deadline = Instant::now() + TRIALS_TIMEOUT;
        loop {
            let sent = self.recorder.trials();
            let enough = sent.bounded >= MIN_TRIALS.bounded && sent.session >= MIN_TRIALS.session;
            // After the timeout, the verdict may be "not tested".
            if enough || Instant::now() >= deadline {
                return Ok(());
            }
            self.pass(CHECK_INTERVAL).await?;
        }
    }

    fn begin(&self, phase: Phase, node: Option<u64>) {
        self.recorder.begin(phase);
        let node = node
            .map(|node| format!(" (node {node})"))
            .unwrap_or_default();
        self.progress.phase(&format!("{}{node}", phase.name()));
    }

    /// Lets the clients work for this time.
    async fn pass(&mut self, span: Duration) -> Result<(), ObserveError> {
        let end = Instant::now() + span;
        while Instant::now() < end {
            self.cluster.check_alive()?;
            sleep(CHECK_INTERVAL.min(end.saturating_duration_since(Instant::now()))).await;
        }
        Ok(())
    }
}

fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

/// Ends all attacks that are still running.
pub(super) async fn mend(
    cluster: &mut Cluster,
    observer: &mut Observer,
) -> Result<(), ObserveError> {
    for node in 0..cluster.len() {
        if !cluster.is_running(node) {
            cluster.launch(node)?;
        }
        if cluster.is_frozen(node) {
            cluster.thaw(node)?;
        }
        observer
            .set_faults(cluster, node, &Faults::default())
            .await?;
    }
    observer.wait_agreed(cluster).await?;
    Ok(())
}
