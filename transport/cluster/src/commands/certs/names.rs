//! Who gets a certificate, and under which names.

use std::net::IpAddr;
use std::str::FromStr;

use tokio_rustls::rustls::pki_types::DnsName;

/// The owner of a certificate and its key.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Holder {
    Node(u64),
    AllNodes,
    Client,
}

impl Holder {
    /// The name of its files, without `.pem` or `.key`.
    pub(super) fn stem(self) -> String {
        match self {
            Self::Node(id) => format!("node-{id}"),
            Self::AllNodes => "nodes".to_owned(),
            Self::Client => "client".to_owned(),
        }
    }

    /// The holder whose certificate has this file name.
    pub(super) fn of_file(name: &str) -> Option<Self> {
        let stem = name.strip_suffix(".pem")?;
        let id = stem.strip_prefix("node-").and_then(|id| id.parse().ok());
        let mut holders = id
            .map(Self::Node)
            .into_iter()
            .chain([Self::AllNodes, Self::Client]);
        holders.find(|it| it.stem() == stem)
    }

    /// The name by which nodes recognise it.
    pub(super) fn name(self, domain: &str) -> Result<String, String> {
        match self {
            Self::AllNodes => host(&format!("*.{domain}")),
            _ => host(&format!("{}.{domain}", self.stem())),
        }
    }
}

/// A value of `--node`.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(super) holder: Holder,
    pub(super) hosts: Vec<String>,
}

impl FromStr for Node {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (id, hosts) = match text.split_once('=') {
            Some((id, hosts)) => (id, hosts.split(',').map(host).collect::<Result<_, _>>()?),
            None => (text, Vec::new()),
        };
        let holder = match id.parse() {
            Ok(id) => Holder::Node(id),
            Err(_) if id == "all" => Holder::AllNodes,
            Err(_) => return Err("begin with the node's id or `all`, as in 1=10.0.0.1".to_owned()),
        };
        Ok(Self { holder, hosts })
    }
}

/// Checks a value of `--domain`.
pub(crate) fn domain(text: &str) -> Result<String, String> {
    let advice = |_| "use a DNS name, such as prod.example".to_owned();
    Holder::Client.name(text).map_err(advice)?;
    Ok(text.to_owned())
}

/// An IP address, a DNS name or a wildcard, in the form that a certificate has.
fn host(text: &str) -> Result<String, String> {
    if let Ok(address) = text.trim_matches(['[', ']']).parse::<IpAddr>() {
        return Ok(address.to_string());
    }
    let wildcard = text.strip_prefix("*.");
    let name = wildcard.unwrap_or(text);
    if DnsName::try_from(name).is_err() || name.ends_with('.') {
        return Err(format!(
            "{text:?} is neither a DNS name nor an IP address. Leave out any scheme and port"
        ));
    }
    if wildcard.is_some() && !name.contains('.') {
        return Err(format!(
            "TLS does not accept {text}. A wildcard needs a longer domain, such as {name}.internal"
        ));
    }
    Ok(text.to_ascii_lowercase())
}
