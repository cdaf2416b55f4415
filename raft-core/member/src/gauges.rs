//! The feature `metrics`: reports what a member knows beyond the status of its node.

use std::time::Duration;

use metrics::gauge;
use quorate_raft_node::ReadLevel;
use quorate_raft_node::metrics::RecorderPanics;

use crate::local::Local;

const REPORT_EVERY: Duration = Duration::from_secs(1);

/// Reports until it is dropped. `version` is that of the program.
pub(crate) async fn report(local: &Local, version: u32) {
    let node = [("node", local.roster.id().0.to_string())];
    let mut program_panics = RecorderPanics::default();
    let mut state_panics = RecorderPanics::default();
    loop {
        // This comes first, because the read can hang.
        program_panics.catch(|| {
            let help = "App::VERSION of this program.";
            gauge!(description: help, "quorate_program_version", &node).set(version);
        });
        let read = local.read_once(ReadLevel::Local, |replica, _| {
            (replica.control.version(), replica.control.sessions())
        });
        if let Ok((version, sessions)) = read.await {
            state_panics.catch(|| {
                let help = "The version that the cluster has reached.";
                gauge!(description: help, "quorate_cluster_version", &node).set(version);
                let help = "Sessions of writers that the cluster remembers.";
                gauge!(description: help, "quorate_sessions", &node).set(sessions as f64);
            });
        }
        local.link.env.sleep(REPORT_EVERY).await;
    }
}
