//! Situations that few seeds reach by chance. All checks of the random runs apply.

use std::sync::Arc;

use quorate_clocks::NodeId;
use quorate_raft_node::{Membership, ReadLevel, RecoverError, Term, Transition};
use quorate_raft_sim::Plan;
use quorate_raft_sim::real::{Report, lock};
use quorate_sim::Failure;

use super::handle::{Answer, Change};
use super::record::{ends_before_seat, has_commands};
use super::{LEADERLESS_MS, LOOK_MS, Operator, PATIENCE_MS, Product, Setup, operate};

const N1: NodeId = NodeId(1);
const N2: NodeId = NodeId(2);
const N3: NodeId = NodeId(3);
const N4: NodeId = NodeId(4);
const N5: NodeId = NodeId(5);

/// A member joins while n1 is off, and loses its log. Only these two survive.
pub(crate) fn unknown_member(seed: u64, plan: &Plan) -> Result<Report, Failure> {
    on_cluster(Setup::new(seed, plan, Product::Node), plan, |operator| {
        operator.hands.boot(N1, None);
        let learner = operator.add_learner()?;
        operator.await_write(learner)?;
        operator.lose(&[N2, N3]);
        operator.destroy_log(learner);
        operator.require_settled()
    })
}

/// n1 misses a command. Of the members that have it, one is lost, and one loses its log.
pub(crate) fn dropped_commands(seed: u64, plan: &Plan) -> Result<Report, Failure> {
    on_cluster(Setup::new(seed, plan, Product::Member), plan, |operator| {
        operator.hands.boot(N1, None);
        // The calls that n1 may know of end first.
        operator.hands.lab.pass(LEADERLESS_MS)?;
        operator.await_write(N2)?;
        operator.lose(&[N3]);
        operator.destroy_log(N2);
        operator.require_settled()
    })
}

/// Only the state on the disk of n2 has the last commands. n1 recovers only without n2.
pub(crate) fn state_ahead(seed: u64, plan: &Plan) -> Result<Report, Failure> {
    let run = |product| {
        let setup = Setup {
            is_on_disk: true,
            ..Setup::new(seed, plan, product)
        };
        on_cluster(setup, plan, |operator| {
            operator.leave_state_ahead()?;
            match operator.call_recover(N1, None)? {
                Answer::Refused(why) if why.contains("n2 has") => {}
                answer => return Err(operator.stuck(&format!("overlooked: {answer:?}"))),
            }
            operator.lose(&[N2]);
            operator.require_settled()
        })
    };
    run(Product::Node)?;
    run(Product::Member)
}

/// A forced change drops the commands of such a state. Its member must not read them as current.
pub(crate) fn read_of_dropped_state(seed: u64, plan: &Plan) -> Result<Report, Failure> {
    let setup = Setup {
        is_on_disk: true,
        // n2 gets one entry in each round trip, so the read is confirmed before the last one.
        tune: |options| {
            options.snapshot_every = 0;
            options.raft.max_append_bytes = 1;
            options.raft.max_bytes_in_flight = 1;
        },
        ..Setup::new(seed, plan, Product::Node)
    };
    on_cluster(setup, plan, |operator| {
        operator.leave_state_ahead()?;
        lock(&operator.setup.record).recovered_from = Some(Term::ZERO);
        lock(&operator.setup.record).leaving.insert(N2);
        let handle = operator.handle(N2).expect("n2 runs");
        let alone = Membership::of_voters([N1]).unwrap();
        lock(&operator.setup.record).forced = Some(alone.with_learners([N2]).unwrap());
        operator.hands.boot(N1, Some(0));
        operator.wait("no leader", 1, &|_| handle.status().raft.leader.is_some())?;
        let read = async move { handle.read(ReadLevel::Anywhere).await.is_some() };
        if operator.hands.call(N2, read)? != Some(false) {
            return Err(operator.stuck("lost: n2 reads dropped commands"));
        }
        operator.hands.count("a dropped state refuses a read");
        Ok(())
    })
}

