//! The random operator: `actions` has its steps and the faults, `repair` follows the printed
//! advice, `inspection` relies on the verdict, `calls` has its commands, `releases` its rollouts,
//! and `machines` what it does to hardware.

mod actions;
mod calls;
mod copies;
mod inspection;
mod machines;
mod outage;
mod releases;
mod repair;
mod scripts;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::Receiver;
use std::time::Duration;

use quorate_clocks::{Instant, SplitMix64};
use quorate_raft::NodeId;
use quorate_raft_sim::real::Lab;
use quorate_sim::Failure;

pub use self::scripts::Script;
use crate::site::{Supervisor, Volume};
use crate::{Action, Applied, Product, Release, Site, clients};

const STEPS: u64 = 8;
/// How often the checks look at all nodes.
const LOOK_EVERY_MS: u64 = 200;

type Step<T = ()> = Result<T, Failure>;

pub(crate) struct Operator<'a, P: Product> {
    lab: &'a mut Lab<Supervisor<P>>,
    site: Site,
    product: P,
    random: SplitMix64,
    enabled: Vec<Action>,
    /// The actions since the last repair.
    open: BTreeSet<Action>,
    pub(crate) pairs: BTreeSet<(Action, Action)>,
    /// The number of voters that the operator installs.
    size: u64,
    is_manual: bool,
    /// Whether the initial members have `Founding::Auto`.
    bootstraps_by_majority: bool,
    /// Whether seeds have taken the place of every list of initial members.
    has_replaced_lists: bool,
    has_name: bool,
    /// What a new machine gets.
    release: Release,
    /// Whether a canary has run since the last upgrade.
    has_tried_release: bool,
    /// The last machine, node id and host that were given out.
    last_machine: u64,
    last_id: u64,
    last_host: u8,
    /// The id of the cluster that the operator has last created.
    cluster: Option<String>,
    /// The machines that this repair has replaced because their state differed.
    replaced: BTreeSet<NodeId>,
    /// The calls of `init` that nobody has awaited.
    inits: Vec<Receiver<()>>,
    /// What the last plan has printed for later.
    to_demote: Vec<NodeId>,
    backup: Option<Backup>,
    copies: BTreeMap<NodeId, Volume>,
    /// Whether the operator follows printed advice, which must cost the cluster nothing.
    is_advised: bool,
    /// Only for the checks: whether a fault since the last repair can make a recovery necessary.
    has_loss: bool,
}

struct Backup {
    bytes: Vec<u8>,
    /// Only for the checks.
    promised: Vec<Applied>,
}

impl<'a, P: Product> Operator<'a, P> {
    pub(crate) fn new(lab: &'a mut Lab<Supervisor<P>>, size: u64) -> Self {
        let site = lab.program().site.clone();
        let mut random = SplitMix64::new(!site.seed);
        let is_manual = P::supports(Action::Init) && random.below(6) > 0;
        let share = 1 + random.below(3);
        let mut enabled = Action::ALL.to_vec();
        enabled.retain(|action| random.below(4) < share && P::supports(*action));
        let bootstraps_by_majority = SplitMix64::new(site.seed.rotate_left(16)).below(4) == 0;
        site.outside()
            .spawn(clients::run(site.clone(), lab.program().product.clone()));
        Self {
            product: lab.program().product.clone(),
            has_name: is_manual && random.below(3) > 0,
            lab,
            site,
            random,
            enabled,
            size,
            is_manual,
            bootstraps_by_majority,
            has_replaced_lists: false,
            release: Release::First,
            has_tried_release: false,
            open: BTreeSet::new(),
            pairs: BTreeSet::new(),
            last_machine: 0,
            last_id: 0,
            last_host: 0,
            cluster: None,
            replaced: BTreeSet::new(),
            inits: Vec::new(),
            to_demote: Vec::new(),
            backup: None,
            copies: BTreeMap::new(),
            is_advised: false,
            has_loss: false,
        }
    }

    pub(crate) fn run(&mut self) -> Step {
        self.site.tell(format_args!(
            "{} nodes, manual init: {}, one name as the seed: {}, bootstrap by majority: {}",
            self.size, self.is_manual, self.has_name, self.bootstraps_by_majority
        ));
        let calm_at = self.pick(&[0, 0, STEPS / 2, STEPS]);
        if calm_at == 0 {
            self.calm();
        }
        self.install()?;
        if self.is_manual || P::IS_HOST {
            self.begin_init();
        }
        let head_start = self.pick(&[200, 700, 2_500, 2_500, 2_500]);
        self.pass(head_start)?;
        let outage_at = self.pick(&[0, STEPS / 2, STEPS, u64::MAX]);
        for step in 0..STEPS {
            if step == calm_at {
                self.calm();
            }
            self.site.state().injected.is_repaired = false;
            if step == outage_at && self.break_quorum()? && self.is_calm() {
                self.repair()?;
            }
            self.site.state().injected.is_repaired = false;
            self.act()?;
            let longest = self.pick(&[50, 1_000, 2_500]);
            let pause = 1 + self.random.below(longest);
            self.pass(pause)?;
            self.heed_lack_of_seeds();
            match self.random.below(8) {
                0 | 1 if self.is_calm() => self.inspect()?,
                2 if self.is_calm() => self.repair()?,
                _ => {}
            }
        }
        self.calm();
        if outage_at == STEPS {
            self.site.state().injected.is_repaired = false;
            self.break_quorum()?;
        }
        self.repair()
    }

    /// Takes one of the enabled actions that are possible.
    fn act(&mut self) -> Step {
        let mut untried = self.enabled.clone();
        while !untried.is_empty() {
            let action = untried.swap_remove(self.random.index(untried.len()));
            if self.take(action)? {
                self.note(action);
                break;
            }
        }
        Ok(())
    }

    /// Two actions have met if both had their effect without a repair between them.
    fn note(&mut self, action: Action) {
        self.open.insert(action);
        let pairs = self
            .open
            .iter()
            .map(|other| (action.min(*other), action.max(*other)));
        self.pairs.extend(pairs);
    }

    /// Ends the random crashes, delays and losses of the lab.
    fn calm(&mut self) {
        if !self.is_calm() {
            self.site.tell("the random faults end");
            self.lab.calm();
        }
    }

    fn is_calm(&self) -> bool {
        self.site.outside().is_calm()
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.index(choices.len())]
    }

    fn pass(&mut self, millis: u64) -> Step {
        let now = self.site.outside().true_now().as_millis();
        let end = now + millis;
        let mut at = now;
        while at < end {
            let next = (at + 1).next_multiple_of(LOOK_EVERY_MS).min(end);
            self.lab.pass(Duration::from_millis(next - at))?;
            if next.is_multiple_of(LOOK_EVERY_MS) {
                self.observe();
                let checked = self.site.state().check_superseded();
                checked.map_err(|what| self.lab.failure(what))?;
            }
            at = next;
        }
        Ok(())
    }

    fn observe(&self) {
        let outside = self.site.outside();
        let checked = (self.site.state()).observe_all(outside.true_now(), outside.is_calm());
        if let Err(what) = checked {
            outside.fail(what);
        }
    }

    fn now(&self) -> Instant {
        self.site.outside().true_now()
    }
}
