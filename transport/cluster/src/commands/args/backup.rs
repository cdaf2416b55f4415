use std::path::PathBuf;

use clap::Parser;

use super::{ClientArgs, RaftArgs};
use crate::client::seam::normalize;
use crate::serve::numbering::MAX_START;

/// Save all keys and counters of a running cluster in a file.
///
/// The file has the state at one moment, while clients go on writing. It has the idempotency keys
/// of writes, so a retry after a restore does not run again. It has no leases. Each line is JSON.
/// Only you can read the file.
///
/// While a member may still run 0.1.4, the file has no idempotency keys, so that 0.1.4 can restore
/// it. The summary then says so.
///
/// With --raft, the file is binary, and has the whole state of your program. The program itself
/// restores it, with `quorate init --raft --from` or QUORATE_RESTORE. A member without TLS needs
/// QUORATE_INSECURE_ADMIN=true.
#[derive(Clone, Debug, Parser)]
#[command(
    name = "backup",
    after_help = "EXAMPLE:\n  quorate backup --server 127.0.0.1:8101 monday.jsonl\n  quorate \
                  backup - | gzip > monday.jsonl.gz\n  quorate backup --raft 127.0.0.1:7001 \
                  --cluster bank monday.backup\n\n`quorate init --from` or `quorate restore` \
                  begins a new cluster with the file.\n\n\
                  EXIT CODES: 0 done; 1 no complete backup (an older FILE is unchanged); \
                  2 invalid option, or\naccess denied; 130 interrupted by Ctrl-C."
)]
pub(crate) struct BackupArgs {
    /// The file to write, or - for standard output. An existing file, also behind a link, is
    /// replaced when the backup is complete and checked. A pipe or a device gets the backup as it
    /// arrives, and the summary then goes to stderr.
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    /// The HTTP address of any member: HOST:PORT, or a URL with http:// or https://. With several,
    /// separated by commas, the command works while one of them is down.
    #[arg(
        long = "server",
        value_name = "ADDR",
        env = "QUORATE_SERVER",
        hide_env_values = true,
        value_delimiter = ',',
        default_value = "127.0.0.1:8101",
        value_parser = normalize
    )]
    pub(crate) servers: Vec<String>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    /// How long to retry until a current backup begins, and how long it may then stand still, in
    /// seconds. Without this option, the command ends after 2 s if no address has ever accepted a
    /// connection.
    #[arg(long, value_name = "S", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    pub(crate) timeout: u64,
    /// If no leader confirms a backup within --timeout, save the newest state that a node of
    /// --server has. It may lack acknowledged writes. The output says how old it may be, and so
    /// does the file if the node's version knows this option.
    #[arg(long)]
    pub(crate) allow_stale: bool,
    /// Take the backup from the first node that answers, even if its state was found to differ from
    /// that of the others.
    #[arg(long)]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) raft: RaftArgs,
}

/// Begin a new cluster with a backup, without running nodes.
///
/// For nodes with --init manual, use `quorate init --from` instead.
///
/// Makes the data directory of its first node. Start all nodes with the same --cluster and
/// --join, and the others with empty directories. Restore a backup only once for each cluster: two
/// nodes with the same backup are two clusters.
///
/// Nobody holds a lease in the new cluster. Its revisions and fencing tokens continue at the
/// wall clock time in microseconds. So with a correct clock, they are larger than all of the old
/// cluster, and of earlier restores.
///
/// If a signal ends the restore, no node starts on the directory. Run the restore again.
#[derive(Clone, Debug, Parser)]
#[command(
    name = "restore",
    after_help = "EXAMPLE:\n  quorate restore monday.jsonl --id 1 --data ./new1 --cluster new\n  \
                  quorate serve --id 1 --data ./new1 --cluster new --listen 127.0.0.1:7201 --http \
                  127.0.0.1:8201 \\\n      --join 127.0.0.1:8202 &\n  quorate serve --id 2 --data \
                  ./new2 --cluster new --listen 127.0.0.1:7202 --http 127.0.0.1:8202 \\\n      \
                  --join 127.0.0.1:8201\n\nEXIT CODES: 0 done; 1 nothing was restored; 2 invalid option."
)]
pub(crate) struct RestoreArgs {
    /// The file of `quorate backup`, or - for standard input.
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    /// FILE is the data directory of a stopped node with a damaged log. Restore its intact part,
    /// and lose the writes after the damage. That directory stays unchanged.
    #[arg(long)]
    pub(crate) accept_data_loss: bool,
    /// Restore that directory even if its node has diverged from the others.
    #[arg(long, requires = "accept_data_loss")]
    pub(crate) force: bool,
    /// The --id of the first node.
    #[arg(long, value_name = "N")]
    pub(crate) id: u64,
    /// The data directory of this node. It may exist, but must not have the data of a node. If root
    /// restores, the files get the owner of the directory.
    #[arg(long, value_name = "DIR")]
    pub(crate) data: PathBuf,
    /// The name of the new cluster, for --cluster of all its nodes. Default: the old name with a
    /// random suffix.
    ///
    /// Do not reuse the old name while a node of the old cluster runs, or may be started again: it
    /// could take over nodes of the new cluster. With TLS, the nodes need certificates with the new
    /// name.
    #[arg(long, value_name = "NAME")]
    pub(crate) cluster: Option<String>,
    /// Continue the revisions and fencing tokens above this number, if the clock is behind it. If
    /// it is ahead of the clock, later restores need a larger one.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(..=MAX_START))]
    pub(crate) after: Option<u64>,
}
