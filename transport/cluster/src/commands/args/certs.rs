use std::path::PathBuf;

use clap::{ArgGroup, Parser, value_parser};

use crate::commands::certs::{Node, domain};

/// Create or renew the certificates and tokens of a cluster.
///
/// The first run also creates a certificate authority (CA), and the tokens for data, administration
/// and metrics. Later runs add or renew certificates, and never overwrite the CA, a key or a token.
///
/// Without --node and --client, it renews every certificate in the folder, with the same names and
/// the same key.
#[derive(Clone, Debug, Parser)]
#[command(
    name = "certs",
    group = ArgGroup::new("holders").multiple(true).requires("domain"),
    after_help = "EXAMPLE: three machines\n  \
        quorate certs secrets --domain prod.example --node 1=10.0.0.1 --node 2=10.0.0.2 --node 3=10.0.0.3\n\n\
        EXAMPLE: one certificate for all pods\n  \
        quorate certs secrets --domain quorate.internal --node 'all=*.quorate.default.svc,quorate.default.svc'\n\n\
        EXAMPLE: renew all certificates\n  \
        quorate certs secrets\n\n\
        EXIT CODES: 0 done; 1 cannot write a file, so repeat the command; 2 invalid option, or a file in\n\
        the folder cannot be used. After 2, nothing was changed."
)]
pub(crate) struct CertsArgs {
    /// The folder with the CA, the certificates and the tokens. Keep it away from the nodes.
    #[arg(value_name = "DIR")]
    pub(crate) folder: PathBuf,
    /// The end of all names: the --cluster of the service, or the TLS domain of your program. It
    /// need not exist in any DNS.
    #[arg(long, value_parser = domain, requires = "holders")]
    pub(crate) domain: Option<String>,
    /// Write node-ID.pem, for the name node-ID.DOMAIN. Repeat it for each node.
    ///
    /// The hosts are the names and IP addresses at which the node serves HTTPS. Without any, an
    /// existing certificate keeps its hosts. The id `all` writes nodes.pem, which fits every id.
    #[arg(long = "node", value_name = "ID[=HOST,...]", group = "holders")]
    pub(crate) nodes: Vec<Node>,
    /// Write client.pem, for the name client.DOMAIN. The clients of a program on quorate-raft need
    /// it. Those of the service need only the CA and a token.
    #[arg(long, group = "holders")]
    pub(crate) client: bool,
    /// For how many days the certificates are valid. A new CA is valid for 3,650 days.
    #[arg(long, default_value_t = 365, value_parser = value_parser!(u16).range(1..=3650))]
    pub(crate) days: u16,
}
