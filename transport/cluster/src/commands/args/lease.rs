use std::ffi::OsString;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Parser, Subcommand};

use super::kv::lease;
use super::{ConnectArgs, LevelArgs};
use crate::service::Guard;

/// Hold locks that expire.
///
/// Each grant of a lease has a larger token than all before. Writes with
/// `quorate kv put --lease NAME:TOKEN` fail after somebody else got the lease.
#[derive(Clone, Debug, Parser)]
#[command(
    name = "lease",
    arg_required_else_help = true,
    after_help = "EXAMPLES:\n  quorate lease run backup -- ./backup.sh      run a command on one \
                  machine at a time\n  quorate lease list                           show who \
                  holds which lease\n\nEXIT CODES: 0 done; 1 refused: somebody else holds the \
                  lease, or nobody does; 2 invalid option;\n3 the cluster did not answer, and \
                  nothing was changed; 4 the change may have happened."
)]
pub(crate) struct LeaseArgs {
    #[command(subcommand)]
    pub(crate) command: LeaseCommand,
    #[command(flatten)]
    pub(crate) connect: ConnectArgs,
}

/// The subcommands of `quorate lease`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum LeaseCommand {
    /// List the leases that somebody holds.
    #[command(after_help = "EXAMPLE:\n  quorate lease list")]
    List {
        /// Only leases that begin with this text.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
        #[command(flatten)]
        level: LevelArgs,
    },
    /// Show who holds a lease.
    #[command(after_help = "EXAMPLE:\n  quorate lease show backup")]
    Show {
        /// The lease.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
        #[command(flatten)]
        level: LevelArgs,
    },
    /// Acquire a lease, and print it as NAME:TOKEN.
    #[command(
        after_help = "EXAMPLE: write a key only until somebody else gets the lease\n  export \
                      QUORATE_LEASE=$(quorate lease acquire backup --ttl 60)\n  quorate kv put \
                      last-backup monday\n  quorate lease release $QUORATE_LEASE"
    )]
    #[command(mut_arg("hold", |hold| hold.hide(true)))]
    #[command(mut_arg("linger", |linger| linger.hide(true)))]
    Acquire(AcquireArgs),
    /// Extend a lease.
    #[command(after_help = "EXAMPLE:\n  quorate lease renew backup:7 --ttl 60")]
    Renew {
        /// The lease, as `quorate lease acquire` has printed it.
        #[arg(value_name = "NAME:TOKEN", value_parser = lease)]
        lease: Guard,
        /// How long the lease lasts from now, in seconds.
        #[arg(long, value_name = "S", default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=600))]
        ttl: u64,
    },
    /// End a lease early.
    ///
    /// If a job of `quorate lease run` holds the lease, the renewals end. `lease run` notices that
    /// at its next renewal, and ends the job. The next holder gets the lease when the job has
    /// stopped, or when the lease expires. This command does not wait for that.
    ///
    /// Any other lease is free at once, although its holder may still run. That includes the jobs
    /// of 0.1.4, and all jobs while a node may still run 0.1.4. To avoid an overlap, end the
    /// holder's process first.
    #[command(after_help = "EXAMPLE:\n  quorate lease release backup:7")]
    Release {
        /// The lease, as `quorate lease acquire` has printed it.
        #[arg(value_name = "NAME:TOKEN", value_parser = lease)]
        lease: Guard,
    },
    /// Run a command while the lease is held.
    ///
    /// The lease is renewed until the command and all that it has started have ended, and then
    /// released. The command finds the lease in QUORATE_LEASE, so its `quorate kv put` fails after
    /// somebody else got the lease.
    ///
    /// SIGINT, SIGTERM and SIGQUIT are passed on to all its processes. Other signals, such as
    /// SIGHUP for a reload, go to the command alone, unless it has ended or dies of them. Under
    /// systemd, set KillMode=mixed, or the processes get SIGTERM twice.
    ///
    /// A second process, lease-watchdog, ends these processes before the lease expires: if it
    /// cannot be renewed or was released, or if `quorate` is killed or stopped. They get SIGTERM,
    /// and SIGKILL a fifth of --ttl later. The lease is not renewed while the command is stopped,
    /// as after Ctrl-Z.
    ///
    /// The command can outlive its lease if `quorate` and lease-watchdog are both killed or
    /// stopped, if the machine is paused or sleeps, or if the kernel cannot end a process.
    /// Processes of other users (sudo), and work that a server does for the command (ssh, docker),
    /// cannot be ended. Processes that leave the command's process group are found only on Linux,
    /// if /proc shows them. Only the fencing token protects data in all these cases.
    #[command(
        after_help = "EXAMPLE: a cron job on several machines, which runs once if they start it \
                      within 5 minutes\n  quorate lease run --hold 300 backup -- \
                      ./backup.sh\n\nEXIT CODES: that of the command, or 128 and the number of \
                      its signal; 2 invalid option or token;\n124 somebody else holds the lease, \
                      or it was lost while the command ran; 125 another failure, such\nas a \
                      cluster that does not answer; 126 the command cannot be started; 127 it \
                      does not exist."
    )]
    Run {
        #[command(flatten)]
        lease: AcquireArgs,
        /// The command and its arguments.
        #[arg(
            required = true,
            trailing_var_arg = true,
            allow_hyphen_values = true,
            value_name = "COMMAND"
        )]
        command: Vec<OsString>,
    },
}

/// Which lease to acquire.
#[derive(Args, Clone, Debug)]
pub(crate) struct AcquireArgs {
    /// The lease.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) name: String,
    /// How long the lease lasts unless it is renewed, in seconds.
    #[arg(long, value_name = "S", default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=600))]
    pub(crate) ttl: u64,
    /// Who holds the lease, for others to see. Default: the user and the machine.
    #[arg(long, value_name = "TEXT")]
    pub(crate) owner: Option<String>,
    /// How long to wait while somebody else holds the lease or the cluster does not answer, in
    /// seconds. Waiters are served in order.
    #[arg(long, value_name = "S", default_value_t = 0)]
    pub(crate) wait: u64,
    /// Keep the lease for at least this long after its grant, in seconds, even if the command ends
    /// earlier. The lease then expires, at most --ttl later. Without this option, a short command
    /// may run once on each machine.
    #[arg(long, value_name = "S", value_parser = clap::value_parser!(u64).range(1..=600))]
    pub(crate) hold: Option<u64>,
    /// End the processes that outlive the command by this long, in seconds. They get SIGTERM, and
    /// SIGKILL a fifth of --ttl later. Default: wait for them, and keep the lease.
    #[arg(long, value_name = "S")]
    pub(crate) linger: Option<u64>,
}
