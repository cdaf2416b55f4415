//! Leases under which a job of `quorate lease run` may be running.
//!
//! The job's wrapper learns of a release only from its next renewal. So the release of such a lease
//! ends just the renewals. The lease stays held until the wrapper reports that the job has stopped,
//! or until it expires, before which the wrapper ends the job anyway. Until then the token is the
//! newest one, so the job can still make its last fenced writes.

use super::state::Service;
use super::{Operation, Outcome};

/// What the service knows of the job under a lease.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Job {
    Running,
    /// A release waits for the end of the job.
    Released,
}

impl Service {
    /// Notes whether the job `runs`, and then runs the renewal or the release.
    pub(super) fn run_for_job(&mut self, index: u64, runs: bool, request: Operation) -> Outcome {
        // A late request of an earlier holder says nothing about the present one.
        if let Operation::Renew { name, token, .. } | Operation::Release { name, token } = &request
            && self.holds(name, *token)
        {
            if runs {
                self.jobs.entry(name.clone()).or_insert(Job::Running);
            } else if self.jobs.remove(name) == Some(Job::Released)
                && matches!(request, Operation::Renew { .. })
            {
                // This completes the release that has waited, so the renewal is refused.
                let _ = self.release(index, name.clone(), *token);
            }
        }
        self.run(index, request, None)
    }

    /// Lets the release of a grant wait for its job. Returns `false` if the grant has no job.
    pub(super) fn defer_release(&mut self, name: &str, token: u64) -> bool {
        let has_job = self.jobs.contains_key(name) && self.holds(name, token);
        if has_job {
            self.jobs.insert(name.to_owned(), Job::Released);
        }
        has_job
    }

    fn holds(&self, name: &str, token: u64) -> bool {
        let held = self.leases.get(self.now, name);
        held.is_some_and(|held| held.token.0 == token)
    }
}
