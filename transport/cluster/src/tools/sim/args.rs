//! The options of `quorate sim`.

use std::fmt;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum};
use quorate_raft_sim::{Plan, Plant};
use quorate_sim::{Fault, Faults};

use super::real;
use super::scene::{Scene, scenes};

/// The options of `quorate sim`.
#[derive(Args, Clone, Debug)]
pub(crate) struct SimArgs {
    /// The protocol to simulate.
    #[arg(long, value_enum, default_value_t = Protocol::Raft)]
    pub(crate) protocol: Protocol,
    /// Run a scene instead: a small run that shows one property of distributed systems, and
    /// explains it.
    #[arg(long, value_name = "NAME", value_parser = scene_names(), conflicts_with_all = ["seed", "seeds", "plant"])]
    pub(crate) scene: Option<Scene>,
    /// Run this seed only.
    #[arg(long, value_name = "N", conflicts_with = "seeds", value_parser = clap::value_parser!(u64).range(..u64::MAX))]
    pub(crate) seed: Option<u64>,
    /// Run the seeds from A to B, without B.
    #[arg(long, value_name = "A..B", default_value = "0..100")]
    pub(crate) seeds: Numbers,
    /// The number of nodes. With several numbers, separated by commas, the seeds take turns.
    #[arg(long, value_name = "N", default_value = "3")]
    pub(crate) nodes: Sizes,
    /// The faults that can happen, separated by commas, or `all` or `none`. Each seed draws some of
    /// them. Network: loss, bursts, duplicates, delays, bandwidth, corruption, misdelivery,
    /// partitions, hints. Disks: slow-syncs, failing-syncs, full-disks, kept-writes, torn-writes,
    /// lying-syncs, bit-rot, misdirected-writes. Clocks: skew, clock-steps, backward-clocks,
    /// clock-freezes. Nodes: crashes, amnesia, pauses, churn, mixed. `all` does not include
    /// lying-syncs, which Raft does not tolerate. Amnesia is survived only with churn: then members
    /// recognise lost disks, and operators replace the members that lose them. Name these faults to
    /// see what they do alone.
    #[arg(long, value_name = "LIST", default_value = "all")]
    pub(crate) faults: Kinds,
    /// The time with faults, in simulated seconds. After it, the faults end and the cluster must
    /// recover.
    #[arg(long, value_name = "S", default_value = "15", default_value_if("is_real", "true", "10"), value_parser = seconds)]
    pub(crate) seconds: Duration,
    /// Of all operations of clients and operators, run those numbered from A to B, without B.
    #[arg(long, value_name = "A..B")]
    pub(crate) operations: Option<Numbers>,
    /// Leave out membership changes, leadership transfers and reads on followers.
    #[arg(long)]
    pub(crate) no_operators: bool,
    /// After each seed, run N variations that branch off from its rarest states. This finds bugs
    /// that need several rare events in a row.
    #[arg(long, value_name = "N", default_value_t = 0, conflicts_with_all = ["branch", "scene"])]
    pub(crate) futures: u64,
    /// Repeat a variation that --futures ran: the step at which it branches off from --seed, and
    /// its number. Separate several branches by commas.
    #[arg(long, value_name = "STEP:N", requires = "seed", default_value = "")]
    pub(crate) branch: Branches,
    /// Plant a bug, to see how it is caught: forgets-vote, grants-every-vote, goes-back,
    /// acknowledges-early, skips-command, reads-at-once, alters-command, refutes-early,
    /// applies-uncommitted, forces-members, counts-laggards-as-current or withholds-snapshots.
    #[arg(long, value_name = "NAME", default_value_t = Plant::Nothing)]
    pub(crate) plant: Plant,
    /// Reduce a failing run to the fewest nodes, faults and operations and the shortest time that
    /// still fail. Without this option, only unnecessary faults are removed, and with --real
    /// nothing.
    #[arg(long)]
    pub(crate) shrink: bool,
    /// The number of last events to draw as a ladder diagram when a promise is broken.
    #[arg(long, value_name = "N", default_value_t = 40, value_parser = clap::value_parser!(u16).range(1..=2_000))]
    pub(crate) rows: u16,
    /// Also write the ladder diagram to this file, as HTML, or as SVG if its name ends in `.svg`.
    /// With --seed, it is also written if the run keeps every promise.
    #[arg(long, value_name = "FILE")]
    pub(crate) html: Option<PathBuf>,
    /// Print every event in the run of --seed.
    #[arg(long, requires = "seed")]
    pub(crate) trace: bool,
    /// Continue after a failing seed, and list all that fail.
    #[arg(long)]
    pub(crate) keep_going: bool,
    /// The number of seeds to run in parallel. The default is the number of processors. It does not
    /// change the results.
    #[arg(long, value_name = "N")]
    pub(crate) threads: Option<NonZeroUsize>,
    /// Simulate the whole service instead of the Raft core.
    #[arg(
        long = "real",
        conflicts_with_all = ["protocol", "scene", "futures", "branch", "plant"],
        long_help = "Simulate the whole service instead of the Raft core: the code of `quorate \
            serve` with its log, snapshots and HTTP routes, but without sockets. Processes die and \
            lose power inside file operations. Clients write, read, watch and hold leases, while \
            operators add, replace, remove and restart nodes. --seconds is 10 by default, and \
            --operations counts simulated milliseconds. These faults do not apply: amnesia, churn, \
            lying-syncs, bit-rot, misdirected-writes."
    )]
    pub(crate) is_real: bool,
}

