//! The control state of a cluster that begins from a backup.

use super::{ControlState, SessionId};

impl ControlState {
    /// Forgets the callers and members of the old cluster. New fencing tokens are above `token`.
    pub(crate) fn restore(&mut self, token: u64) {
        // The backup lacks the later writes of a session, so their retries must not run.
        for id in std::mem::take(&mut self.keys).into_keys() {
            let _ = self.sessions.close(self.sessions.now(), SessionId(id));
        }
        self.announced.clear();
        self.token = token;
        self.found(self.version);
    }
}
