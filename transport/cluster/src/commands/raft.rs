//! `--raft`: the connection to a cluster of `quorate_raft::Member`s, or to one of many groups.

use std::time::Duration;

use quorate_raft::{Admin, ClientSettings, ClusterId, GroupId, Report, TlsOptions};

use super::CommandError;
use super::args::{ClientArgs, RaftArgs};
use crate::api::Members;
use crate::serve::report::members_of;

/// A cluster of which one member has answered.
pub(crate) struct Embedded {
    pub(crate) admin: Admin,
    /// The members in that answer.
    pub(crate) first: Members,
}

impl Embedded {
    /// `None` without `--raft`. `timeout` is in seconds.
    pub(crate) async fn connect(
        args: &RaftArgs,
        timeout: u64,
        client: &ClientArgs,
    ) -> Result<Option<Self>, CommandError> {
        if *args == RaftArgs::default() {
            return Ok(None);
        }
        let (admin, name) = admin(args, timeout, client)?;
        let report = admin.status().await.map_err(CommandError::NoMember)?;
        let first = members_of(&name, &report);
        Ok(Some(Self { admin, first }))
    }

    pub(crate) fn view(&self, report: &Report) -> Members {
        members_of(&self.first.cluster, report)
    }
}

/// Also returns the name of the cluster. `timeout` is in seconds.
pub(super) fn admin(
    args: &RaftArgs,
    timeout: u64,
    client: &ClientArgs,
) -> Result<(Admin, String), CommandError> {
    let mut settings = settings(args, client)?;
    settings.timeout = Duration::from_secs(timeout);
    let name = settings.cluster.clone();
    let admin = Admin::new(settings).map_err(CommandError::NoMember)?;
    let of_group = args.group.map(|id| admin.group(GroupId(id)));
    Ok((of_group.unwrap_or(admin), name))
}

pub(super) fn settings(
    args: &RaftArgs,
    client: &ClientArgs,
) -> Result<ClientSettings, CommandError> {
    read(args, client).map_err(|why| CommandError::Input(why.to_owned()))
}

fn read(args: &RaftArgs, client: &ClientArgs) -> Result<ClientSettings, &'static str> {
    if args.raft.is_empty() {
        return Err(match args.group {
            Some(_) => "--group needs --raft HOST:PORT",
            None => "--cluster and --tls-* need --raft HOST:PORT",
        });
    }
    let mut settings = ClientSettings::new(&args.raft);
    settings.cluster = or_variable(&args.cluster, "QUORATE_CLUSTER").unwrap_or(settings.cluster);
    if let Some(id) = client.cluster_id.as_ref().filter(|id| !id.is_empty()) {
        let id = u128::from_str_radix(id, 16).ok().filter(|_| id.len() == 8);
        let id = id.ok_or("--cluster-id needs the 8 digits that `quorate status` shows")?;
        // `Admin` compares only these digits.
        settings.cluster_id = Some(ClusterId(id << 96));
    }
    settings.tls = match (
        or_variable(&args.tls_domain, "QUORATE_TLS_DOMAIN"),
        or_variable(&args.tls_cert, "QUORATE_TLS_CERT"),
        or_variable(&args.tls_key, "QUORATE_TLS_KEY"),
        or_variable(&args.tls_ca, "QUORATE_TLS_CA"),
    ) {
        (None, None, None, None) => None,
        (Some(domain), Some(certificate), Some(key), Some(authorities)) => Some(TlsOptions {
            domain,
            certificate,
            key,
            authorities,
        }),
        _ => Err("set all of --tls-domain, --tls-cert, --tls-key and --tls-ca, or none")?,
    };
    Ok(settings)
}

/// An empty variable counts as unset, as it does for a member.
fn or_variable<T: Clone + From<String>>(option: &Option<T>, name: &str) -> Option<T> {
    let value = std::env::var(name).unwrap_or_default().trim().to_owned();
    option
        .clone()
        .or_else(|| (!value.is_empty()).then(|| value.into()))
}
