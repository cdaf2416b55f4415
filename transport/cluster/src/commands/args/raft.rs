use std::path::PathBuf;

use clap::Args;

// The variables are read only with --raft, because `quorate serve` has some of the same names.
#[derive(Args, Clone, Debug, Default, PartialEq)]
#[command(next_help_heading = "For your own program on quorate-raft")]
pub(crate) struct RaftArgs {
    /// Ask the port of a `Member` or a host of `Groups` instead of --server. With several,
    /// separated by commas, the command works while one of them is down. Addresses are tried for
    /// the whole --timeout. If the program makes its own connections, name its admin port.
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', global = true)]
    pub(crate) raft: Vec<String>,
    /// With hosts of `Groups`, the group to act on. Without it, `status` shows all groups.
    #[arg(long, value_name = "ID", global = true)]
    pub(crate) group: Option<u64>,
    /// The name of the cluster. Default: QUORATE_CLUSTER, or else quorate-raft.
    #[arg(long, value_name = "NAME", global = true)]
    pub(crate) cluster: Option<String>,
    /// The domain in the names of the certificates. Default: QUORATE_TLS_DOMAIN.
    #[arg(long, value_name = "NAME", global = true)]
    pub(crate) tls_domain: Option<String>,
    /// The certificate of a node, in PEM. That of a client only permits the status and the list of
    /// members. Default: QUORATE_TLS_CERT.
    #[arg(long, value_name = "FILE", global = true)]
    pub(crate) tls_cert: Option<PathBuf>,
    /// The private key of --tls-cert, in PEM. Default: QUORATE_TLS_KEY.
    #[arg(long, value_name = "FILE", global = true)]
    pub(crate) tls_key: Option<PathBuf>,
    /// The certificate authorities (CAs) that sign the members' certificates, in PEM. Default:
    /// QUORATE_TLS_CA.
    #[arg(long, value_name = "FILE", global = true)]
    pub(crate) tls_ca: Option<PathBuf>,
}
