//! A majority is lost, two operators recover the cluster, and the lost members return.

use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft_node::{Index, RecoverError, RecoverFailed, Role, Status};
use quorate_raft_sim::real::lock;
use quorate_sim::Failure;

use super::{Acknowledged, Operator, member};

impl Operator<'_> {
    pub(super) fn lose_majority(&mut self) -> Result<(), Failure> {
        let mut survivors = vec![1, 2, 3, 4, 5];
        self.town().election_delay = Duration::from_millis(self.pick(&[0, 0, 0, 2_500]));
        let are_old = self.random.below(2) == 0;
        for &computer in &survivors {
            self.machine(computer, |machine| machine.has_old_directory = are_old);
            self.install(computer, &[1, 2, 3, 4, 5]);
        }
        self.lab.pass(Duration::from_secs(3))?;
        let mut lost = Vec::new();
        for left in [5, 4, 3] {
            lost.push(survivors.remove(self.random.below(left) as usize));
        }
        if self.random.below(3) == 0 {
            self.lab.calm();
            self.recover_too_early(&lost, &survivors)?;
        }
        // One survivor misses the last commands.
        let lagging = self.pick(&survivors);
        self.switch(lagging, false);
        self.pass_up_to(2_000)?;
        let has_id = |computer: &u64| {
            self.status(*computer)
                .is_some_and(|status| status.cluster.is_some())
        };
        let mut have_id = lost.iter().all(has_id);
        for &computer in &lost {
            // A new disk believes any node that calls it removed.
            let is_admitted = self
                .status(computer)
                .is_some_and(|status| status.durable > Index::ZERO);
            self.machine(computer, |machine| machine.may_end = !is_admitted);
            self.switch(computer, false);
        }
        self.switch(lagging, true);
        self.pass_up_to(1_000)?;
        let before = Vec::from_iter(
            survivors
                .iter()
                .filter_map(|computer| self.status(*computer)),
        );
        have_id &= before.len() == 2 && before.iter().all(|status| status.cluster.is_some());
        let acknowledged = self.town().acknowledged.clone();

        self.recover(&lost, &survivors)?;
        let history = self.settle(&survivors)?;
        let dropped = acknowledged
            .iter()
            .find(|done| is_safe(done, &before) && !history.contains(&done.command));
        self.check(dropped.is_none(), || {
            format!("lost: a survivor had {dropped:?}")
        })?;
        self.bring_back(&lost, &survivors, have_id)
    }

    /// One survivor has entries of the first term that the third has committed. The other has
    /// entries of the second in their place.
    pub(super) fn fork_logs(&mut self) -> Result<(), Failure> {
        let mut lost = vec![1, 2, 3, 4, 5];
        for &computer in &lost {
            self.install(computer, &lost);
        }
        self.machine(1, |machine| machine.is_patient = true);
        self.lab.calm();
        self.settle(&lost)?;
        self.appoint(&lost)?;
        self.town().island = vec![1, 4];
        self.town().starved = vec![2, 3, 5];
        self.lab.pass(Duration::from_secs(3))?;
        let newer = [2, 3, 5].into_iter().find(|computer| self.leads(*computer));
        let newer = newer.unwrap_or(5);
        self.switch(newer, false);
        self.machine(1, |machine| machine.is_patient = false);
        self.switch(1, true);
        self.town().island.clear();
        self.town().starved = vec![1, 4];
        self.lab.pass(Duration::from_secs(4))?;

        let older = if self.leads(1) { 4 } else { 1 };
        let committed = self.commands(older)?.unwrap_or_default();
        lost.retain(|computer| ![older, newer].contains(computer));
        for &computer in &lost {
            self.switch(computer, false);
        }
        self.town().starved.clear();
        self.switch(newer, true);
        self.lab.pass(Duration::from_secs(1))?;
        let last = |computer| self.status(computer).map(|status| status.last);
        if last(newer) > last(older) {
            self.count("the logs of the survivors have forked");
        }
        self.recover(&lost, &[older, newer])?;
        let history = self.settle(&[older, newer])?;
        self.check(history.starts_with(&committed), || {
            format!("lost: a survivor had applied {committed:?}")
        })
    }

    /// Two members are down, one of them the leader. The others need no recovery, even if their
    /// election takes long.
    fn recover_too_early(&mut self, lost: &[u64], survivors: &[u64]) -> Result<(), Failure> {
        let all = [lost, survivors].concat();
        self.settle(&all)?;
        let (mut down, running): (Vec<u64>, Vec<u64>) =
            all.iter().partition(|computer| self.leads(**computer));
        down.push(running[0]);
        down.iter()
            .for_each(|computer| self.switch(*computer, false));
        if self.random.below(2) == 0 {
            // After a restart, nobody remembers a leader.
            running[1..]
                .iter()
                .for_each(|computer| self.switch(*computer, true));
            let town = self.town;
            self.lab.wait_for(|_| {
                let is_down = |computer| lock(town).machines[computer].node.is_none();
                let runs = !running[1..].iter().any(is_down);
                runs.then_some(()).ok_or_else(|| "no start".to_owned())
            })?;
        }
        let node = self.node(running[1]).expect("it runs");
        let recovered = self.begin(node.recover(&Vec::from_iter(down.iter().copied().map(member))));
        let recovered = self.finish(&recovered)?;
        let is_refused = matches!(
            recovered,
            Some(Err(RecoverFailed::Refused(
                RecoverError::HasLeader { .. } | RecoverError::HasQuorum
            )))
        );
        self.check(is_refused, || {
            format!("forced: {recovered:?} while a majority runs")
        })?;
        self.count("a recovery is refused while a majority runs");
        down.iter()
            .for_each(|computer| self.switch(*computer, true));
        self.settle(&all).map(drop)
    }

    /// Tries on one or both survivors, until one of them leads both. The faults end after some
    /// attempts.
    fn recover(&mut self, lost: &[u64], survivors: &[u64]) -> Result<(), Failure> {
        let lost: Vec<NodeId> = lost.iter().copied().map(member).collect();
        for attempt in 0..30 {
            if attempt == 3 {
                self.lab.calm();
            }
            let first = self.random.below(2) as usize;
            let mut calls = Vec::new();
            for operator in 0..=self.random.below(2) as usize {
                calls.extend(
                    self.node(survivors[first ^ operator])
                        .map(|node| self.begin(node.recover(&lost))),
                );
                self.pass_up_to(300)?;
            }
            let mut successes = 0;
            for call in calls {
                let result = self.finish(&call)?;
                self.lab.outside().note(|| format!("{result:?}"));
                successes += u32::from(matches!(result, Some(Ok(_))));
                self.count(match result {
                    Some(Ok(_)) => "a cluster is recovered",
                    Some(Err(RecoverFailed::Refused(RecoverError::Behind { .. }))) => {
                        "a recovery names the newer survivor"
                    }
                    Some(Err(RecoverFailed::Refused(RecoverError::Interrupted))) => {
                        "a recovery is interrupted"
                    }
                    _ => "another recovery fails",
                });
            }
            self.check(successes <= 1, || {
                "forced twice: both operators succeed".to_owned()
            })?;
            let is_recovered = |status: Status| {
                status.role == Role::Leader
                    && status.membership.members().len() == 2
                    && status.membership_index <= status.commit
            };
            if survivors
                .iter()
                .filter_map(|computer| self.status(*computer))
                .any(is_recovered)
            {
                self.lab.calm();
                return Ok(());
            }
        }
        Err(self.lab.failure("no progress: no recovery succeeds"))
    }

    /// The lost members were not lost. If all have the old id, they commit nothing until the
    /// survivors stop.
    fn bring_back(
        &mut self,
        lost: &[u64],
        survivors: &[u64],
        have_id: bool,
    ) -> Result<(), Failure> {
        // The survivors' new id is not durable at once.
        self.lab.pass(Duration::from_secs(1))?;
        lost.iter()
            .for_each(|computer| self.switch(*computer, true));
        self.lab.pass(Duration::from_secs(3))?;
        let met = self.lab.outside().true_now();
        self.lab.pass(Duration::from_secs(4))?;
        self.settle(survivors)?;
        let is_superseded = |computer: &u64| {
            self.status(*computer)
                .is_some_and(|status| status.cluster.is_some())
        };
        if !have_id || !lost.iter().all(is_superseded) {
            return Ok(());
        }
        let acknowledged = self.town().acknowledged.clone();
        let split = acknowledged
            .iter()
            .find(|done| done.at > met && lost.contains(&done.by));
        self.check(split.is_none(), || format!("two clusters: {split:?}"))?;
        self.count("a lost majority gives way");
        survivors
            .iter()
            .for_each(|computer| self.switch(*computer, false));
        self.settle(lost).map(drop)
    }
}

/// Whether a survivor has a command on its disk, and no survivor has a later term, whose entries
/// could replace it.
fn is_safe(done: &Acknowledged, survivors: &[Status]) -> bool {
    let holds = |status: &Status| {
        status.last.term == done.position.term && status.durable >= done.position.index
    };
    let is_not_newer = |status: &Status| status.last.term <= done.position.term;
    survivors.len() == 2 && survivors.iter().any(holds) && survivors.iter().all(is_not_newer)
}
