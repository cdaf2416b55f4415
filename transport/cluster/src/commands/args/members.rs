use std::path::PathBuf;

use clap::{Parser, Subcommand};

use super::{ClientArgs, RaftArgs};

/// List or change the members of a running cluster.
///
/// Each command prints the members. A change is complete when the command ends with exit code 0. It
/// can be repeated.
#[derive(Clone, Debug, Parser)]
#[command(
    name = "members",
    after_help = "EXAMPLES:\n  quorate members                    list the members\n  quorate \
                  members remove 3           remove node 3\n  quorate members replace 2 4        \
                  let node 4 take the place of node 2\n\nTo add a member, start it with `quorate \
                  serve --join ADDR`. It adds itself.\n\nEXIT CODES: 0 done; 1 refused, or no \
                  answer; 2 invalid option, or the token was not accepted."
)]
pub(crate) struct MembersArgs {
    /// `None` lists the members.
    #[command(subcommand)]
    pub(crate) command: Option<MembersCommand>,
    /// The HTTP address of any member, or of several, separated by commas: HOST:PORT, or a URL with
    /// http:// or https://.
    #[arg(
        long,
        value_name = "ADDR",
        env = "QUORATE_SERVER",
        hide_env_values = true,
        default_value = "127.0.0.1:8101",
        global = true
    )]
    pub(crate) server: String,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    /// How long to retry until the cluster answers and the change is complete, in seconds. Without
    /// this option, the command ends after 2 s if no address has ever accepted a connection.
    #[arg(long, value_name = "S", default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=3_600), global = true)]
    pub(crate) timeout: u64,
    /// For `recover`: the ids of the lost members, separated by commas. The recovery is refused if
    /// others do not answer.
    #[arg(long, value_name = "ID", value_delimiter = ',', global = true)]
    pub(crate) lost: Option<Vec<u64>>,
    /// Print the members as JSON.
    #[arg(long, global = true)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) raft: RaftArgs,
}

/// The subcommands of `quorate members`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum MembersCommand {
    /// List the members. This is the default.
    #[command(after_help = "EXAMPLE:\n  quorate members list --json")]
    List,
    /// Add a node before it is started. `quorate serve --join` does this itself.
    ///
    /// With --raft, the command waits until the new member runs and votes.
    #[command(
        after_help = "EXAMPLE:\n  quorate members add 4 --address 127.0.0.1:7104 --http \
                      127.0.0.1:8104"
    )]
    Add {
        /// The --id of the new node.
        id: u64,
        /// The address at which the other members reach the new node.
        #[arg(long, value_name = "HOST:PORT")]
        address: String,
        /// The address at which clients reach the new node.
        #[arg(long, value_name = "HOST:PORT|URL")]
        http: Option<String>,
    },
    /// Make a read replica a voter, or wait until a new member has caught up and votes.
    #[command(after_help = "EXAMPLE:\n  quorate members promote 4")]
    Promote {
        /// The --id of the member.
        id: u64,
    },
    /// Remove a member. Its process exits.
    ///
    /// If the leader has never reached a new node, stop that node before you remove it. It has no
    /// data and does not learn of its removal, so it can join again.
    #[command(after_help = "EXAMPLE:\n  quorate members remove 3")]
    Remove {
        /// The --id of the member.
        id: u64,
    },
    /// Let a new member vote instead of an old one, in one step.
    ///
    /// First start the new node with `quorate serve --join`.
    #[command(after_help = "EXAMPLE:\n  quorate members replace 2 4")]
    Replace {
        /// The --id of the member to remove.
        old: u64,
        /// The --id of the new member.
        new: u64,
    },
    /// Go on with the members that answer, when a majority is lost for good.
    ///
    /// Start all remaining nodes first. Without --accept-data-loss, the command changes nothing. It
    /// prints the plan with the command to run next, and exits with code 2.
    ///
    /// The recovery is refused if a majority works, if a lost member answers with its data, if no
    /// data is left, or if another node has newer data than the node at --server, which must be one
    /// address. Without --lost, all members that do not answer count as lost. Once the node has
    /// answered, the command waits for the result for at least 90 s.
    ///
    /// The revisions of lost writes are given to new ones. So watchers must list the keys again,
    /// and clients must read a key again before they send `If-Match`. New fencing tokens are larger
    /// than all earlier ones.
    ///
    /// With --raft, a member without TLS needs QUORATE_INSECURE_ADMIN=true.
    #[command(
        after_help = "EXAMPLE:\n  quorate members recover --server 127.0.0.1:8101 --lost 2,3 \
                      --accept-data-loss"
    )]
    Recover {
        /// Recover, and accept that writes are lost which only the lost members had.
        #[arg(long)]
        accept_data_loss: bool,
    },
    /// Hand over the leadership.
    #[command(after_help = "EXAMPLE:\n  quorate members transfer 2")]
    Transfer {
        /// The next leader. Default: the voter that can lead soonest.
        id: Option<u64>,
    },
    /// Compare the states of all members. Needs --raft.
    ///
    /// The exit code is 1 if they differ, and 3 if they cannot be compared. A read replica that
    /// does not answer is skipped. A member is marked as diverged only if a quorum agrees on
    /// another state.
    #[command(after_help = "EXAMPLE:\n  quorate members verify --raft 127.0.0.1:7001")]
    Verify,
    /// Switch a cluster that quorate-raft 0.1.0 has bootstrapped to the newest encoding. Needs
    /// --raft.
    #[command(after_help = "EXAMPLE:\n  quorate members upgrade-encoding --raft 127.0.0.1:7001")]
    UpgradeEncoding,
    /// Let a diverged member serve again, if you know that its state is right.
    ///
    /// A diverged member hands over the leadership, and sends no snapshot or backup. Usually, you
    /// replace it instead. If a quorum outvotes it again, it counts as diverged again. The
    /// command also makes a member stop reporting a tie.
    #[command(after_help = "EXAMPLE:\n  quorate members clear-diverged 2")]
    ClearDiverged {
        /// The --id of the member. It must answer.
        id: u64,
    },
    /// Make a member a read replica, which serves reads and never votes.
    #[command(after_help = "EXAMPLE:\n  quorate members demote 4")]
    Demote {
        /// The --id of the member.
        id: u64,
    },
    /// Let a node that a recovery has given up start again. Works offline, on its directory.
    ///
    /// First stop all nodes of the recovered cluster, or there will be two clusters (split brain).
    /// Run this command for each node that was given up, and start these nodes. The others then
    /// join on empty directories. All writes since the recovery are lost.
    #[command(after_help = "EXAMPLE:\n  quorate members undo-recovery ./n1")]
    UndoRecovery {
        /// The data directory of `quorate serve`, or of a program on quorate-raft.
        #[arg(value_name = "DIR")]
        directory: PathBuf,
    },
}
