use clap::Parser;

use super::{ConnectArgs, RaftArgs};

/// Show what each member of a cluster does, and what the cluster waits for.
///
/// It asks any member for the list of all, and then each of them.
#[derive(Clone, Debug, Parser)]
#[command(
    name = "status",
    after_help = "EXAMPLE:\n  quorate status --server 127.0.0.1:8101,127.0.0.1:8102\n  quorate \
                  status --raft 127.0.0.1:7001 --cluster bank\n\nEXIT CODES: 0 there is a leader; \
                  1 there is none, or the cluster is paused; 2 invalid option,\nor the token was \
                  not accepted; 3 no member answered; 4 there is a leader, but a voter \
                  is\nsilent, a node is of another cluster, or a member stalls, heals, has a slow \
                  disk or different data."
)]
#[non_exhaustive]
pub struct StatusArgs {
    #[allow(missing_docs)]
    #[command(flatten)]
    pub connect: ConnectArgs,
    #[command(flatten)]
    pub(crate) raft: RaftArgs,
}
