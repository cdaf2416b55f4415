//! Releases that change a type against the rules. The operator tries one on a canary, and rolls it
//! back. That must cost no write, and must stop no old member without naming the reason.

use quorate_raft::NodeId;

use super::{Operator, Step};
use crate::{Product, Release};

/// The time in which the old program can show what it makes of the data of the canary.
const AFTER_ROLLBACK_MS: u64 = 2_500;

impl<P: Product> Operator<'_, P> {
    /// Returns false unless all machines have the first release, and an old voter stays.
    pub(super) fn start_canary(&mut self, machine: NodeId, release: Release) -> bool {
        let status = self.site.state().machine(machine).status();
        let has_old_voter = status.is_some_and(|it| {
            let members = &it.raft.membership;
            it.raft.leader.is_some()
                && members.cluster().is_some()
                && !members.is_joint()
                && members.voters().members().len() > 1
        });
        let newer = self.machines(|it| it.setup.release != Release::First);
        if !has_old_voter || !newer.is_empty() {
            return false;
        }
        self.tell_of(&format!("tries the release {release:?} on"), machine);
        self.has_tried_release = true;
        let mut state = self.site.state();
        state.injected.has_renamed_field |= release == Release::RenamedField;
        state.machine(machine).setup.release = release;
        drop(state);
        self.boot(machine);
        true
    }

    /// Also call it before a step that can leave the canary as the only member. Its commands would
    /// then pass unchecked. Returns whether there was a canary.
    pub(super) fn roll_back(&mut self) -> bool {
        let canaries = self.machines(|it| it.setup.release.is_canary());
        for &machine in &canaries {
            self.tell_of("rolls back", machine);
            self.site.outside().count("a canary is rolled back");
            self.deploy(machine, Release::First);
        }
        !canaries.is_empty()
    }

    /// After a canary, all machines go forward. Only the new program reads a snapshot with the
    /// renamed field. And a member that was rolled back compares no responses until the next
    /// multiple of 4,096 entries, which no run reaches, or until an upgrade.
    pub(super) fn end_rollout(&mut self) -> Step {
        if self.roll_back() {
            self.pass(AFTER_ROLLBACK_MS)?;
        }
        if std::mem::take(&mut self.has_tried_release) {
            self.site.tell("upgrades all machines");
            self.site.outside().count("all machines are upgraded");
            self.release = Release::Second;
            for machine in self.machines(|_| true) {
                self.deploy(machine, Release::Second);
            }
        }
        Ok(())
    }

    fn deploy(&mut self, machine: NodeId, release: Release) {
        let mut state = self.site.state();
        let own = state.machine(machine);
        own.setup.release = release;
        own.exit = None;
        let is_on = own.is_on;
        drop(state);
        if is_on {
            self.boot(machine);
        }
    }
}
