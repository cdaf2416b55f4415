//! Reads the path, query, headers and body of a request.

use std::mem::take;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::extract::rejection::PathRejection;
use axum::extract::{FromRequestParts, Path, Query};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Uri};
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use percent_encoding::percent_decode_str;
use quorate_consistency::Level;
use quorate_consistency::session::Session;
use quorate_idempotency::Key;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::Failure;
use super::app::App;
use super::preconditions::{Preconditions, WriteCondition};
use crate::api::header as names;
use crate::api::{DEFAULT_PAGE, MAX_NAME_BYTES, MAX_PAGE, MAX_VALUE_BYTES, ProblemKind};
use crate::service::{Condition, Guard};

/// Maximum size of a JSON body.
const MAX_JSON_BYTES: usize = 16 << 10;
/// A JSON body of this size needs no room, so that uploads of other clients cannot block the
/// renewal of a lease.
const SMALL_JSON_BYTES: usize = 256;
/// How long a body may take to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// The key, counter or lease in the path.
#[derive(Debug)]
pub(super) struct Name(pub(super) String);

/// A request without the name in its path, and without its body.
#[derive(Debug)]
pub(super) struct Head {
    pub(super) uri: Uri,
    /// What the client's session has seen.
    pub(super) session: Session,
    headers: HeaderMap,
}

