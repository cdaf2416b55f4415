//! Several faults at once, which cost the quorum. Single steps would rarely lead to a recovery.

use quorate_raft::NodeId;

use super::{Operator, Step};
use crate::{Action, Product};

impl<P: Product> Operator<'_, P> {
    /// Uses only the enabled actions. Returns false if none of them destroys data.
    pub(super) fn break_quorum(&mut self) -> Step<bool> {
        let harms = self.enabled_of(&[Action::Lose, Action::Wipe, Action::Damage]);
        if harms.is_empty() {
            return Ok(false);
        }
        self.site.tell("an outage begins");
        // The survivors should differ in their logs, their members and their states.
        let spared = self.pick(&self.fleet());
        if self.enabled.contains(&Action::Stop) && self.random.below(4) > 0 {
            self.tell_of("stops", spared);
            self.stop(spared);
            self.note(Action::Stop);
        }
        for action in self.enabled_of(&[Action::Grow, Action::AddReplica, Action::Diverge]) {
            let any = self.pick(&self.fleet());
            let machine = self.pick(&[spared, spared, any]);
            if self.random.below(3) > 0 && self.take_on(action, machine)? {
                self.note(action);
            }
        }
        self.pass(2_500)?;
        // Most machines share one fate. The newest or any other machine may only be damaged.
        let fate = self.pick(&harms);
        let odd = [self.pick(&self.fleet()), NodeId(self.last_machine)];
        let odd = self.pick(&odd);
        for machine in self.voters() {
            if machine == spared || self.random.below(8) == 0 {
                continue;
            }
            let harm = if machine == odd && harms.contains(&Action::Damage) {
                Action::Damage
            } else {
                fate
            };
            match harm {
                Action::Lose => self.lose(machine),
                Action::Wipe => self.wipe(machine),
                _ if self.damage(machine) => {}
                _ => continue,
            }
            self.note(harm);
        }
        Ok(true)
    }

    fn enabled_of(&self, actions: &[Action]) -> Vec<Action> {
        let enabled = actions.iter().filter(|it| self.enabled.contains(it));
        enabled.copied().collect()
    }
}
