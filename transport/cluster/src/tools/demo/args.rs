use std::path::PathBuf;

use clap::Args;

/// The options of `quorate demo`.
#[derive(Args, Clone, Debug)]
pub(crate) struct DemoArgs {
    /// The time for which clients run, in seconds.
    #[arg(long, value_name = "N", default_value_t = 30, value_parser = clap::value_parser!(u64).range(4..=3_600))]
    pub(crate) seconds: u64,
    /// The number of nodes. Prefer an odd number: one node more does not tolerate more failures.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u64).range(3..=9))]
    pub(crate) nodes: u64,
    /// The seed for the clients' operations and the attacks. The timing of real networks and disks
    /// still differs between runs. The default is random, and printed.
    #[arg(long, value_name = "N")]
    pub(crate) seed: Option<u64>,
    /// Also write the report to this file, as JSON.
    // Clap also gives the global flag `json` of other commands to the root, which has this option.
    #[arg(id = "report", long = "json", value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,
    /// Write the clients' operations to this file, for `quorate check`.
    #[arg(long, value_name = "FILE")]
    pub(crate) history: Option<PathBuf>,
    /// Draw the run in this file, as a page for a browser: what the partition did to each
    /// consistency level, all attacks over time, and an example of each broken promise.
    #[arg(long, value_name = "FILE")]
    pub(crate) html: Option<PathBuf>,
    /// Draw the run in this file, as an SVG for a README.
    #[arg(long, value_name = "FILE")]
    pub(crate) svg: Option<PathBuf>,
    /// Print a table of availability, latency and staleness for each attack and consistency level.
    #[arg(long)]
    pub(crate) latencies: bool,
}

/// The options of `quorate holder`, which the demo starts. It prints a line of JSON for each
/// action. It releases the lease and ends when it reads the line `release` or the end of its
/// standard input.
#[derive(Args, Clone, Debug)]
pub(crate) struct HolderArgs {
    /// The HTTP address of each node, `host:port`.
    #[arg(long, value_name = "ADDR", value_delimiter = ',', required = true)]
    pub(crate) http: Vec<String>,
    /// The lease to acquire.
    #[arg(long, value_name = "NAME")]
    pub(crate) lease: String,
    /// The duration of the lease, in milliseconds.
    #[arg(long, value_name = "MS", default_value_t = 600)]
    pub(crate) ttl_ms: u64,
    /// The key to write while it holds the lease.
    #[arg(long, value_name = "KEY")]
    pub(crate) key: String,
    /// The number of this holder, unique in the run.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(..1 << 31))]
    pub(crate) number: u64,
    /// The number of the run.
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(crate) run: u64,
}