impl SimArgs {
    pub(super) fn seeds(&self) -> Range<u64> {
        match self.seed {
            Some(seed) => seed..seed.saturating_add(1),
            None => self.seeds.0.clone(),
        }
    }

    /// The plan of a seed if no option changes it.
    fn drawn(&self, seed: u64, nodes: u64) -> Plan {
        if self.is_real {
            real::plan(seed, nodes)
        } else {
            Plan::swarm(seed, nodes)
        }
    }

    /// The plan of a seed, changed by the options.
    pub(super) fn plan(&self, seed: u64) -> Plan {
        let drawn = self.drawn(seed, self.nodes.of(seed));
        let faults = match &self.faults.0 {
            None => drawn.faults,
            Some(kinds) => drawn.faults.only(kinds),
        };
        let operations = match &self.operations {
            None => drawn.operations,
            Some(Numbers(range)) => (range.start, range.end - 1),
        };
        Plan {
            faults,
            operations,
            plant: self.plant,
            operated: !self.no_operators,
            safety: self.seconds,
            ..drawn
        }
    }

    /// Whether all faults are enabled, and the run is long enough that each happens in some seed.
    pub(super) fn is_everything_on(&self) -> bool {
        let drawn = self.drawn(0, 3);
        let is_whole = self.faults.0.is_none() && self.operations.is_none() && !self.no_operators;
        is_whole && self.seconds >= drawn.safety
    }

    /// The command that repeats a run.
    pub(super) fn command(&self, seed: u64, plan: &Plan, branches: &[(u64, u64)]) -> String {
        let drawn = self.drawn(seed, plan.nodes);
        let real = if self.is_real { " --real" } else { "" };
        let mut command = format!("quorate sim --seed {seed}{real} --nodes {}", plan.nodes);
        if plan.faults != drawn.faults {
            command += &format!(" --faults {}", names(&plan.faults));
        }
        if plan.plant != Plant::Nothing {
            command += &format!(" --plant {}", plan.plant.name());
        }
        if plan.safety != drawn.safety {
            command += &format!(" --seconds {}", plan.safety.as_secs_f64());
        }
        if plan.operations != drawn.operations {
            let (first, last) = plan.operations;
            command += &format!(" --operations {first}..{}", last.saturating_add(1));
        }
        if !plan.operated {
            command += " --no-operators";
        }
        if !branches.is_empty() {
            command += &format!(" --branch {}", Branches(branches.to_vec()));
        }
        command
    }
}

/// The enabled faults, in the format of `--faults`.
pub(super) fn names(faults: &Faults) -> String {
    let names: Vec<&str> = faults.kinds().into_iter().map(Fault::name).collect();
    if names.is_empty() {
        "none".to_owned()
    } else {
        names.join(",")
    }
}

/// Lists the scenes in the help.
fn scene_names() -> impl TypedValueParser<Value = Scene> {
    let named = |scene: Scene| PossibleValue::new(scene.name()).help(scene.about());
    PossibleValuesParser::new(scenes().map(named)).try_map(|name| name.parse::<Scene>())
}

/// The value of `--protocol`.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(crate) enum Protocol {
    /// The Raft core with clients and operators.
    Raft,
}

/// A range of numbers, without the end.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Numbers(pub Range<u64>);

impl FromStr for Numbers {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (from, to) = text
            .split_once("..")
            .ok_or("it has no `..`; write A..B for the numbers from A to B, without B")?;
        let number = |text: &str| {
            text.replace('_', "")
                .parse::<u64>()
                .map_err(|error| format!("{text:?} is not a number: {error}"))
        };
        let range = number(from)?..number(to)?;
        if range.is_empty() {
            return Err(format!("the range is empty: {from} is not less than {to}"));
        }
        Ok(Self(range))
    }
}

impl fmt::Display for Numbers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..{}", self.0.start, self.0.end)
    }
}

/// The sizes of clusters. The seeds take turns.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Sizes(Vec<u64>);

impl Sizes {
    /// The number of nodes for this seed.
    pub(crate) fn of(&self, seed: u64) -> u64 {
        let turn = seed % self.0.len().max(1) as u64;
        self.0.get(turn as usize).copied().unwrap_or(1)
    }
}

impl FromStr for Sizes {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let size = |text: &str| match text.parse() {
            Ok(size @ 1..=9) => Ok(size),
            _ => Err(format!("{text:?} is not a number of nodes from 1 to 9")),
        };
        text.split(',')
            .map(size)
            .collect::<Result<_, _>>()
            .map(Self)
    }
}

