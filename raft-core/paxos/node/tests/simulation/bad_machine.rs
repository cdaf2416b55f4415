//! One machine stays bad: its disk hangs or is slow, or its files are damaged. The others must keep
//! writing, lose nothing, and be able to replace it.
//!
//! The machine goes bad after all initial members have voted, and damage follows a write that a
//! minority has missed. Each other node must write within 3 s. The bad node reports a hanging disk
//! within 3 s, and never votes after it has found damage. Records that change behind valid
//! checksums imitate damage under a running node.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_clocks::SplitMix64;
use quorate_paxos_node::{Bytes, Changed, Expected, NodeId, Read};
use quorate_raft_log::files::Fate;
use quorate_raft_sim::Plan;
use quorate_raft_sim::real::{self, Ailment, Lab, Report, lock};
use quorate_sim::Failure;
use quorate_test_kit::{bound, is_thorough, seeds};
use redb::{Database, TableDefinition};

use super::accidents::{Accidents, FILES};
use super::clients::KEYS;
use super::devices::File;
use super::history::Write;
use super::member::{Cluster, DIRECTORY, Member, Shared};
use super::run::{
    all_futures_end, change_to, check_history, cluster_falls_silent, lab, read_everything,
    until_done, write,
};

const SECOND: Duration = Duration::from_secs(1);

/// The value of the last write before the damage.
const LAST: &[u8] = b"the last value";

/// The default seeds take each of these.
const PATHS: &[&str] = &[
    "a bad machine is replaced",
    "a disk becomes bad during other faults",
    "a running node misses a file",
    "a stalled node votes again",
    "a start refuses a damaged file",
    "damage takes a database back",
];

#[test]
fn one_bad_machine_costs_no_write() {
    let mut sum = Report::default();
    let mut failures = Vec::new();
    for seed in seeds(bound(0..9, 0..27)) {
        match run(seed, false) {
            Ok(report) => sum.add(&report),
            Err(failure) => failures.push((seed, failure.what)),
        }
    }
    println!("{sum}");
    if let Some((seed, _)) = failures.first() {
        run(*seed, true).expect_err("a seed repeats");
        panic!("these seeds fail: {failures:#?}");
    }
    if is_thorough() {
        assert_eq!(sum.never(PATHS), [""; 0], "rare paths were never taken");
    }
}

pub(super) fn run(seed: u64, prints: bool) -> Result<Report, Failure> {
    let mut random = SplitMix64::new(seed);
    let plan = Plan {
        operated: false,
        ..real::plan(seed, [3, 3, 3, 5][random.below(4) as usize])
    };
    let mut lab = lab(random.next_u64(), &plan);
    if prints {
        lab.record_trace();
    }
    let shared = Arc::clone(&lab.program().shared);
    lock(&shared).accidents = Accidents::default();
    let mut good = lab.ids();
    // Node 1 changes the members.
    let bad = good.remove(1 + random.below(plan.nodes - 1) as usize);
    let ran = lab.run(|lab| {
        let mut script = Script {
            lab,
            shared,
            random,
            good,
            bad,
        };
        match seed % 9 {
            0 | 1 => script.ail(true)?,
            2 => script.ail(false)?,
            3 => script.harm(Script::delete_while_running)?,
            4 => script.harm(Script::damage_while_running)?,
            5 => script.harm(Script::damage_last_write)?,
            6 => script.go_back()?,
            _ => script.harm(Script::damage_any_files)?,
        }
        check_history(lab, &plan)
    });
    if prints {
        println!("{}", lab.trace().join("\n"));
    }
    ran.map_err(|failure| Failure { seed, ..failure })
}

struct Script<'l> {
    lab: &'l mut Lab<Cluster>,
    shared: Arc<Mutex<Shared>>,
    random: SplitMix64,
    good: Vec<NodeId>,
    bad: NodeId,
}

