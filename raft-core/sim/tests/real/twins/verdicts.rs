//! A learner is removed and added again, and then hears that it was removed. It must not end.

use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft_node::MembershipChange;
use quorate_raft_sim::real::lock;
use quorate_sim::Failure;

use super::Operator;

const VOTERS: [u64; 3] = [1, 2, 3];
const ALL: [u64; 4] = [1, 2, 3, 4];
const LEARNER: NodeId = NodeId(4);

/// Longer than a removed member waits for its end.
const DOUBT: Duration = Duration::from_secs(4);

impl Operator<'_> {
    pub(super) fn outdate_verdict(&mut self) -> Result<(), Failure> {
        let is_deposed = self.random.below(2) == 0;
        VOTERS.iter().for_each(|id| self.install(*id, &VOTERS));
        self.machine(1, |machine| machine.is_patient = is_deposed);
        self.install(4, &[]);
        self.lab.calm();
        self.insist(&VOTERS, |change| change.learner(LEARNER))?;
        self.settle(&ALL)?;
        let town = self.town;
        self.lab.wait_for(|_| {
            let has_id = !lock(town).machines[&4].ids.is_empty();
            has_id
                .then_some(())
                .ok_or_else(|| "no id: computer 4".to_owned())
        })?;
        self.lab.pass(Duration::from_secs(1))?;
        self.switch(4, false);
        self.insist(&VOTERS, |change| change.remove(LEARNER))?;
        if is_deposed {
            self.meet_deposed_leader()?;
        } else {
            self.delay_verdict()?;
        }
        self.check_whole(&ALL)
    }

    fn insist(
        &mut self,
        among: &[u64],
        change: fn(MembershipChange) -> MembershipChange,
    ) -> Result<(), Failure> {
        for _ in 0..60 {
            if self.change(among, change)? {
                return Ok(());
            }
        }
        Err(self.lab.failure("no progress: the members do not change"))
    }

    fn meet_deposed_leader(&mut self) -> Result<(), Failure> {
        self.appoint(&VOTERS)?;
        self.town().island = vec![1, 4];
        self.insist(&[2, 3], |change| change.learner(LEARNER))?;
        self.switch(4, true);
        self.lab.pass(DOUBT)?;
        if self.leads(1) {
            self.count("a member meets a leader that has missed its return");
        }
        self.town().island.clear();
        Ok(())
    }

    fn delay_verdict(&mut self) -> Result<(), Failure> {
        self.town().deaf = Some(4);
        self.switch(4, true);
        self.lab.pass(DOUBT)?;
        self.insist(&VOTERS, |change| change.learner(LEARNER))?;
        self.switch(4, true);
        self.lab.pass(DOUBT)?;
        self.town().are_verdicts_due = true;
        self.lab.pass(DOUBT)?;
        self.town().deaf = None;
        Ok(())
    }
}
