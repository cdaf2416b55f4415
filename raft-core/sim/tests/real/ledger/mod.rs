//! The shipped `Member` and `Client` of `quorate-raft` around a ledger. Each command runs at most
//! once, and as its caller was told.
//!
//! The state is in memory or on disk, and callers lose answers and sessions. No command may run
//! after a refusal, or with an old token. No subscriber misses a command unnoticed. Each command
//! has an index of its own, and no bundle precedes the last upgrade.

mod app;
mod bursts;
mod callers;
mod operations;
mod program;
mod record;

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use quorate_clocks::{NodeId, SplitMix64};
use quorate_raft::seam::SessionLimits;
use quorate_raft_sim::Plan;
use quorate_raft_sim::real::{Computer, Lab, Ports, Program, Report};
use quorate_sim::Failure;

use self::app::{First, InMemory, Ledger, OnDisk, Second};
pub(super) use self::operations::operations;
use self::program::Members;
use self::record::{Installed, Record, with};
use crate::settings::Settings;

/// The member that replaces a founder in some seeds.
const JOINER: NodeId = NodeId(9);
/// How long the faults last.
const FAULTS: Duration = Duration::from_secs(5);

/// What differs between seeds.
struct Setup {
    settings: Arc<Settings>,
    founders: u64,
    ports: Ports,
    sessions: SessionLimits,
    /// The timeout of writes and reads.
    timeout: Duration,
    /// The longest pause between two calls of a caller.
    pause: Duration,
    /// Whether the limit for a command refuses a large one.
    has_small_limit: bool,
    /// Whether the members begin with the first version, and are upgraded at restarts. Until then,
    /// they also hold back the switch to bundles.
    is_upgraded: bool,
    is_replaced: bool,
}

/// Runs a seed. Eight seeds in memory alternate with eight on disk.
pub(super) fn ledgers(
    seed: u64,
    plan: &Plan,
    trace: Option<&mut Vec<String>>,
) -> Result<Report, Failure> {
    if (seed / 8).is_multiple_of(2) {
        run::<InMemory<First>, InMemory<Second>>(seed, plan, trace)
    } else {
        run::<OnDisk<First>, OnDisk<Second>>(seed, plan, trace)
    }
}

fn run<Old: Ledger, New: Ledger>(
    seed: u64,
    plan: &Plan,
    trace: Option<&mut Vec<String>>,
) -> Result<Report, Failure> {
    let setup = Arc::new(Setup::new(seed, plan));
    // Dropped after the lab, whose tasks use the record.
    let _record = Installed::new(Arc::clone(&setup.settings));
    let members = Members::<Old, New> {
        setup: Arc::clone(&setup),
        versions: PhantomData,
    };
    let mut lab = Lab::new(seed, plan, members);
    if trace.is_some() {
        lab.record_trace();
    }
    let outside = lab.outside();
    with(|record| record.computers.insert(outside.id(), outside.clone()));
    if setup.is_upgraded {
        with(|record| record.begin_old = (1..=setup.founders).map(NodeId).collect());
    }
    outside.spawn(callers::client::<New>(outside.clone(), Arc::clone(&setup)));
    outside.spawn(bursts::on_client::<New>(
        outside.clone(),
        Arc::clone(&setup),
    ));
    outside.spawn(callers::writer::<New>(
        outside.clone(),
        Arc::clone(&setup),
        1,
    ));
    if setup.is_replaced {
        outside.spawn(replace(outside.clone(), Arc::clone(&setup)));
    }
    let report = lab.run(|lab| {
        lab.pass(plan.safety.min(FAULTS))?;
        lab.calm();
        settle(lab)?;
        // The power fails everywhere, and all members come back with the second version.
        let ids = (1..=setup.founders).map(NodeId).chain([JOINER]);
        with(|record| record.upgraded.extend(ids));
        for id in lab.ids() {
            lab.switch_off(id);
            lab.switch_on(id);
        }
        settle(lab)?;
        // A member loses entries that its state on disk may have applied.
        if setup.founders >= 3 && !setup.is_replaced {
            let id = NodeId(1 + outside.below(setup.founders));
            let word = ["segment", "segment", "snapshot"][outside.below(3) as usize];
            lab.kill(id);
            lab.damage(id, |path| path.to_string_lossy().contains(word));
            lab.switch_on(id);
        }
        settle(lab)
    });
    if let Some(trace) = trace {
        *trace = lab.trace();
    }
    report
}

/// Replaces a founder that has never run, or is lost, or still runs.
async fn replace(outside: Computer, setup: Arc<Setup>) {
    let founders = setup.founders;
    let absent = setup.settings.absent;
    outside.sleep(outside.up_to(FAULTS)).await;
    if founders == 1 {
        // The only initial member takes another one after a restart with other settings.
        while with(|record| record.seen == 0) {
            outside.sleep(Duration::from_millis(200)).await;
        }
        with(|record| record.may_grow = true);
        with(|record| record.computers[&NodeId(1)].clone()).exit();
    }
    if outside.may_act() {
        let replaced = absent.unwrap_or_else(|| NodeId(1 + outside.below(founders)));
        with(|record| record.replaced = Some(replaced));
        if absent.is_some() || founders >= 3 && outside.below(2) == 0 {
            with(|record| record.lost = Some(replaced));
        }
        outside.add(JOINER);
    }
    // A founder that was never seated is no spare. The status warns of that, and the cluster then
    // needs the lost founder back.
    outside.sleep(4 * FAULTS).await;
    if absent.is_none()
        && with(|record| !record.warning.is_empty() && record.have_written.is_empty())
    {
        outside.count("a lost founder is needed");
        with(|record| record.lost = None);
    }
}

/// Waits until all calls have ended, and each member has written, and has shown all commands to its
/// subscriber.
fn settle<P: Program>(lab: &mut Lab<P>) -> Result<(), Failure> {
    lab.wait_for(|lab| with(|record| has_settled(record, &lab.ids())))
}

fn has_settled(record: &Record, ids: &[NodeId]) -> Result<(), String> {
    let count = record.applied.len() as u64;
    for id in ids.iter().filter(|id| Some(**id) != record.replaced) {
        if !record.have_written.contains(id) {
            return Err(format!("no progress: no write of {id} succeeds"));
        }
        let followed = record.followed.get(id);
        if followed != Some(&count) {
            return Err(format!(
                "behind: the subscriber of {id} has {followed:?} of {count} commands"
            ));
        }
    }
    let waits = |id: &&NodeId| record.waiting.get(id).is_some_and(|count| *count > 0);
    match ids.iter().chain(&[NodeId(0)]).find(waits) {
        Some(id) => Err(format!("never ends: a call of {id}")),
        None => Ok(()),
    }
}

impl Setup {
    fn new(seed: u64, plan: &Plan) -> Self {
        let mut random = SplitMix64::new(seed.rotate_left(32));
        let mut pick = |choices: &[u64]| choices[random.below(choices.len() as u64) as usize];
        Self {
            settings: Arc::new(Settings::new(seed, plan)),
            founders: plan.nodes,
            ports: Ports::default(),
            sessions: SessionLimits {
                sessions: pick(&[2, 5, 1_000, 1_000]),
                idle: Duration::from_millis(pick(&[400, 2_000, 600_000, 600_000])),
            },
            timeout: Duration::from_millis(pick(&[700, 3_000, 10_000])),
            pause: Duration::from_millis(pick(&[150, 400, 800])),
            has_small_limit: true,
            is_upgraded: pick(&[0, 0, 1]) == 1,
            is_replaced: plan.operated && pick(&[0, 0, 1]) == 1,
        }
    }
}
