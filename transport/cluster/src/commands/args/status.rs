use clap::Parser;

use super::{ConnectArgs, RaftArgs};

/// Show how many voters may fail, what each member does, and what the cluster waits for.
///
/// It asks any member for the list of all, and then each of them. For hosts of groups, it shows the
/// lowest tolerance of all groups, and the groups that need attention.
#[derive(Clone, Debug, Parser)]
#[command(
    name = "status",
    after_help = "EXAMPLE:\n  quorate status --server 127.0.0.1:8101,127.0.0.1:8102\n  quorate \
                  status --raft 127.0.0.1:7001 --cluster bank\n\nEXIT CODES: 0 healthy; 1 there is \
                  no leader, or the cluster is paused; 2 invalid option,\nor the token was not \
                  accepted; 3 no member answered; 4 there is a leader, but a warning\nneeds \
                  attention: a member is silent or unwell, a learner does not vote yet, there \
                  are\ntwo clusters, a limit of the cluster is reached, a certificate expires \
                  within a week,\nan advertised address is wrong, or a recovery has left one \
                  voter."
)]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    pub(crate) connect: ConnectArgs,
    #[command(flatten)]
    pub(crate) raft: RaftArgs,
}
