//! Keeps keys, tokens and passwords out of errors and logs, also if a user gives one in place of a
//! path or an address. `quorate-raft`, `quorate-client` and the service `quorate` share this.

use std::path::Path;

/// Stands for a path that [`may_show`] refuses.
const HIDDEN: &str = "<not shown: it may be a secret instead of a path>";

/// Whether a text has PEM, PEM in base64, or an address with credentials. A bare token looks like
/// any other word, so this cannot find one.
pub fn has_secret(text: &str) -> bool {
    let has_pem = ["-----BEGIN", "PRIVATE KEY", "LS0tLS1CRUdJT"]
        .iter()
        .any(|mark| text.contains(mark));
    let is_path = text.starts_with(['/', '.']) || text.get(1..3) == Some(":\\");
    let has_user = text.contains('@') && text.contains(':');
    let has_query = text.contains('?') && text.contains("://");
    has_pem || !is_path && (has_user || has_query)
}

/// Replaces the user, the password and the query of an address with stars.
pub fn without_credentials(address: &str) -> String {
    let (user, rest) = match address.rsplit_once('@') {
        Some((_, rest)) => ("***@", rest),
        None => ("", address),
    };
    match rest.split_once('?') {
        Some((rest, _)) => format!("{user}{rest}?***"),
        None => format!("{user}{rest}"),
    }
}

/// Whether the value of an option for a file is certainly a path: it exists, or it has a form that
/// keys and tokens do not have.
pub fn may_show(path: &Path) -> bool {
    looks_like_a_path(&path.to_string_lossy()) || path.symlink_metadata().is_ok()
}

/// The path itself, or a placeholder unless [`may_show`] allows it.
pub fn shown(path: &Path) -> &Path {
    if may_show(path) {
        path
    } else {
        Path::new(HIDDEN)
    }
}

fn looks_like_a_path(text: &str) -> bool {
    if has_secret(text) || text.contains(char::is_control) {
        return false;
    }
    // Base64 has slashes, too, and can begin with one.
    let is_base64 = text.contains(|char: char| char.is_ascii_uppercase())
        && text
            .chars()
            .all(|char| char.is_ascii_alphanumeric() || "+/= ".contains(char));
    let has_root = ["/", "./", "../", "~/"]
        .iter()
        .any(|root| text.starts_with(root));
    // The last part of a JSON Web Token is much longer.
    let has_extension = text.rsplit_once('.').is_some_and(|(_, extension)| {
        (1..=5).contains(&extension.len()) && extension.chars().all(char::is_alphabetic)
    });
    text.is_empty() || has_extension || has_root && !is_base64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_shown_and_a_possible_secret_is_not() {
        for path in [
            "/run/secrets/token",
            "/tmp/.tmpAb3/key",
            "tls/node-1.key",
            "./token",
            "/mnt/a:b@c/key",
            "src",
        ] {
            assert!(may_show(Path::new(path)), "{path}");
        }
        for secret in [
            "-----BEGIN PRIVATE KEY-----\nMIGH\n-----END PRIVATE KEY-----\n",
            "-----BEGIN PRIVATE KEY----- MIGH -----END PRIVATE KEY-----",
            "LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0t",
            "MIGHAgEAMBMGByqGSM49/AgEGCCqGSM49",
            "/9xQk1+Zr0aB7w==",
            "/9xQk1Zr0aB7\nw8",
            "a3f09c1d5e7b2a48",
            "eyJhbGciOiJIUzI1NiJ9.e30.ZRrHA1JJJW8opsbCGfG",
            "s3cret",
            "https://ann:s3cret@vault/node.key",
        ] {
            assert_eq!(shown(Path::new(secret)), Path::new(HIDDEN));
        }
    }

    #[test]
    fn an_address_loses_only_its_credentials() {
        for (address, expected) in [
            ("http://ann:s3@cret@node:1/v1", "***@node:1/v1"),
            ("s3cret@node:1", "***@node:1"),
            ("https://node?token=s3cret", "https://node?***"),
            ("http://node:1", "http://node:1"),
        ] {
            assert_eq!(without_credentials(address), expected);
            assert_eq!(has_secret(address), address != expected);
        }
    }
}