impl Name {
    /// Returns `None` unless `text` is a valid name in strict percent-encoding.
    pub(super) fn decode(text: &str) -> Option<Self> {
        checked_name(percent_decoded(text)?, "").ok().map(Self)
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Name {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Failure> {
        match Path::<String>::from_request_parts(parts, state).await {
            Ok(Path(name)) => Ok(Self(checked_name(name, "the name in the path")?)),
            Err(PathRejection::FailedToDeserializePathParams(error)) => Err(Failure::new(
                ProblemKind::BadName,
                format!("the name in the path is not percent-encoded UTF-8: {error}"),
            )),
            Err(error) => Err(Failure::malformed(error.to_string())),
        }
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Head {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Failure> {
        // Nothing else reads the headers.
        Self::new(parts.uri.clone(), take(&mut parts.headers))
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ReadQuery {
    consistency: Option<String>,
}

/// Which entries of a list to answer with.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ListQuery {
    pub(super) prefix: String,
    /// The last name of the page before.
    pub(super) after: String,
    pub(super) limit: usize,
    /// Whether keys come with their values.
    pub(super) values: bool,
    consistency: Option<String>,
}

impl Default for ListQuery {
    fn default() -> Self {
        Self {
            prefix: String::new(),
            after: String::new(),
            limit: DEFAULT_PAGE,
            values: true,
            consistency: None,
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BackupQuery {
    consistency: Option<String>,
    #[serde(default)]
    force: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ReleaseQuery {
    token: Option<u64>,
}

impl Head {
    pub(super) fn new(uri: Uri, headers: HeaderMap) -> Result<Self, Failure> {
        let session = match single_header(&headers, names::SESSION_TOKEN)? {
            None => Session::default(),
            Some(text) => Session::default().with_token(
                text.parse()
                    .map_err(|error| Failure::malformed(format!("Session-Token: {error}")))?,
            ),
        };
        Ok(Self {
            uri,
            session,
            headers,
        })
    }

    /// The token in the query of a release.
    pub(super) fn token(&self) -> Result<Option<u64>, Failure> {
        let query: ReleaseQuery = self.query("token=<number>")?;
        Ok(query.token)
    }

    /// The consistency level of a read. Default: linearizable.
    pub(super) fn level(&self) -> Result<Level, Failure> {
        let query: ReadQuery = self.query(
            "consistency=<level>, with the level linearizable, lease, session, \
             bounded-<milliseconds> or eventual",
        )?;
        parse_level(query.consistency.as_deref())
    }

    /// The query of a backup.
    pub(super) fn backup(&self) -> Result<BackupRequest, Failure> {
        let query: BackupQuery = self.query("consistency=<level> and force=true")?;
        Ok(BackupRequest {
            level: parse_level(query.consistency.as_deref())?,
            is_forced: query.force,
        })
    }

    /// The query of a list, and its consistency level.
    pub(super) fn list(&self) -> Result<(ListQuery, Level), Failure> {
        let query: ListQuery = self.query(
            "prefix=<text>, after=<name>, limit=<number>, values=false and consistency=<level>",
        )?;
        if !(1..=MAX_PAGE).contains(&query.limit) {
            return Err(Failure::malformed(format!(
                "limit is {}; it must be 1 to {MAX_PAGE}",
                query.limit
            )));
        }
        let level = parse_level(query.consistency.as_deref())?;
        Ok((query, level))
    }

    /// The prefix to watch, and the revision after which the events begin. `Last-Event-ID` counts
    /// if a browser connects again.
    pub(super) fn watch(&self) -> Result<(String, Option<u64>), Failure> {
        let WatchQuery { prefix, since } = self.query("prefix=<text> and since=<revision>")?;
        let Some(last) = single_header(&self.headers, names::LAST_EVENT_ID)? else {
            return Ok((prefix, since));
        };
        match last.parse() {
            Ok(last) => Ok((prefix, Some(last))),
            Err(_) => Err(Failure::malformed(format!(
                "Last-Event-ID is {last:?}; it must be a revision, the id of an event"
            ))),
        }
    }

    pub(super) fn query<T: DeserializeOwned>(&self, allowed: &str) -> Result<T, Failure> {
        match Query::try_from_uri(&self.uri) {
            Ok(Query(query)) => Ok(query),
            Err(_) => Err(Failure::malformed(format!(
                "the query {:?} is invalid. It may only be {allowed}",
                self.uri.query().unwrap_or_default()
            ))),
        }
    }

    pub(super) fn idempotency_key(&self) -> Result<Option<String>, Failure> {
        let Some(text) = single_header(&self.headers, names::IDEMPOTENCY_KEY)? else {
            return Ok(None);
        };
        match Key::parse_header("", text.as_bytes()) {
            // Stored keys have this form, so a retry must get it too.
            Ok(key) if key.name().contains(' ') => Ok(Some(key.downstream(0).to_string())),
            Ok(key) => Ok(Some(key.name().to_owned())),
            Err(error) => Err(Failure::malformed(format!("Idempotency-Key: {error}"))),
        }
    }

    pub(super) fn preconditions(&self) -> Result<Preconditions, Failure> {
        Preconditions::of(&self.headers)
    }

    /// Refuses preconditions where they have no effect, instead of ignoring them.
    pub(super) fn no_preconditions(&self) -> Result<(), Failure> {
        match self.preconditions()?.of_write()? {
            WriteCondition::Simple(Condition::Always) => Ok(()),
            _ => Err(Failure::malformed(
                "If-Match and If-None-Match work only in PUT and DELETE of /v1/kv/{key}. Remove \
                 them",
            )),
        }
    }

    /// Whether the job of `quorate lease run` may be running. `None` for other clients.
    pub(super) fn job_runs(&self) -> Result<Option<bool>, Failure> {
        match single_header(&self.headers, names::JOB)? {
            None => Ok(None),
            Some("running") => Ok(Some(true)),
            Some("stopped") => Ok(Some(false)),
            Some(other) => Err(Failure::malformed(format!(
                "Quorate-Job is {other:?}; it must be running or stopped"
            ))),
        }
    }

    /// The lease under which the client writes.
    pub(super) fn guard(&self) -> Result<Option<Guard>, Failure> {
        let Some(text) = single_header(&self.headers, names::FENCING_TOKEN)? else {
            return Ok(None);
        };
        let malformed = || {
            Failure::malformed(format!(
                "Fencing-Token is {text:?}; it must be <lease name>:<token>, such as disk:7, with \
                 the name percent-encoded"
            ))
        };
        let (lease, token) = text.rsplit_once(':').ok_or_else(malformed)?;
        let lease = percent_decoded(lease).ok_or_else(malformed)?;
        Ok(Some(Guard {
            lease: checked_name(lease, "the lease name in Fencing-Token")?,
            token: token.parse().map_err(|_| malformed())?,
        }))
    }
}

pub(super) struct BackupRequest {
    pub(super) level: Level,
    /// Whether a node that has diverged must send the backup.
    pub(super) is_forced: bool,
}

#[derive(Deserialize)]
#[serde(default, deny_unknown_fields)]
#[derive(Default)]
struct WatchQuery {
    prefix: String,
    since: Option<u64>,
}

/// Default: linearizable.
fn parse_level(text: Option<&str>) -> Result<Level, Failure> {
    let Some(text) = text else {
        return Ok(Level::Linearizable);
    };
    text.parse()
        .map_err(|error| Failure::malformed(format!("consistency={text}: {error}")))
}

/// The values of a header, whose name is in lower case. Requests have few headers, so a scan is
/// faster than a lookup, which checks and hashes the name.
pub(super) fn header_lines<'a>(
    headers: &'a HeaderMap,
    name: &str,
) -> impl Iterator<Item = &'a HeaderValue> {
    let lines = headers.iter();
    lines.filter_map(move |(found, value)| (found.as_str() == name).then_some(value))
}

/// The value of a header that may occur only once.
pub(super) fn single_header<'a>(
    headers: &'a HeaderMap,
    name: &str,
) -> Result<Option<&'a str>, Failure> {
    let mut values = header_lines(headers, name);
    let Some(value) = values.next() else {
        return Ok(None);
    };
    if values.next().is_some() {
        return Err(Failure::malformed(format!(
            "the request has several {name} headers. Send only one"
        )));
    }
    match value.to_str() {
        Ok(text) => Ok(Some(text.trim())),
        Err(_) => Err(Failure::malformed(format!(
            "the {name} header has characters that are not visible ASCII"
        ))),
    }
}

/// Unlike the library alone, this refuses a `%` without two hex digits.
fn percent_decoded(text: &str) -> Option<String> {
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    let decoded = percent_decode_str(text).decode_utf8().ok()?;
    (text.split('%').skip(1).all(is_escape)).then(|| decoded.into_owned())
}

fn checked_name(name: String, what: &str) -> Result<String, Failure> {
    if name.is_empty() || name.len() > MAX_NAME_BYTES {
        return Err(Failure::new(
            ProblemKind::BadName,
            format!(
                "{what} has {} bytes; it must have 1 to {MAX_NAME_BYTES}",
                name.len()
            ),
        ));
    }
    Ok(name)
}

/// Reads the value for a key.
pub(super) async fn value(app: &App, body: Body) -> Result<Bytes, Failure> {
    read(app, body, "the value", MAX_VALUE_BYTES).await
}

/// Reads a JSON object. Serde would also accept an array of the fields, whose meaning would change
/// with every new field.
pub(super) async fn json<T: DeserializeOwned>(app: &App, body: Body) -> Result<T, Failure> {
    match optional_json(app, body).await? {
        Some(value) => Ok(value),
        None => Err(not_an_object()),
    }
}

/// Like [`json`], but the request may have no body.
pub(super) async fn optional_json<T: DeserializeOwned>(
    app: &App,
    body: Body,
) -> Result<Option<T>, Failure> {
    let bytes = read(app, body, "the JSON body", MAX_JSON_BYTES).await?;
    if bytes.is_empty() {
        return Ok(None);
    }
    if !bytes.trim_ascii_start().starts_with(b"{") {
        return Err(not_an_object());
    }
    match serde_json::from_slice(&bytes) {
        Ok(value) => Ok(Some(value)),
        Err(error) => Err(Failure::malformed(format!(
            "the JSON body is invalid: {error}"
        ))),
    }
}

fn not_an_object() -> Failure {
    Failure::malformed("the body must be a JSON object")
}

async fn read(app: &App, body: Body, what: &str, max: usize) -> Result<Bytes, Failure> {
    let read = app
        .env
        .timeout(BODY_TIMEOUT, read_all(app, body, max))
        .await;
    let bytes = read.unwrap_or_else(|_| {
        Err(Failure::malformed(format!(
            "the body did not arrive within {} s",
            BODY_TIMEOUT.as_secs()
        )))
    })?;
    bytes.ok_or_else(|| {
        Failure::new(
            ProblemKind::ValueTooLarge,
            format!("{what} has more than {max} bytes, the limit"),
        )
    })
}

/// Returns `None` if the body is larger than `max`.
async fn read_all(app: &App, mut body: Body, max: usize) -> Result<Option<Bytes>, Failure> {
    let mut room = app.bodies.none();
    let mut bytes = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let frame =
            frame.map_err(|error| Failure::malformed(format!("cannot read the body: {error}")))?;
        let Ok(data) = frame.into_data() else {
            continue;
        };
        if bytes.len() + data.len() > max {
            return Ok(None);
        }
        let is_small_json = max == MAX_JSON_BYTES && bytes.len() + data.len() <= SMALL_JSON_BYTES;
        if !is_small_json && !room.take(data.len()) {
            return Err(app.too_many_bodies());
        }
        if bytes.is_empty() && body.is_end_stream() {
            return Ok(Some(data));
        }
        bytes.extend_from_slice(&data);
    }
    Ok(Some(bytes.freeze()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percent_decoding_refuses_what_is_not_text() {
        assert_eq!(percent_decoded("a%2Fb%3a").as_deref(), Some("a/b:"));
        for malformed in ["%", "%2", "%zz", "%ff"] {
            assert_eq!(percent_decoded(malformed), None, "{malformed}");
        }
    }
}
