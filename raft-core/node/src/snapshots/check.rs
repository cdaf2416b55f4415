//! The worker that lets a state write a snapshot which goes nowhere.

use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;

use super::SaveReport;
use crate::Frozen;
use crate::work::{Ended, Pool, Reported, Reports, Work, Worker};

/// Reports [`SaveReport::Checked`], or a panic. The worker ends with this job, so an idle group
/// keeps nothing of it. It uses no file, so a member that stops need not wait for it.
pub(crate) fn check_state(state: Frozen, pool: &Pool, done: Reports<SaveReport>) {
    let check = Check(Arc::clone(&done));
    Worker::start(check, pool, Arc::new(Check(done))).send(state);
}

struct Check(Reports<SaveReport>);

impl Work for Check {
    type Job = Frozen;

    const NAME: &'static str = "snapshot";
    const IS_QUICK_TO_DROP: bool = true;

    fn take(&mut self, state: Frozen) -> ControlFlow<()> {
        let written = state.write_to(&mut io::sink());
        self.0.report(SaveReport::Checked(written));
        ControlFlow::Continue(())
    }
}

impl Reported<Ended> for Check {
    fn report(&self, ended: Ended) {
        if let Some(fault) = ended.panic {
            self.0.report(SaveReport::Failed(fault));
        }
    }
}
