//! Compares this core with the expected output of the other library's scripts.

use std::path::Path;

use super::intended;
use super::script::{self, Command};
use super::shown::Shown;
use super::world::World;

#[derive(Debug, Default)]
struct Tally {
    /// Single values, and whole outputs of `raft-log` and `raft-state`.
    equal: usize,
    intended: Vec<String>,
    wrong: Vec<String>,
}

fn compare(name: &str, text: &str) -> Tally {
    let mut tally = Tally::default();
    let ran = script::parse(text).and_then(|commands| {
        let mut world = World::default();
        let mut shown = Shown::default();
        commands.iter().try_for_each(|command| {
            let ran = tally.step(name, command, &mut world, &mut shown);
            ran.map_err(|error| format!("{}: {}: {error}", command.line, command.name))
        })
    });
    if let Err(error) = ran {
        tally.wrong.push(format!("{name}:{error}"));
    } else if tally.equal == 0 && tally.wrong.is_empty() {
        tally.wrong.push(format!("{name} shows nothing to compare"));
    }
    tally
}

impl Tally {
    fn step<'a>(
        &mut self,
        name: &str,
        command: &'a Command,
        world: &mut World,
        shown: &mut Shown<'a>,
    ) -> Result<(), String> {
        let at = format!("{name}:{}", command.line);
        let printed = world.run(command)?;
        if matches!(command.name.as_str(), "raft-log" | "raft-state") {
            match command.difference(&printed) {
                Some(difference) => self.wrong.push(format!("{at}: {difference}")),
                None => self.equal += 1,
            }
        }
        let call = format!("{} {}", command.name, command.words.join(" "));
        let call = call.trim_end();
        for ((id, field), theirs) in shown.after(command)? {
            let ours = world.node(id)?.value(field);
            if ours == theirs {
                self.equal += 1;
                continue;
            }
            let difference = format!("{call}: {field:?} of {id} is {ours}, not {theirs}");
            match intended::reason(name, &difference) {
                Some(reason) => self.intended.push(format!("{at}: {difference}: {reason}")),
                None => self.wrong.push(format!("{at}: {difference}")),
            }
        }
        Ok(())
    }
}

#[test]
#[ignore = "needs the scripts of others: set QUORATE_RAFT_SCRIPTS"]
fn published_scripts_decide_the_same() {
    let folder = std::env::var_os("QUORATE_RAFT_SCRIPTS").expect(
        "set QUORATE_RAFT_SCRIPTS to a folder with scripts in the language of etcd's rafttest",
    );
    let files = super::scripts(Path::new(&folder));
    let mut all = Tally::default();
    let mut comparing = 0;
    for file in &files {
        let name = file.file_name().unwrap().to_string_lossy();
        let tally = compare(&name, &std::fs::read_to_string(file).unwrap());
        eprintln!("{name}: {} equal", tally.equal);
        for difference in &tally.intended {
            eprintln!("    {difference}");
        }
        comparing += usize::from(tally.equal > 0);
        all.equal += tally.equal;
        all.intended.extend(tally.intended);
        all.wrong.extend(tally.wrong);
    }
    eprintln!(
        "{comparing} of {} scripts compare something: {} equal, {} different by design, {} wrong",
        files.len(),
        all.equal,
        all.intended.len(),
        all.wrong.len()
    );
    assert!(all.wrong.is_empty(), "\n{}", all.wrong.join("\n"));
    assert!(all.equal > 0, "the scripts compare nothing");
}

const ELECTION: &str = "\
add-nodes 2 voters=(1,2) index=6
----
INFO newRaft 2 [term: 0, commit: 6]

campaign 2
----
INFO 2 became candidate at term 1

process-ready 2
----
HardState Term:1 Vote:2 Commit:6

stabilize
----
> 1 handling Ready
  Lead:2 State:StateFollower
  INFO 1 [term: 1] ignored a message [term: 0]
> 2 handling Ready
  INFO 2 became leader at term 1
  HardState Term:1 Commit:7

status 2
----
1: StateReplicate match=7

raft-log 1
----
1/7 EntryNormal \"\"
";

#[test]
fn each_kind_of_difference_fails_with_its_line() {
    let tally = compare("s", ELECTION);
    assert_eq!((tally.equal, tally.wrong), (13, Vec::new()));
    let fails = |from: &str, to: &str, error: &str| {
        let wrong = compare("s", &ELECTION.replacen(from, to, 1)).wrong;
        assert!(
            wrong.len() == 1 && wrong[0].starts_with(error),
            "{to}: {wrong:?}"
        );
    };
    fails("commit: 6", "commit: 5", "s:1: add-nodes 2: Commit of 2");
    fails("candidate", "leader", "s:5: campaign 2: Role of 2");
    fails("at term 1", "at term 2", "s:5: campaign 2: Term of 2");
    fails("Term:1", "Term:2", "s:9: process-ready 2: Term of 2");
    fails("Lead:2", "Lead:0", "s:13: stabilize: Leader of 1");
    fails("Follower", "Leader", "s:13: stabilize: Role of 1");
    fails("[term: 1]", "[term: 2]", "s:13: stabilize: Term of 1");
    fails("Commit:7", "Commit:8", "s:13: stabilize: Commit of 2");
    fails("match=7", "match=6", "s:22: status 2: Match(1) of 2");
    fails("1/7", "2/7", "s:26: raft-log should print");
    // This core commits, and the script shows no commit.
    fails(
        "HardState Term:1 Commit:7",
        "",
        "s:13: stabilize: Commit of 2 is 7, not 6",
    );
    fails("Commit:7", "", "s:13: stabilize: cannot read");
    fails("campaign", "fly", "s:5: fly: there is no such command");
    fails("index", "age", "s:1: add-nodes: there is no argument age");
    fails("campaign 2", "campaign 2\nstabilize", "s:5: campaign: only");
}

#[test]
fn a_script_that_compares_nothing_fails() {
    let tally = compare("s", "add-nodes 1 voters=(1)\n----\nok\n");
    assert_eq!(tally.wrong, ["s shows nothing to compare"]);
}
