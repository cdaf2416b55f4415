//! Reaches each IP address of a name, as that name.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use hyper::Uri;
use hyper::http::uri::Authority;
use quorate_tcp::net;

use crate::address::url;

/// The `host:port` that each `ip:port` was resolved from. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Names(Arc<Mutex<BTreeMap<String, Authority>>>);

impl Names {
    /// One address for each IP address of the endpoint `node`. `None` if there is
    /// exactly one, and an empty list if the lookup fails.
    pub(crate) async fn resolve(&self, node: &str) -> Option<Vec<String>> {
        let uri: Uri = url(node, "/").parse().ok()?;
        let name = uri.authority()?;
        let found = match net::resolve_current(name.as_str()).await {
            Ok(found) => BTreeSet::from_iter(found),
            // The address has no port.
            Err(error) if error.kind() == ErrorKind::InvalidInput => return None,
            Err(_) => return Some(Vec::new()),
        };
        let found = Vec::from_iter(found.iter().map(ToString::to_string));
        if found.len() < 2 {
            return None;
        }
        let mut names = self.lock();
        names.retain(|_, known| known != name);
        names.extend(found.iter().map(|ip| (ip.clone(), name.clone())));
        let (scheme, rest) = node.split_at(node.find("://").map_or(0, |at| at + 3));
        let path = rest.strip_prefix(name.as_str())?;
        Some(
            found
                .iter()
                .map(|ip| format!("{scheme}{ip}{path}"))
                .collect(),
        )
    }

    /// The name for the header `Host` and for the certificate, if the URI has a resolved address.
    pub(crate) fn of(&self, uri: &Uri) -> Option<Authority> {
        self.lock().get(uri.authority()?.as_str()).cloned()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Authority>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
