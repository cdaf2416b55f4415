//! Several faults at once, which cost the quorum. Single steps would rarely lead to a recovery.

use super::{Operator, Step};
use crate::{Action, Product};

impl<P: Product> Operator<'_, P> {
    /// Uses only the enabled actions. Returns false if none of them destroys data.
    pub(super) fn break_quorum(&mut self) -> Step<bool> {
        let harms = self.enabled_of(&[Action::Lose, Action::Wipe, Action::Damage, Action::Damage]);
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
            if self.random.below(2) == 0 && self.take(action)? {
                self.note(action);
            }
        }
        self.pass(2_000)?;
        for machine in self.voters() {
            if machine == spared || self.random.below(6) == 0 {
                continue;
            }
            let harm = self.pick(&harms);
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
