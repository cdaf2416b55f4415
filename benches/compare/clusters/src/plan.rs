//! The stages of the comparison. They are fixed before anything is measured.

use std::time::Duration;

use quorate_compare_system::harness::{Call, ENDLESS, Pace, WRITES_PER_SNAPSHOT};

use crate::Arguments;
use crate::cluster::{Origin, Setup};
use crate::faults::Outage;
use crate::steps::{Rate, Step};
use crate::systems::{Kind, System};

/// A group of rows.
#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
pub enum Rows {
    /// Writes and reads of 1,000 bytes, and the peak of memory
    Rates,
    /// Latencies at fixed rates
    Latency,
    /// A crashed and a frozen leader, and a crashed host of many groups
    Failover,
    /// A restart and a hanging disk
    Faults,
    /// The longest write a minute after a burst
    Lull,
    /// Writes of 64 KiB
    Large,
    /// A round trip of 20 ms
    Far,
    /// Writes and reads of 16 bytes, also in batches, on a follower and from clients
    Small,
    /// Empty writes, with the log and the network in memory
    Memory,
}

/// In each round, every system gets a fresh cluster, and the clusters take turns in each step.
pub struct Stage {
    pub setup: Setup,
    /// The ratios compare the first system with each other one.
    pub systems: Vec<System>,
    pub steps: Vec<Step>,
    pub rounds: u32,
}

const CRASH: &str = "gap after the leader's process crashes";
const CRASH_WITH_LEASE: &str = "gap after the leader's process crashes, a lease read every second";
const FREEZE: &str = "gap after the leader's process freezes";
const FREEZE_EQUAL: &str = "gap after the leader's process freezes, equal timeouts";
const SECOND: Duration = Duration::from_secs(1);

/// Tails come first and heavy writes last, because a disk can stall long after heavy writes. Only
/// the tails across snapshots need a large state, and wait for quick syncs after it is written.
pub fn stages(systems: &[System], arguments: &Arguments) -> Vec<Stage> {
    let mut plan = Plan {
        systems,
        arguments,
        stages: Vec::new(),
    };
    if arguments.overview {
        plan.overview();
    } else {
        plan.full();
    }
    plan.stages
}

struct Plan<'a> {
    systems: &'a [System],
    arguments: &'a Arguments,
    stages: Vec<Stage>,
}

