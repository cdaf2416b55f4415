//! Refuses to start a node that strangers could use.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use quorate_transport::TrustedNetwork;

use super::server::plain_tcp_options;
use super::{ServeError, ServeOptions};

/// Fails unless the ports at `raft` and `http` are protected or trusted. The error names all that
/// is missing, so that one correction is enough.
pub(super) fn check(
    options: &ServeOptions,
    raft: SocketAddr,
    http: SocketAddr,
) -> Result<(), ServeError> {
    let of_raft = raft_risk(options, raft);
    let of_http = http_risk(options, http);
    let trusted = TrustedNetwork {
        raft: options.trusted_network.raft || of_raft.is_some(),
        http: options.trusted_network.http || of_http.is_some(),
    };
    let upgrade = if of_raft.is_some() {
        ". A running cluster without TLS needs that setting, because TLS cannot be enabled node by \
         node"
    } else {
        ""
    };
    let risks = Vec::from_iter(of_raft.into_iter().chain(of_http));
    if risks.is_empty() {
        return Ok(());
    }
    Err(ServeError::usage(format!(
        "refusing to start unprotected: {}. `quorate certs` creates the certificates and tokens. \
         If something else keeps strangers out, such as a service mesh or a proxy, set \
         --trusted-network {trusted} ({}={trusted}) instead{upgrade}",
        risks.join("; "),
        TrustedNetwork::VARIABLE,
    )))
}

fn raft_risk(options: &ServeOptions, address: SocketAddr) -> Option<String> {
    let checked = plain_tcp_options(options, BTreeMap::new()).check_port(address);
    checked.is_err().then(|| {
        format!(
            "--listen {address} is beyond loopback, so it needs --tls-cert, --tls-key and --tls-ca"
        )
    })
}

fn http_risk(options: &ServeOptions, address: SocketAddr) -> Option<String> {
    let is_trusted = options.trusted_network.http;
    let is_data_open = options.data_token_file.is_none();
    if TrustedNetwork::permits(is_trusted, address.ip()) {
        // An admin token looks like protection, and it turns off the check of the header Host.
        let is_half_open = is_data_open && options.admin_token_file.is_some() && !is_trusted;
        let risk = "--admin-token-file alone lets everybody read and write all data, so it needs \
                    --data-token-file";
        return is_half_open.then(|| risk.to_owned());
    }
    let missing = match (&options.http_cert, &options.data_token_file) {
        (Some(_), Some(_)) => return None,
        (Some(_), None) => "--data-token-file",
        (None, Some(_)) => "--http-cert and --http-key",
        (None, None) => "--http-cert, --http-key and --data-token-file",
    };
    Some(format!(
        "--http {address} is beyond loopback, so it needs {missing}"
    ))
}

#[cfg(test)]
mod tests {
    use quorate_tcp::TlsOptions;

    use super::*;

    const LOCAL: &str = "127.0.0.1:1";
    const OPEN: &str = "0.0.0.0:1";

    /// Returns the missing protections and the setting that a refusal names, or nothing.
    fn refusal(raft: &str, http: &str, has: &str, trusted: &str) -> String {
        let file = |name| has.contains(name).then(|| "file".into());
        let mut options = ServeOptions::new(1, "x");
        options.trusted_network = trusted.parse().unwrap();
        options.http_cert = file("https");
        options.data_token_file = file("data");
        options.admin_token_file = file("admin");
        options.tls = has.contains("tls").then(|| TlsOptions {
            domain: "quorate".to_owned(),
            certificate: "file".into(),
            key: "file".into(),
            authorities: "file".into(),
        });
        let Err(error) = check(&options, raft.parse().unwrap(), http.parse().unwrap()) else {
            return String::new();
        };
        let said = error.to_string();
        assert_eq!(error.exit_code(), 2);
        assert!(said.contains("`quorate certs`"), "{said}");
        let options = [
            ("--tls-cert", "tls "),
            ("--http-cert", "https "),
            ("--data-token-file", "data "),
        ];
        let named = options.iter().filter(|(option, _)| said.contains(option));
        let (_, setting) = said.split_once("QUORATE_TRUSTED_NETWORK=").unwrap();
        let (setting, _) = setting.split_once(')').unwrap();
        String::from_iter(named.map(|(_, name)| *name)) + "or " + setting
    }

    #[test]
    fn a_refusal_names_all_that_is_missing_and_a_setting_that_suffices() {
        for (raft, http, has, trusted, expected) in [
            (OPEN, OPEN, "", "", "tls https data or raft,http"),
            (OPEN, LOCAL, "", "", "tls or raft"),
            (LOCAL, "[::]:1", "", "", "https data or http"),
            (LOCAL, "10.0.0.1:1", "https", "", "data or http"),
            (OPEN, OPEN, "tls data admin", "", "https or http"),
            (OPEN, OPEN, "tls https admin", "", "data or http"),
            (OPEN, OPEN, "https data admin", "", "tls or raft"),
            (OPEN, OPEN, "", "raft", "https data or raft,http"),
            (OPEN, OPEN, "", "http", "tls or raft,http"),
            (LOCAL, LOCAL, "admin", "", "data or http"),
            (LOCAL, LOCAL, "admin", "raft", "data or raft,http"),
            (OPEN, LOCAL, "admin", "", "tls data or raft,http"),
        ] {
            let case = format!("{raft} {http} {has:?} {trusted:?}");
            assert_eq!(refusal(raft, http, has, trusted), expected, "{case}");
            let (_, advised) = expected.split_once("or ").unwrap();
            assert_eq!(refusal(raft, http, has, advised), "", "{case}");
        }
    }

    #[test]
    fn local_and_protected_ports_need_no_trust() {
        for (raft, http, has) in [
            (LOCAL, LOCAL, ""),
            ("[::1]:1", "[::ffff:127.0.0.1]:1", ""),
            (LOCAL, LOCAL, "data"),
            (LOCAL, LOCAL, "data admin"),
            (OPEN, LOCAL, "tls"),
            (LOCAL, OPEN, "https data"),
            (OPEN, OPEN, "tls https data admin"),
        ] {
            assert_eq!(refusal(raft, http, has, ""), "", "{raft} {http} {has}");
        }
    }
}