/// The cluster shrinks to n1, which then loses its log.
pub(crate) fn damaged_sole_voter(seed: u64, plan: &Plan) -> Result<Report, Failure> {
    on_cluster(Setup::new(seed, plan, Product::Member), plan, |operator| {
        for id in [N2, N3] {
            operator.commit(Change::Remove(id), &|members| !members.contains(id))?;
        }
        operator.await_write(N1)?;
        operator.lose(&[N2, N3]);
        operator.destroy_log(N1);
        assert!(operator.settle()?.is_break());
        Ok(())
    })
}

/// All voters are lost while a learner catches up. The learner has the entry that adds it, and
/// lacks the entry that records its disk.
pub(crate) fn log_without_seat(seed: u64, plan: &Plan) -> Result<Report, Failure> {
    let product = [Product::Host, Product::Node][(seed % 2) as usize];
    let setup = Setup {
        // The learner gets one entry in each round trip.
        tune: |options| {
            options.snapshot_every = 0;
            options.raft.max_append_bytes = 1;
            options.raft.max_bytes_in_flight = 1;
        },
        ..Setup::new(seed, plan, product)
    };
    on_cluster(setup, plan, |operator| {
        let id = operator.new_id();
        operator.commit(Change::AddLearner(id), &|members| members.contains(id))?;
        // The learner is admitted with a later membership, and commands lie between the two.
        operator.hands.lab.pass(8_000)?;
        operator.commit(Change::Remove(N3), &|members| !members.contains(N3))?;
        operator.install(id);
        operator.wait("no log without a seat", 1, &|operator| {
            let status = operator.status(id);
            status.is_some_and(|it| has_commands(&it.raft) && ends_before_seat(&it))
        })?;
        operator.lose(&[N1, N2, N3]);
        assert!(operator.settle()?.is_break());
        Ok(())
    })
}

/// The `Admin` of n1 recovers the cluster, misses the next recovery, and makes the third.
pub(crate) fn three_recoveries(seed: u64, plan: &Plan) -> Result<Report, Failure> {
    on_cluster(Setup::new(seed, plan, Product::Member), plan, |operator| {
        let admin = operator.handle(N1).expect("n1 runs");
        operator.recover_on(N1, &[N2, N3])?;
        // Two survivors are no majority of four voters.
        let mut added = Vec::new();
        for _ in 0..3 {
            let id = operator.add_learner()?;
            let promote = Change::Promote { id, replaces: None };
            operator.commit(promote, &|members| members.is_voter(id))?;
            added.push(id);
        }
        operator.recover_on(added[0], &added[1..])?;
        operator.recover_on(N1, &added[..1])?;
        // A restart would have created another `Admin`.
        if operator
            .handle(N1)
            .is_some_and(|it| Arc::ptr_eq(&it, &admin))
        {
            operator.hands.count("an admin misses a recovery");
        }
        operator.require_settled()
    })
}

/// A learner replaces n5 while n4 and n5 are off, and has the newest log of these three survivors.
/// Only n4 hears the learner, and n4 has lost its log. The operator asks n5 first.
pub(crate) fn unnamed_learner(seed: u64, plan: &Plan) -> Result<Report, Failure> {
    let plan = &Plan { nodes: 5, ..*plan };
    on_cluster(Setup::new(seed, plan, Product::Node), plan, |operator| {
        operator.hands.boot(N5, None);
        operator.destroy_log(N4);
        operator.commit(Change::Remove(N5), &|members| !members.contains(N5))?;
        let learner = operator.add_learner()?;
        operator.await_write(learner)?;
        operator.lose(&[N1, N2, N3]);
        operator.start_all();
        operator.hands.lab.pass(LEADERLESS_MS)?;
        for id in [N4, N5] {
            let raft = operator.status(id).expect("the member runs").raft;
            assert!(!raft.membership.contains(learner) && !raft.remembered.contains(&learner));
            assert_eq!(raft.lost.is_some(), id == N4);
        }
        let advice = RecoverError::Behind { newer: learner }.to_string();
        match operator.call_recover(N5, None)? {
            Answer::Refused(why) if why.contains(&advice) => {}
            answer => return Err(operator.stuck(&format!("overlooked: {answer:?}"))),
        }
        operator.hands.count("a refusal names an unknown learner");
        operator.require_settled()
    })
}

