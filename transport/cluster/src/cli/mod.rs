//! The command line.
//!
//! # Exit codes
//!
//! The `--help` of each command lists its exit codes. These cases are rarer:
//!
//! - After Ctrl-C, `lease`, `backup` and `demo` die of SIGINT, so that a script stops. A shell
//!   reports 130.
//! - `serve` exits with 2 for an unusable token file, and with 6 if it fails while it stops. After
//!   4 or 7, a restart does not help.
//! - `init` exits with 1 if a cluster exists, but has no leader.
//! - `status` asks again after 2 s if only the leader reaches a voter.
//! - If the answer cannot be printed, `status` exits with 1. `kv` and `lease` exit with 1 after a
//!   read, and with 4 after a write.

mod completions;
mod parse;
pub(crate) mod run;
mod secrets;
mod variables;

use clap::{Parser, Subcommand};

use self::completions::CompletionsArgs;
use crate::commands::args::{
    BackupArgs, CertsArgs, InitArgs, KvArgs, LeaseArgs, MembersArgs, RestoreArgs, StatusArgs,
};
use crate::serve::args::ServeArgs;
use crate::tools::check::args::CheckArgs;
use crate::tools::demo::args::{DemoArgs, HolderArgs};
use crate::tools::replay::ReplayArgs;
use crate::tools::sim::args::SimArgs;

/// A replicated key-value and lock service, with tools that attack, simulate and check it.
///
/// Without a command, it runs the demo: three real nodes on this machine serve real clients while
/// the leader is killed, cut off and frozen. Then the demo checks whether the service kept its
/// promises.
#[derive(Debug, Parser)]
#[command(
    name = "quorate",
    version = concat!(env!("CARGO_PKG_VERSION"), " (build ", env!("QUORATE_BUILD"), ")"),
    args_conflicts_with_subcommands = true,
    after_help = "EXAMPLES:\n  \
        quorate                           run the demo for 30 seconds\n  \
        quorate --seconds 20 --seed 7     run it for 20 seconds, with the random choices of seed 7\n  \
        quorate serve --help              explain how to start a node\n  \
        quorate certs --help              explain how to create certificates and tokens\n  \
        quorate init --nodes 3            bootstrap a cluster of three nodes that wait\n  \
        quorate members                   list the members of a running cluster\n  \
        quorate backup monday.jsonl       save the data of a running cluster\n  \
        quorate status                    show what a running cluster does\n  \
        quorate kv put colour red         write a key\n  \
        quorate check --model kv h.jsonl  check a recorded history\n  \
        quorate check transactions.edn    find out which isolation a database kept\n  \
        quorate sim --seeds 0..1000       run 1,000 simulated clusters\n\n\
        Log lines go to stderr. RUST_LOG selects them, for example RUST_LOG=quorate=debug."
)]
#[doc(hidden)]
pub struct Cli {
    /// `None` runs the demo.
    #[command(subcommand)]
    command: Option<Command>,
    /// Options of the demo, when no command is given.
    #[command(flatten)]
    demo: DemoArgs,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant)] // why: a process has only one.