impl Plan<'_> {
    fn overview(&mut self) {
        let libraries = self.among(&[Kind::Member, Kind::Openraft]);
        let with_floor = self.among(&[Kind::Member, Kind::Openraft, Kind::Floor]);
        let tails = Step::Tails(&[50.0, 99.0]);
        self.add(Setup::Empty, &with_floor, [(Rows::Latency, tails)]);
        self.crash_and_freeze(&libraries);
        let span = Duration::from_millis(400);
        let [one, some, _, many, batches] = loads(span);
        let writes = [one, some, many, batches].map(|(load, pace)| tiny_writes(load, pace));
        let rates = writes
            .into_iter()
            .chain([tiny_reads(span)])
            .map(|mut rate| {
                rate.shows_costs = false;
                rate
            });
        self.small(libraries, rates);
    }

    fn full(&mut self) {
        use Kind::{Etcd, Floor, FloorWithState, Hiqlite, Member, Node, Openraft, Service, Sqlite};

        let mut matches = [
            self.among(&[Member, Openraft, Floor, FloorWithState]),
            self.among(&[Sqlite, Hiqlite]),
            self.among(&[Service, Etcd]),
        ];
        if let Some(first) = matches.iter_mut().find(|systems| !systems.is_empty()) {
            first.push(first[0].control());
        }
        for systems in matches.iter().filter(|systems| !systems.is_empty()) {
            let mut systems = systems.clone();
            if systems.iter().all(|system| system.kind != Some(Floor)) {
                systems.extend(self.among(&[Floor]));
            }
            let tails = Step::Tails(&[50.0, 99.0, 99.9]);
            self.add(Setup::Empty, &systems, [(Rows::Latency, tails)]);
        }
        for systems in &matches {
            self.crash_and_freeze(systems);
            let mut pairs = systems.iter().zip(with_default_timeouts(systems));
            if pairs.any(|(a, b)| a.abilities.timeouts != b.abilities.timeouts) {
                self.failovers(FREEZE_EQUAL, Outage::Freeze, systems);
            }
        }
        let members = self.among(&[Member]);
        self.failovers(CRASH_WITH_LEASE, Outage::CrashAfterLeaseReads, &members);
        let hosts = self.among(&[Kind::Groups]);
        self.add(Setup::Empty, &hosts, [(Rows::Failover, Step::KillHost)]);
        for systems in &matches {
            let title = "round trip of 20 ms: writes, 256 callers";
            let writes = rate(title, Call::Write, Pace::Callers(256, SECOND));
            let steps = [Step::FarLatency, Step::Rate(writes)];
            self.add(Setup::Far, systems, steps.map(|step| (Rows::Far, step)));
        }
        let steps =
            loads(SECOND / 3).map(|(load, pace)| (Rows::Memory, Step::InMemory(load, pace)));
        self.add(
            Setup::InMemory,
            &with_control(self.among(&[Node, Openraft])),
            steps,
        );
        self.small(self.among(&[Member, Openraft]), small_state());

        let [libraries, on_sqlite, services] = &matches;
        self.add(Setup::Large, &members, [(Rows::Lull, Step::Lull)]);
        // The other systems would need minutes for their cycles of snapshots.
        let tails = [(Rows::Latency, Step::HalfCapacity)].into_iter();
        let mut steps = Vec::from_iter(tails.chain(large_state("read_inline")));
        // The libraries restart about equally fast, so only more rounds can tell them apart.
        let restart = steps.extract_if(.., |(_, step)| matches!(step, Step::Restart));
        let restart = Vec::from_iter(restart);
        self.add(Setup::Large, libraries, steps);
        self.add_with_more_rounds(Setup::Large, libraries, restart);
        self.add(Setup::Large, on_sqlite, large_state("read"));
        self.add(Setup::Large, services, large_state("GET"));
    }

    /// The chosen systems of these kinds. Those of `--system` go wherever `Member` does.
    fn among(&self, kinds: &[Kind]) -> Vec<System> {
        let is_among = |system: &&System| kinds.contains(&system.kind.unwrap_or(Kind::Member));
        self.systems.iter().filter(is_among).cloned().collect()
    }

    fn small(&mut self, systems: Vec<System>, rates: impl Iterator<Item = Rate>) {
        let steps = rates.map(|rate| (Rows::Small, Step::Rate(rate)));
        self.add(Setup::Small, &with_control(systems), steps);
    }

    fn crash_and_freeze(&mut self, systems: &[System]) {
        let systems = with_default_timeouts(systems);
        self.failovers(CRASH, Outage::Crash, &systems);
        self.failovers(FREEZE, Outage::Freeze, &systems);
    }

    fn failovers(&mut self, title: &'static str, outage: Outage, systems: &[System]) {
        let steps = [(Rows::Failover, Step::Failover(title, outage))];
        self.add_with_more_rounds(Setup::Empty, systems, steps);
    }

    fn add_with_more_rounds(
        &mut self,
        setup: Setup,
        systems: &[System],
        steps: impl IntoIterator<Item = (Rows, Step)>,
    ) {
        if let Some(stage) = self.add(setup, systems, steps) {
            stage.rounds = stage.rounds.saturating_mul(20) / 6;
        }
    }

    /// Adds a stage of the chosen steps, unless it would be empty.
    fn add(
        &mut self,
        setup: Setup,
        systems: &[System],
        steps: impl IntoIterator<Item = (Rows, Step)>,
    ) -> Option<&mut Stage> {
        let chosen = &self.arguments.rows;
        let steps: Vec<_> = steps
            .into_iter()
            .filter(|(rows, _)| chosen.is_empty() || chosen.contains(rows))
            .filter(|(rows, _)| !self.arguments.skip.contains(rows))
            .map(|(_, step)| step)
            .filter(|step| systems.iter().any(|system| step.includes(system)))
            .collect();
        if steps.is_empty() {
            return None;
        }
        let takes_part = |system: &&System| steps.iter().any(|step| step.includes(system));
        self.stages.push(Stage {
            setup,
            systems: systems.iter().filter(takes_part).cloned().collect(),
            steps,
            rounds: self.arguments.runs,
        });
        self.stages.last_mut()
    }
}

fn with_control(mut systems: Vec<System>) -> Vec<System> {
    systems.extend(systems.first().map(System::control));
    systems
}

fn with_default_timeouts(systems: &[System]) -> Vec<System> {
    let systems = systems.iter().cloned();
    systems.map(System::with_default_timeouts).collect()
}

fn rate(title: impl Into<String>, call: Call, pace: Pace) -> Rate {
    Rate {
        title: title.into(),
        call,
        origin: Origin::Leader,
        pace,
        count: ENDLESS,
        shows_costs: true,
    }
}