impl Script<'_> {
    fn ail(&mut self, hangs: bool) -> Result<(), Failure> {
        let bad = self.bad;
        let ailment = Some(Ailment { pools: "", hangs });
        self.lab.pass(2 * SECOND)?;
        // A founder without a seat would be a second bad machine.
        if lock(&self.shared).voters.len() > self.good.len() {
            self.count("a disk becomes bad during other faults");
            self.lab.afflict(bad, ailment);
            self.lab.pass(3 * SECOND)?;
            self.lab.calm();
            self.lab.pass(3 * SECOND)?;
            // The other faults may have left a second node closed.
            for id in &self.good {
                until_done(self.lab, *id, "start", async |_| Some(()))?;
            }
        } else {
            self.settle()?;
            self.lab.afflict(bad, ailment);
        }
        self.others_write()?;
        // A start does not wait for the bad machine, either.
        self.lab.switch_off(self.good[1]);
        self.lab.switch_on(self.good[1]);
        self.others_write()?;
        if hangs {
            self.stall_is_reported()?;
        }
        if self.random.below(2) == 0 {
            return self.replace();
        }
        self.lab.afflict(bad, None);
        all_futures_end(self.lab)?;
        cluster_falls_silent(self.lab)?;
        self.expect_stall(false)?;
        self.switch_off_minority();
        self.count("a stalled node votes again");
        write(self.lab, bad)?;
        read_everything(self.lab, bad)
    }

    fn stall_is_reported(&mut self) -> Result<(), Failure> {
        // A shutdown waits for the disk.
        if self.member(self.bad).node().is_none() {
            self.lab.kill(self.bad);
            self.lab.switch_on(self.bad);
        }
        self.lab.pass(3 * SECOND)?;
        self.expect_stall(true)?;
        let off = self.switch_off_minority();
        let error = until_done(self.lab, self.bad, "fail", async |client| {
            client
                .load(&KEYS[0].into(), Read::Settled, SECOND)
                .await
                .err()
        })?;
        off.into_iter().for_each(|id| self.lab.switch_on(id));
        self.demand(
            error.to_string().contains("its disk has hung"),
            format!("stall: {error}"),
        )
    }

    fn expect_stall(&mut self, is_expected: bool) -> Result<(), Failure> {
        self.lab.ids().into_iter().try_for_each(|id| {
            let says = self.member(id).node().map(|node| node.is_stalled());
            self.demand(
                says == Some(is_expected && id == self.bad),
                format!("stall: {id} says {says:?}"),
            )
        })
    }

    /// The bad machine accepts a write that a minority misses. After the damage, it meets only that
    /// minority. `damage` leaves the machine switched off.
    fn harm(&mut self, damage: fn(&mut Self) -> Result<(), Failure>) -> Result<(), Failure> {
        self.lab.pass(SECOND)?;
        self.settle()?;
        let behind = self.switch_off_minority();
        self.write_in_time(self.good[0], Some(LAST.into()))?;
        lock(&self.shared).damaged = Some(self.bad);
        damage(self)?;
        let ahead = self.good[..behind.len()].to_vec();
        ahead.iter().for_each(|id| self.lab.switch_off(*id));
        behind.iter().for_each(|id| self.lab.switch_on(*id));
        self.lab.switch_on(self.bad);
        let has_voted = until_done(self.lab, behind[0], "read", async |client| {
            let found = client.load(&KEYS[0].into(), Read::Newest, 2 * SECOND).await;
            Some(found.is_ok())
        })?;
        ahead.iter().for_each(|id| self.lab.switch_on(*id));
        self.others_write()?;
        if has_voted {
            self.count("damage is harmless");
            return read_everything(self.lab, self.bad);
        }
        self.expect_notice()?;
        self.replace()
    }

    /// The whole directory goes back by one start. `accidents::watch` checks that it never votes.
    fn go_back(&mut self) -> Result<(), Failure> {
        self.settle()?;
        self.stop()?;
        let disk = self.lab.disk(self.bad).unwrap().clone();
        let paths = FILES.map(|name| Path::new(DIRECTORY).join(name));
        let backup = paths.map(|path| (disk.bytes(&path), path));
        self.lab.switch_on(self.bad);
        self.settle()?;
        self.stop()?;
        for (older, path) in backup {
            disk.damage(&path, |bytes| *bytes = older);
        }
        lock(&self.shared).restored = Some(self.bad);
        self.lab.switch_on(self.bad);
        self.lab.pass(SECOND)?;
        self.others_write()?;
        self.replace()
    }

    fn delete_while_running(&mut self) -> Result<(), Failure> {
        let name = FILES.get(self.random.below(4) as usize);
        let path = name.map_or_else(|| DIRECTORY.into(), |name| Path::new(DIRECTORY).join(name));
        let env = self.member(self.bad).computer.env();
        env.files().remove(&path).unwrap();
        env.files().sync_directory(path.parent().unwrap()).unwrap();
        self.lab.pass(SECOND)?;
        self.expect_notice()?;
        self.stop()
    }

    /// These databases fit into redb's cache. So this does what a write does to a damaged page of a
    /// larger one: it gives changed records a valid checksum.
    fn damage_while_running(&mut self) -> Result<(), Failure> {
        self.stop()?;
        let disk = self.lab.disk(self.bad).unwrap();
        let files = disk.start(|_, _| Fate::Succeeds);
        let file = File::open(&*files, &Path::new(DIRECTORY).join(FILES[0])).unwrap();
        let database = Database::builder().create_with_backend(file).unwrap();
        let transaction = database.begin_write().unwrap();
        let records = TableDefinition::<&[u8], &[u8]>::new("records");
        let mut records = transaction.open_table(records).unwrap();
        let key = [&[0], KEYS[0].as_bytes()].concat();
        let mut value = records.remove(&key[..]).unwrap().unwrap().value().to_vec();
        if self.random.below(2) == 0 {
            change_last_value(&mut value);
            records.insert(&key[..], &value[..]).unwrap();
        }
        drop(records);
        transaction.commit().unwrap();
        drop(database);
        disk.kill();
        Ok(())
    }

    /// Random damage seldom hits the newest commit, or the file that counts it.
    fn damage_last_write(&mut self) -> Result<(), Failure> {
        self.stop()?;
        let disk = self.lab.disk(self.bad);
        let path = Path::new(DIRECTORY).join(FILES[0]);
        disk.unwrap()
            .damage(&path, |bytes| change_last_value(bytes));
        if self.random.below(3) == 0 {
            self.lab.damage(self.bad, |path| path.ends_with("commits"));
        }
        Ok(())
    }

    fn damage_any_files(&mut self) -> Result<(), Failure> {
        self.stop()?;
        let name = ["", FILES[0]][self.random.below(2) as usize];
        for _ in 0..=self.random.below(3) {
            self.lab.damage(self.bad, |path| path.ends_with(name));
        }
        Ok(())
    }

    fn stop(&mut self) -> Result<(), Failure> {
        let way = self.random.below(3);
        if way == 0 {
            self.lab.kill(self.bad);
            return Ok(());
        }
        if way == 1 {
            lock(&self.shared).closed = Some(self.bad);
            self.member(self.bad).stop_node();
        }
        // The one limit: a power cut, and damage to a commit of the second before it.
        self.lab.pass(SECOND)?;
        self.lab.switch_off(self.bad);
        lock(&self.shared).closed = None;
        Ok(())
    }

    fn expect_notice(&self) -> Result<(), Failure> {
        let is_noticed = lock(&self.shared).is_noticed;
        self.demand(is_noticed, format!("damage: {} says nothing", self.bad))
    }

    /// Ends the other faults, and waits until all nodes have met.
    fn settle(&mut self) -> Result<(), Failure> {
        self.lab.calm();
        all_futures_end(self.lab)?;
        for id in self.lab.ids() {
            write(self.lab, id)?;
        }
        cluster_falls_silent(self.lab)
    }

    fn others_write(&mut self) -> Result<(), Failure> {
        self.good
            .clone()
            .into_iter()
            .try_for_each(|id| self.write_in_time(id, None))
    }

    /// Writes `value`, or a new one.
    fn write_in_time(&mut self, id: NodeId, value: Option<Bytes>) -> Result<(), Failure> {
        let began = self.lab.outside().true_now();
        until_done(self.lab, id, "write", move |client| {
            let drawn = client.draw_write(KEYS[0].into());
            let write = Write {
                key: drawn.key,
                expected: Expected::Any,
                value: value.clone().or(drawn.value),
            };
            async move {
                let changed = client.change(&write, 3 * SECOND).await;
                matches!(changed, Ok(Changed::Applied(_))).then_some(())
            }
        })?;
        let took = self.lab.outside().true_now().since(began);
        self.demand(
            took <= 3 * SECOND,
            format!("progress: a write on {id} takes {took:?}"),
        )
    }

    /// Follows the advice of the errors, while the bad machine runs.
    fn replace(&mut self) -> Result<(), Failure> {
        let new = NodeId(9);
        self.lab.outside().add(new);
        lock(&self.shared).changes_members = true;
        change_to(self.lab, &[&self.good[..], &[new]].concat())?;
        write(self.lab, new)?;
        self.lab.switch_off(self.bad);
        cluster_falls_silent(self.lab)?;
        self.switch_off_minority();
        self.count("a bad machine is replaced");
        read_everything(self.lab, new)
    }

    /// Each quorum then needs the bad machine, or its successor.
    fn switch_off_minority(&mut self) -> Vec<NodeId> {
        let off = self.good[self.good.len() / 2..].to_vec();
        off.iter().for_each(|id| self.lab.switch_off(*id));
        off
    }

    fn member(&mut self, id: NodeId) -> Arc<Member> {
        Arc::clone(&self.lab.program().members[&id])
    }

    fn count(&self, path: &'static str) {
        self.lab.outside().count(path);
    }

    fn demand(&self, holds: bool, what: String) -> Result<(), Failure> {
        holds.then_some(()).ok_or_else(|| self.lab.failure(what))
    }
}

fn change_last_value(bytes: &mut [u8]) {
    let at = bytes.windows(LAST.len()).position(|found| found == LAST);
    bytes[at.expect("the node has accepted the value")] ^= 1;
}
