use std::path::PathBuf;

use clap::Parser;

use super::{ConnectArgs, RaftArgs};
use crate::serve::numbering::MAX_START;

/// Bootstrap a cluster of nodes that wait with --init manual, or restore a backup into them.
///
/// Run it once, when all nodes have started. Never run it from a job that repeats: after the loss
/// of all disks, it would create an empty cluster in place of a restore.
///
/// Exactly --nodes nodes must answer at the addresses of their --join, and all must be empty. The
/// command waits for that, by default for 60 s, and returns when all of them vote. If a cluster
/// exists, it changes nothing.
#[derive(Clone, Debug, Parser)]
#[command(
    name = "init",
    after_help = "EXAMPLES:\n  quorate init --nodes 3 --server 127.0.0.1:8101\n  quorate init \
                  --nodes 3 --from /backups/monday.jsonl\n  quorate init --nodes 3 --raft \
                  127.0.0.1:7001 --cluster bank\n\nEXIT CODES: 0 the cluster takes writes, \
                  whether it is new or not; 1 nothing was created, and\na retry does not help, as \
                  for --from beside a cluster; 2 invalid option, or the token was not\naccepted; \
                  3 nothing was created in time; 4 the cluster may exist, or not all nodes vote \
                  yet."
)]
pub(crate) struct InitArgs {
    /// The exact number of all nodes. Each becomes a voter.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_024))]
    pub(crate) nodes: u32,
    /// Begin with this file of `quorate backup`. The node with the lowest id reads it on its own
    /// machine, so send the command to that node. Nobody holds a lease in the new cluster. Its
    /// revisions and fencing tokens continue at the wall clock in microseconds.
    #[arg(long, value_name = "BACKUP")]
    pub(crate) from: Option<PathBuf>,
    /// Continue the revisions and fencing tokens above this number, if the clock is behind it. If
    /// it is ahead of the clock, later restores need a larger one.
    #[arg(long, value_name = "N", requires = "from", value_parser = clap::value_parser!(u64).range(..=MAX_START))]
    pub(crate) after: Option<u64>,
    #[command(flatten)]
    pub(crate) connect: ConnectArgs,
    #[command(flatten)]
    pub(crate) raft: RaftArgs,
}