/// The loads for commands that are so small that the cost of each call decides.
fn loads(span: Duration) -> [(&'static str, Pace); 5] {
    let batches = Pace::Batches {
        callers: 16,
        size: 256,
        span,
    };
    [
        ("1 caller", Pace::Callers(1, span)),
        ("64 callers", Pace::Callers(64, span)),
        ("1,024 callers", Pace::Callers(1_024, span)),
        ("4,096 callers", Pace::Callers(4_096, span)),
        ("16 batches of 256", batches),
    ]
}

fn tiny_writes(load: &str, pace: Pace) -> Rate {
    rate(format!("writes of 16 bytes, {load}"), Call::TinyWrite, pace)
}

fn tiny_reads(span: Duration) -> Rate {
    let title = "linearizable reads of 16 bytes, 64 callers";
    rate(title, Call::TinyRead, Pace::Callers(64, span))
}

fn small_state() -> impl Iterator<Item = Rate> {
    let on_leader = loads(SECOND).map(|(load, pace)| tiny_writes(load, pace));
    let elsewhere = [
        ("1,024 callers on a follower", Origin::Follower, 1_024),
        ("1,024 callers of one `Client`", Origin::Clients(1), 1_024),
        ("256 `Client`s", Origin::Clients(256), 256),
    ];
    let elsewhere = elsewhere.map(|(load, origin, callers)| Rate {
        origin,
        ..tiny_writes(load, Pace::Callers(callers, SECOND))
    });
    on_leader
        .into_iter()
        .chain(elsewhere)
        .chain([tiny_reads(SECOND)])
}

/// `read` names the call with which Quorate reads.
fn large_state(read: &str) -> [(Rows, Step); 9] {
    let short =
        |title: &str, call, callers| Step::Rate(rate(title, call, Pace::Callers(callers, SECOND)));
    // Many writers fill the log from one snapshot to the next, so that each run pays for one.
    let cycle = |title, call, callers, count| {
        let pace = Pace::Callers(callers, 60 * SECOND);
        Step::Rate(Rate {
            count,
            ..rate(title, call, pace)
        })
    };
    let writes = |title, callers| cycle(title, Call::Write, callers, WRITES_PER_SNAPSHOT);
    let reads = |load, callers| {
        let title = format!("linearizable reads (`{read}`), {load}");
        short(&title, Call::Read, callers)
    };
    let title = "writes of 64 KiB, 16 callers";
    let large = cycle(title, Call::LargeWrite, 16, WRITES_PER_SNAPSHOT / 64);
    [
        (Rows::Rates, short("writes, 1 caller", Call::Write, 1)),
        (Rows::Rates, writes("writes, 64 callers", 64)),
        (Rows::Rates, writes("writes, 1,024 callers", 1_024)),
        (Rows::Rates, reads("1 caller", 1)),
        (Rows::Rates, reads("64 callers", 64)),
        (Rows::Rates, Step::PeakMemory),
        (Rows::Faults, Step::Restart),
        (Rows::Large, large),
        (Rows::Faults, Step::Hang),
    ]
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use quorate_measure::Role;

    use super::*;

    async fn planned(options: &str) -> Vec<Stage> {
        let arguments = Arguments::parse_from(["compare"].into_iter().chain(options.split(' ')));
        stages(
            &crate::systems::chosen(&arguments).await.unwrap(),
            &arguments,
        )
    }

    fn has(stage: &Stage, role: Role) -> bool {
        stage.systems.iter().any(|system| system.role == role)
    }

    #[tokio::test]
    async fn tails_come_first_beside_a_floor_and_failovers_and_restarts_get_twenty_clusters() {
        for options in ["--overview", "--json"] {
            let stages = planned(options).await;
            let is_tails = |stage: &Stage| matches!(stage.steps[0], Step::Tails(_));
            assert!(is_tails(&stages[0]) && stages.is_sorted_by_key(|stage| !is_tails(stage)));
            assert!(stages.iter().any(|stage| has(stage, Role::Control)));
            assert!(stages.iter().any(|stage| stage.rounds == 20));
            for stage in &stages {
                let is_noisy = matches!(stage.steps[..], [Step::Failover(..) | Step::Restart]);
                assert_eq!(stage.rounds, if is_noisy { 20 } else { 6 });
                assert_eq!(stage.systems[0].role, Role::Ours);
                assert!(has(stage, Role::Floor) || !is_tails(stage));
            }
        }
    }

    #[tokio::test]
    async fn the_failovers_can_be_measured_apart_from_the_other_rows() {
        let is_failover = |it: &Stage| matches!(it.steps[0], Step::Failover(..) | Step::KillHost);
        let failovers = planned("--only member,groups,openraft --rows failover").await;
        assert_eq!(failovers.len(), 5);
        assert!(failovers.iter().all(is_failover));
        let others = planned("--skip failover").await;
        assert!(!others.is_empty() && !others.iter().any(is_failover));
    }

    #[tokio::test]
    async fn the_libraries_restart_in_a_stage_of_their_own() {
        let stages = planned("--only member,openraft --rows faults").await;
        let [hangs, restarts] = &stages[..] else {
            panic!("{} stages", stages.len());
        };
        assert!(matches!(hangs.steps[..], [Step::Hang]));
        assert!(matches!(restarts.steps[..], [Step::Restart]));
        assert_eq!((hangs.rounds, restarts.rounds), (6, 20));
    }

    #[tokio::test]
    async fn only_the_chosen_rows_and_systems_are_planned() {
        let stages = planned("--only openraft --rows small --runs 2").await;
        let [stage] = &stages[..] else {
            panic!("{} stages", stages.len());
        };
        let names = Vec::from_iter(stage.systems.iter().map(|system| &system.name));
        assert_eq!(names, ["openraft", "control: openraft"]);
        assert_eq!(
            (stage.setup, stage.rounds, stage.steps.len()),
            (Setup::Small, 2, 6)
        );
    }
}