pub(crate) enum Command {
    /// Run one durable node of the service.
    ///
    /// Open the address of --http in a browser to watch the node.
    ///
    /// Each option can also be an environment variable. QUORATE_PEER and QUORATE_FOUNDER (or
    /// QUORATE_FOUNDERS) take several nodes, separated by white space. A near miss of a name is an
    /// error.
    ///
    /// Routes on --http: `PUT|GET|DELETE /v1/kv/{key}`, `POST|GET /v1/counters/{name}`,
    /// `POST|GET|PUT|DELETE /v1/leases/{name}`, `GET /v1/status`, `/v1/members`, `/healthz`,
    /// `/readyz` and `/metrics`. `GET /v1/kv?prefix=TEXT` lists keys; `/v1/counters` and
    /// `/v1/leases` work alike. `GET /v1/watch/kv?prefix=TEXT` sends the changes of keys as they
    /// happen. A follower redirects requests that need the leader with status 307. The response to
    /// a write with an `Idempotency-Key` is stored for 600 s, for at most --max-idempotency-keys.
    /// While that many are stored, writes with new keys get status 503, except for deletions and
    /// requests for leases.
    #[command(
        after_help = "EXAMPLE: one of three nodes. When all run, `quorate init --nodes 3` creates the cluster\n  \
        quorate serve --id 1 --data ./n1 --listen 127.0.0.1:7101 --http 127.0.0.1:8101 \\\n    \
          --init manual --replaces-itself --join 127.0.0.1:8101,127.0.0.1:8102,127.0.0.1:8103\n\n\
        EXAMPLE: a cluster of one node, to try it out\n  \
        quorate serve --id 1 --data ./n1 --listen 127.0.0.1:7101 --http 127.0.0.1:8101\n\n\
        EXAMPLE: with the certificates of `quorate certs`\n  \
        quorate serve --id 1 ... --cluster prod.example \\\n    \
          --tls-cert node-1.pem --tls-key node-1.key --tls-ca ca.pem\n\n\
        EXIT CODES: 0 stopped by SIGTERM or SIGINT; 2 invalid option or certificate, or an unprotected\n\
        port; 3 cannot use the data directory; 4 the log is damaged beyond repair (it is kept); 5 cannot\n\
        listen on an address; 6 the node failed while it ran, cannot start a thread, or got no answer to\n\
        --join; 7 the cluster does not let this node take part: it refuses the join, the --peer lists\n\
        differ, or the node lost its disk, is a copy, or was removed or given up. After 7, an unchanged\n\
        restart does not help."
    )]
    Serve(ServeArgs),
    /// Start a cluster, attack it while clients use it, and check what the clients saw.
    #[command(after_help = "EXAMPLES:\n  \
        quorate demo --html run.html                     run for 30 seconds, and draw the run\n  \
        quorate demo --seconds 60 --nodes 5 --seed 7     attack five nodes, with the choices of seed 7\n\n\
        EXIT CODES: 0 every promise was kept; 1 a promise was broken or not tested; 2 the demo \
        could not run;\n130 interrupted, with no broken promise until then.")]
    Demo(DemoArgs),
    /// Hold a lease and write under it. The demo starts this as a process, to freeze it.
    #[command(hide = true)]
    Holder(HolderArgs),
    /// Check recorded histories for linearizability, eventual consistency or isolation, and show
    /// where they go wrong.
    ///
    /// Reads JSON lines (as `quorate demo --history FILE` writes them), Jepsen logs, and EDN events
    /// of Jepsen, Knossos and Porcupine. Not supported are the workloads unique-ids, broadcast,
    /// kafka and bank, and the reports of etcd's robustness tests.
    #[command(after_help = "EXAMPLES:\n  \
        quorate check --model kv h.jsonl --html h.html   check a key-value store, and draw the result\n  \
        quorate check --model set --eventual h.edn       check that the replicas of a set converge\n  \
        quorate check transactions.edn                   find out which isolation a database kept\n\n\
        Each LINE of a JSON history is one operation:\n  \
        {\"process\":6,\"call_ns\":400,\"return_ns\":1845,\"op\":{\"get\":{\"key\":\"a\"}},\
        \"result\":{\"ok\":{\"value\":null}}}\n\
        or one transaction, whose \"result\" can also be \"failed\" or \"unknown\":\n  \
        {\"process\":1,\"call_ns\":100,\"return_ns\":180,\
        \"op\":{\"txn\":[{\"append\":{\"key\":\"x\",\"value\":1}},{\"read\":{\"key\":\"x\"}}]},\
        \"result\":{\"ok\":{\"results\":[{},{\"value\":[1]}]}}}\n\
        The docs of the crate quorate-consistency describe the format.\n\n\
        EXIT CODES: 0 all histories keep the level of --expect, or with --model are linearizable, or with\n\
        --eventual converge; 1 one does not; 2 one cannot be read or used, or an option is wrong; 3 one\n\
        was not decided, for example within --seconds and --memory, or proves nothing: no write had a\n\
        visible effect, with --model all its reads failed, a set was never read, or --eventual found no\n\
        final read, or one without an answer. 3 also means that the verdict depends on --revision-zero.\n\
        Anomalies that the expected level allows are shown, but exit with 0.")]
    Check(CheckArgs),
    /// Simulate clusters on faulty networks, disks and clocks, and check every promise after every
    /// step.
    ///
    /// The simulated nodes run the same Raft code as `quorate serve`, and with --real all its code
    /// except for the sockets. The seed and these options determine the run, on every machine and
    /// with any number of threads.
    #[command(after_help = "EXAMPLES:\n  \
        quorate sim                                      run 100 seeds\n  \
        quorate sim --seeds 0..1000000 --nodes 5         run a million seeds with five nodes\n  \
        quorate sim --real --seeds 0..1000               simulate the whole service with its files\n  \
        quorate sim --seed 7 --trace                     print every event of one run\n  \
        quorate sim --futures 20                         also run 20 variations of each seed\n  \
        quorate sim --plant skips-command --shrink       show what a violation looks like\n  \
        quorate sim --scene cap                          show what a partition does\n\n\
        EXIT CODES: 0 every promise was kept; 1 a promise was broken, or the seeds missed a rare path;\n2 invalid option, or cannot write the page.")]
    Sim(SimArgs),
    /// Replay the last steps of a node's Raft machine from its flight recorder.
    ///
    /// `quorate serve --flight-recorder MIB` writes the file into the data directory when the node
    /// fails. The file contains data of clients.
    #[command(after_help = "EXAMPLES:\n  \
        quorate replay n1/raft.flight                    print the last steps and the final state\n  \
        quorate replay n1/raft.flight --test > bug.rs    write a test that repeats them\n\n\
        EXIT CODES: 0 the replay reached the recorded state; 1 it did not, or panicked; 2 this version\ncannot read the file, or the result cannot be printed.")]
    Replay(ReplayArgs),
    // These have their help on their options.
    Certs(CertsArgs),
    Init(InitArgs),
    Members(MembersArgs),
    Backup(BackupArgs),
    Restore(RestoreArgs),
    Status(StatusArgs),
    Kv(KvArgs),
    Lease(LeaseArgs),
    Completions(CompletionsArgs),
}