/// Runs a script after all initial members have written.
fn on_cluster(
    setup: Setup,
    plan: &Plan,
    script: fn(&mut Operator<'_, '_>) -> Result<(), Failure>,
) -> Result<Report, Failure> {
    operate(setup, plan, None, |operator| {
        (1..=plan.nodes).for_each(|id| operator.install(NodeId(id)));
        operator.require_settled()?;
        script(operator)
    })
}

impl Operator<'_, '_> {
    fn require_settled(&mut self) -> Result<(), Failure> {
        if self.settle()?.is_break() {
            return Err(self.stuck("needs a restore"));
        }
        Ok(())
    }

    fn wait(
        &mut self,
        failure: &str,
        step_ms: u64,
        is_done: &dyn Fn(&Self) -> bool,
    ) -> Result<(), Failure> {
        for _ in 0..PATIENCE_MS / step_ms {
            if is_done(self) {
                return Ok(());
            }
            self.hands.lab.pass(step_ms)?;
        }
        Err(self.stuck(failure))
    }

    fn await_write(&mut self, id: NodeId) -> Result<(), Failure> {
        let record = &self.setup.record;
        lock(record).have_written.clear();
        self.wait("no write", LOOK_MS, &|_| {
            lock(record).have_written.contains(&id)
        })
    }

    /// Asks for a change until the committed membership shows it.
    fn commit(
        &mut self,
        change: Change,
        shows: &dyn Fn(&Membership) -> bool,
    ) -> Result<(), Failure> {
        self.wait("no change", LOOK_MS, &|operator| {
            operator.leader().is_some_and(|leader| {
                let is_shown = shows(&leader.membership);
                if !is_shown {
                    operator.ask(leader.id, change, Transition::Shortest);
                }
                is_shown && leader.membership_index <= leader.commit
            })
        })
    }

    fn add_learner(&mut self) -> Result<NodeId, Failure> {
        let id = self.new_id();
        self.commit(Change::AddLearner(id), &|members| members.contains(id))?;
        self.install(id);
        Ok(id)
    }

    fn lose(&mut self, ids: &[NodeId]) {
        ids.iter().for_each(|id| self.retire(*id));
    }

    /// Kills a member, and overwrites its segments and snapshots. The member stays off.
    fn destroy_log(&mut self, id: NodeId) {
        let process = self.hands.process(id).expect("the member runs");
        let before = self.status(id).expect("the member runs").raft;
        lock(&self.setup.record).note_damage(before);
        self.hands.lab.kill(id);
        for (path, bytes) in process.disk().sizes() {
            let name = path.to_string_lossy();
            if bytes.is_some() && (name.contains("segment") || name.contains("snapshot")) {
                process.disk().damage(&path, |bytes| bytes.fill(0));
            }
        }
        self.hands.boot(id, None);
    }

    /// n1 misses commands, n3 is lost, and n2 keeps them only in its state.
    fn leave_state_ahead(&mut self) -> Result<(), Failure> {
        self.hands.boot(N1, None);
        self.hands.lab.pass(3 * LEADERLESS_MS)?;
        self.await_write(N2)?;
        self.lose(&[N3]);
        self.destroy_log(N2);
        self.start_all();
        self.hands.lab.pass(LEADERLESS_MS)?;
        let log = self.status(N1).expect("n1 runs").raft.last;
        assert!(self.status(N2).expect("n2 runs").state_ahead > Some(log));
        Ok(())
    }

    /// Loses members, and requires that `survivor` gives the cluster a new id.
    fn recover_on(&mut self, survivor: NodeId, lost: &[NodeId]) -> Result<(), Failure> {
        self.await_write(survivor)?;
        let before = self.status(survivor).expect("the member runs").raft.cluster;
        self.lose(lost);
        self.hands.lab.pass(LEADERLESS_MS)?;
        self.recovers_on = Some(survivor);
        assert!(self.recover()?.is_continue());
        self.recovers_on = None;
        let after = self.status(survivor).expect("the member runs").raft;
        assert_eq!(after.previous_cluster, before);
        Ok(())
    }
}
