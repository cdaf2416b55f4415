//! Conditions and guarantees for a write.

use hyper::http::request::Builder;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::api::header as names;

/// The revision that a key must have for a write to happen.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Condition {
    /// No condition.
    #[default]
    Always,
    /// The key is at this revision. No key is at revision 0.
    Revision(u64),
    /// The key exists.
    Exists,
    /// The key does not exist.
    Absent,
}

/// The lease under which a client writes. The write fails if the lease was granted to somebody else
/// since.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Guard {
    /// The name of the lease.
    pub lease: String,
    /// The fencing token of the grant.
    pub token: u64,
}

/// Conditions and guarantees for a write. Default: none.
///
/// ```
/// use quorate_client::WriteOptions;
///
/// let options = WriteOptions::default()
///     .idempotency_key("order-17")
///     .at_revision(42)
///     .under_lease("printer", 3);
/// assert_eq!(options.guard.unwrap().token, 3);
/// ```
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[must_use = "the options apply only to a write that they are passed to"]
#[non_exhaustive]
pub struct WriteOptions {
    /// Write only if this holds.
    pub condition: Condition,
    /// The write runs at most once for this key, which makes a retry safe.
    pub idempotency_key: Option<String>,
    /// Write only while this lease was not granted again.
    pub guard: Option<Guard>,
    /// For the header [`JOB`](names::JOB).
    #[doc(hidden)]
    pub job_runs: Option<bool>,
}

impl WriteOptions {
    /// Write only if the key is at this revision.
    pub fn at_revision(mut self, revision: u64) -> Self {
        self.condition = Condition::Revision(revision);
        self
    }

    /// Write only if the key does not exist.
    pub fn when_absent(mut self) -> Self {
        self.condition = Condition::Absent;
        self
    }

    /// Write at most once for this key. A retry needs the same key.
    pub fn idempotency_key(mut self, key: impl Into<String>) -> Self {
        self.idempotency_key = Some(key.into());
        self
    }

    /// Write only if this lease was not granted again, and the key has seen no newer token.
    pub fn under_lease(mut self, lease: impl Into<String>, token: u64) -> Self {
        self.guard = Some(Guard {
            lease: lease.into(),
            token,
        });
        self
    }

    pub(crate) fn apply(&self, mut request: Builder) -> Builder {
        request = match self.condition {
            Condition::Always => request,
            Condition::Revision(revision) => {
                request.header(names::IF_MATCH, format!("\"{revision}\""))
            }
            Condition::Exists => request.header(names::IF_MATCH, "*"),
            Condition::Absent => request.header(names::IF_NONE_MATCH, "*"),
        };
        if let Some(key) = &self.idempotency_key {
            // As bytes, so that the node explains what is wrong with a key that is not ASCII.
            request = request.header(names::IDEMPOTENCY_KEY, quoted(key).into_bytes());
        }
        if let Some(guard) = &self.guard {
            let lease = percent_encoded(&guard.lease);
            request = request.header(names::FENCING_TOKEN, format!("{lease}:{}", guard.token));
        }
        if let Some(runs) = self.job_runs {
            request = request.header(names::JOB, if runs { "running" } else { "stopped" });
        }
        request
    }
}

/// A string as in RFC 9651 §3.3.3.
fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

/// Encodes a name as one segment of a path: all but the unreserved characters of RFC 3986.
pub(crate) fn percent_encoded(name: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'.')
        .remove(b'_')
        .remove(b'~');
    utf8_percent_encode(name, RESERVED).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_keys_are_encoded() {
        assert_eq!(percent_encoded("a/b c~ä"), "a%2Fb%20c~%C3%A4");
        assert_eq!(quoted(r#"a"\b"#), r#""a\"\\b""#);
    }

    #[test]
    fn a_colon_in_the_name_of_a_lease_is_encoded() {
        let request = WriteOptions::default()
            .under_lease("a:b", 7)
            .when_absent()
            .apply(hyper::Request::builder())
            .body(())
            .unwrap();
        assert_eq!(request.headers()[names::FENCING_TOKEN], "a%3Ab:7");
        assert_eq!(request.headers()[names::IF_NONE_MATCH], "*");
    }
}
