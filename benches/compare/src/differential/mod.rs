//! Checks that Quorate's Raft core and raft-rs decide the same in the same schedules of commands
//! and faults.
//!
//! Their messages differ and cannot be compared. So both clusters become idle after each step, and
//! then the comparison checks what Raft determines:
//!
//! - The committed entries are equal, with their terms.
//! - A member with a leader has the same leader, term, commit index, voters and uncommitted entries
//!   in both clusters.
//! - A member without a leader has none in either cluster. Its log is the same, but Quorate may
//!   know a newer term.
//!
//! # Accepted differences
//!
//! | situation | Quorate | raft-rs | how the comparison avoids a difference |
//! |---|---|---|---|
//! | a vote request reaches a member that hears from a leader | refuses, with its term | does not answer | accepts a newer term without a leader; a candidate gets three attempts |
//! | a follower has lost an election | still refuses candidates while its old leader may be alive | votes for any candidate until the next heartbeat | time passes after each step |
//! | a member has restarted | does not vote for one election timeout, because a lease may depend on it | votes at once | time passes after each step |
//! | a leader has lost its quorum | steps down one election timeout after the last answers | steps down at the end of the second full timeout | time passes after each step |
//! | the membership changes | applies from its log entry on | applies once the entry is applied | all members are connected during a change |
//! | a snapshot is lost | sends it again | waits for a report | reports the loss |

mod cluster;
mod quorate;
mod raft_rs;
mod schedule;

use cluster::{Cluster, View};
use quorate::Quorate;
use raft_rs::RaftRs;
use schedule::{Step, schedule};

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// First seed
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Number of seeds; each makes one schedule
    #[arg(long, default_value_t = 10_000)]
    seeds: u64,
    /// Steps per schedule
    #[arg(long, default_value_t = 40)]
    steps: usize,
}

/// Runs the schedules. Exits with an error at the first difference.
pub(crate) fn report(arguments: &Arguments) {
    let Arguments { from, seeds, steps } = *arguments;
    let mut total = Counts::default();
    for seed in from..from + seeds {
        match run(seed, steps) {
            Ok(counts) => total.add(&counts),
            Err(difference) => crate::exit_with(&difference),
        }
    }
    let Counts {
        steps,
        entries,
        terms,
        members,
    } = total;
    println!(
        "Quorate and raft-rs 0.7 decided the same in {seeds} schedules with {steps} steps.\nThey \
         committed {entries} entries in {terms} terms; the states of {members} members were \
         compared."
    );
}

/// What the schedules have exercised.
#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    steps: u64,
    entries: u64,
    terms: u64,
    /// Comparisons of a member's state, one for each step in which the member was up.
    members: u64,
}

impl Counts {
    const fn add(&mut self, other: &Self) {
        self.steps += other.steps;
        self.entries += other.entries;
        self.terms += other.terms;
        self.members += other.members;
    }
}

fn run(seed: u64, steps: usize) -> Result<Counts, String> {
    let schedule = schedule(seed, steps);
    let mut ours = Cluster::<Quorate>::new(seed);
    let mut theirs = Cluster::<RaftRs>::new(!seed);
    let mut counts = Counts::default();
    for (at, step) in schedule.iter().enumerate() {
        let explain = |error: String| explain(seed, &schedule[..=at], &error);
        ours.run(step)
            .map_err(|error| explain(format!("quorate: {error}")))?;
        theirs
            .run(step)
            .map_err(|error| explain(format!("raft-rs: {error}")))?;
        counts.steps += 1;
        counts.members += compare(&ours, &theirs).map_err(explain)?;
    }
    let explain = |error: String| explain(seed, &schedule, &error);
    ours.finish()
        .map_err(|error| explain(format!("quorate: {error}")))?;
    theirs
        .finish()
        .map_err(|error| explain(format!("raft-rs: {error}")))?;
    counts.members += compare(&ours, &theirs).map_err(explain)?;
    counts.entries = ours.committed.len() as u64;
    let terms = ours.committed.values().map(|entry| entry.0);
    counts.terms = terms.max().unwrap_or_default();
    Ok(counts)
}

/// Returns how many members were compared.
fn compare(ours: &Cluster<Quorate>, theirs: &Cluster<RaftRs>) -> Result<u64, String> {
    let our_entries = &ours.committed;
    let their_entries = &theirs.committed;
    let mut indexes = our_entries.keys().chain(their_entries.keys());
    if let Some(index) = indexes.find(|at| our_entries.get(at) != their_entries.get(at)) {
        return Err(format!(
            "committed entries differ at index {index}:\n  quorate {:?}\n  raft-rs {:?}",
            our_entries.get(index),
            their_entries.get(index)
        ));
    }
    let ours = ours.views();
    let theirs = theirs.views();
    for (member, view) in &ours {
        let other = theirs.get(member);
        if !other.is_some_and(|other| is_alike(view, other)) {
            return Err(format!(
                "member {member} differs:\n  quorate {view:?}\n  raft-rs {other:?}"
            ));
        }
    }
    Ok(ours.len() as u64)
}

fn is_alike(ours: &View, theirs: &View) -> bool {
    if ours.leader.is_some() {
        return ours == theirs;
    }
    let theirs_in_our_term = View {
        term: ours.term,
        ..theirs.clone()
    };
    *ours == theirs_in_our_term && ours.term >= theirs.term
}

fn explain(seed: u64, steps: &[Step], error: &str) -> String {
    let steps = steps.iter().map(|step| format!("  {step:?}\n"));
    let steps = steps.collect::<String>();
    format!("seed {seed}: {error}\nafter these steps:\n{steps}")
}

#[cfg(test)]
mod tests {
    use super::schedule::MEMBERS;
    use super::*;

    #[test]
    fn both_decide_the_same_in_random_schedules() {
        let mut total = Counts::default();
        for seed in 0..20 {
            match run(seed, 20) {
                Ok(counts) => total.add(&counts),
                Err(difference) => panic!("{difference}"),
            }
        }
        assert!(total.entries > 200 && total.terms > 40, "{total:?}");
    }

    #[test]
    fn differences_are_reported() {
        let mut ours = Cluster::<Quorate>::new(1);
        let mut theirs = Cluster::<RaftRs>::new(2);
        let elect = Step::Campaign { member: 1 };
        ours.run(&elect).unwrap();
        theirs.run(&elect).unwrap();
        assert_eq!(compare(&ours, &theirs), Ok(MEMBERS));

        let propose = Step::Propose {
            commands: 1,
            is_lossy: false,
        };
        ours.run(&propose).unwrap();
        let error = compare(&ours, &theirs).unwrap_err();
        assert!(error.contains("committed entries"), "{error}");
        theirs.run(&propose).unwrap();
        assert_eq!(compare(&ours, &theirs), Ok(MEMBERS));

        theirs.run(&Step::Crash { member: 5 }).unwrap();
        let error = compare(&ours, &theirs).unwrap_err();
        assert!(error.contains("member 5"), "{error}");
    }
}