impl fmt::Display for Sizes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.as_slice() {
            [1] => f.write_str("1 node"),
            sizes => {
                let sizes: Vec<String> = sizes.iter().map(u64::to_string).collect();
                write!(f, "{} nodes", sizes.join(", "))
            }
        }
    }
}

/// The steps at which a run branches off, each with the number of the variation.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Branches(pub Vec<(u64, u64)>);

impl FromStr for Branches {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let branch = |text: &str| {
            let ends = text.split_once(':');
            let ends = ends.and_then(|(step, way)| Some((step.parse().ok()?, way.parse().ok()?)));
            ends.ok_or_else(|| format!("{text:?} is not STEP:N"))
        };
        let branches = text.split(',').filter(|text| !text.is_empty()).map(branch);
        branches.collect::<Result<_, _>>().map(Self)
    }
}

impl fmt::Display for Branches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let branches = self.0.iter().map(|(step, way)| format!("{step}:{way}"));
        f.write_str(&branches.collect::<Vec<_>>().join(","))
    }
}

/// The value of `--faults`. `None` means all.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Kinds(pub Option<Vec<Fault>>);

impl FromStr for Kinds {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "all" => Ok(Self(None)),
            "none" => Ok(Self(Some(Vec::new()))),
            list => {
                let kinds: Result<_, _> = list.split(',').map(str::parse).collect();
                Ok(Self(Some(kinds?)))
            }
        }
    }
}

fn seconds(text: &str) -> Result<Duration, String> {
    let seconds: f64 = text.parse().map_err(|_| "it is not a number of seconds")?;
    if !(0.0..=86_400.0).contains(&seconds) {
        return Err("it is not between 0 and 86400 seconds".to_owned());
    }
    Ok(Duration::from_secs_f64(seconds))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::cli::{self, Cli};

    #[derive(Debug, Parser)]
    struct Command {
        #[command(flatten)]
        args: SimArgs,
    }

    fn parse(words: &str) -> SimArgs {
        let words = ["quorate", "sim"]
            .into_iter()
            .chain(words.split_whitespace());
        match Cli::from_words(words).unwrap().into_command() {
            cli::Command::Sim(options) => options,
            other => panic!("{other:?}"),
        }
    }

    /// The printed command repeats exactly the same run.
    #[test]
    fn the_command_of_a_plan_gives_the_plan() {
        for words in [
            "",
            "--nodes 5",
            "--nodes 3,5,7",
            "--faults none",
            "--faults skew,loss,lying-syncs",
            "--plant goes-back --no-operators",
            "--seconds 0.017 --operations 3..9",
            "--seed 1 --branch 1204:17,1730:2",
            "--real",
            "--real --seconds 15 --faults loss,crashes --no-operators",
        ] {
            let options = parse(words);
            for seed in 0..50 {
                let plan = options.plan(seed);
                let command = options.command(seed, &plan, &options.branch.0);
                let again = parse(command.strip_prefix("quorate sim").unwrap());
                assert_eq!(again.seeds(), seed..seed + 1);
                assert_eq!(again.branch, options.branch);
                assert_eq!(again.is_real, options.is_real);
                let mut same = again.plan(seed);
                // The settings of disabled faults may differ: they have no effect.
                let kinds = plan.faults.kinds();
                assert_eq!(same.faults.kinds(), kinds, "{command}");
                same.faults = plan.faults;
                assert_eq!(same, plan, "{command}");
            }
        }
    }

    #[test]
    fn every_fault_and_every_plant_is_named_in_the_help() {
        use clap::CommandFactory;
        let help = Command::command().render_long_help().to_string();
        let words: Vec<&str> = help
            .split(|char: char| !char.is_alphanumeric() && char != '-')
            .collect();
        for fault in Fault::ALL {
            assert!(words.contains(&fault.name()), "{fault}");
        }
        for plant in Plant::ALL {
            assert!(words.contains(&plant.name()), "{plant}");
        }
    }

    #[test]
    fn a_range_is_not_empty() {
        let seeds: Numbers = "3..7".parse().unwrap();
        assert_eq!(seeds.0, 3..7);
        assert!("7..7".parse::<Numbers>().is_err());
    }

    #[test]
    fn the_seeds_take_turns_with_the_sizes() {
        let sizes: Sizes = "3,5,7".parse().unwrap();
        assert_eq!([0, 1, 2, 3].map(|seed| sizes.of(seed)), [3, 5, 7, 3]);
        assert!("3,10".parse::<Sizes>().is_err());
    }

    #[test]
    fn branches_survive_their_text() {
        assert_eq!(
            "120:3,900:1".parse(),
            Ok(Branches(vec![(120, 3), (900, 1)]))
        );
        assert_eq!(
            Branches(vec![(120, 3), (900, 1)]).to_string(),
            "120:3,900:1"
        );
    }

    #[test]
    fn faults_are_all_none_or_a_list() {
        assert_eq!("all".parse(), Ok(Kinds(None)));
        assert_eq!("none".parse(), Ok(Kinds(Some(vec![]))));
        assert_eq!(
            "loss,crashes".parse(),
            Ok(Kinds(Some(vec![Fault::Loss, Fault::Crashes])))
        );
    }
}
