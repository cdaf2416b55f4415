//! `If-Match` and `If-None-Match` (RFC 9110 §13.1).
//!
//! The tags of this service are revisions, such as `"17"`. Clients may also send other tags, which
//! match nothing.

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};

use super::Failure;
use super::answer::{at_revision, revision_mismatch};
use super::request::header_lines;
use crate::api::header as names;
use crate::service::{Condition, MAX_REVISIONS, Operation};

#[derive(Debug)]
pub(super) struct Preconditions {
    if_match: Option<Tags>,
    if_none_match: Option<Tags>,
}

impl Preconditions {
    pub(super) fn of(headers: &HeaderMap) -> Result<Self, Failure> {
        Ok(Self {
            if_match: Tags::of(headers, names::IF_MATCH)?,
            if_none_match: Tags::of(headers, names::IF_NONE_MATCH)?,
        })
    }

    /// For a read: answers with 412 or 304 if the preconditions say so. `revision` is `None` if
    /// nothing exists.
    pub(super) fn answer_read(&self, revision: Option<u64>) -> Option<Response> {
        if let Some(tags) = &self.if_match
            && !tags.match_strongly(revision)
        {
            return Some(revision_mismatch(revision.unwrap_or(0)).into_response());
        }
        let revision = revision?;
        let tags = self.if_none_match.as_ref()?;
        tags.match_weakly(Some(revision)).then(|| {
            let mut response = Response::new(Body::empty());
            *response.status_mut() = StatusCode::NOT_MODIFIED;
            at_revision(revision, response)
        })
    }

    /// For a write to a key.
    pub(super) fn of_write(self) -> Result<WriteCondition, Failure> {
        let condition = match (self.if_match, self.if_none_match) {
            (None, None) => Condition::Always,
            (Some(tags), None) => match tags.strong_revisions().as_deref() {
                None => Condition::Exists,
                // The client sent only tags that match nothing. No key is at revision 0.
                Some([]) => Condition::Revision(0),
                Some([revision]) => Condition::Revision(*revision),
                Some(revisions) if revisions.len() > MAX_REVISIONS => {
                    return Err(Failure::malformed(format!(
                        "If-Match has {} revisions; the limit is {MAX_REVISIONS}",
                        revisions.len()
                    )));
                }
                Some(revisions) => return Ok(WriteCondition::AtAny(revisions.to_vec())),
            },
            (None, Some(Tags::Any)) => Condition::Absent,
            (None, Some(Tags::These(_))) => {
                return Err(Failure::malformed(
                    "If-None-Match must be * in a write. To write only at a certain revision, use \
                     If-Match",
                ));
            }
            (Some(_), Some(_)) => {
                return Err(Failure::malformed(
                    "a write cannot have both If-Match and If-None-Match. Send one of them",
                ));
            }
        };
        Ok(WriteCondition::Simple(condition))
    }
}

#[derive(Debug)]
pub(super) enum WriteCondition {
    Simple(Condition),
    /// The key must be at one of these revisions: at least two, ascending.
    AtAny(Vec<u64>),
}

impl WriteCondition {
    /// The operation that runs only if the condition holds.
    pub(super) fn guard(self, write: impl FnOnce(Condition) -> Operation) -> Operation {
        match self {
            Self::Simple(condition) => write(condition),
            Self::AtAny(revisions) => Operation::AtAny {
                revisions,
                write: Box::new(write(Condition::Always)),
            },
        }
    }
}

#[derive(Clone, Debug, Eq, PartialEq)]
enum Tags {
    /// `*`: every revision.
    Any,
    These(Vec<Tag>),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Tag {
    is_weak: bool,
    /// `None` if the tag is not a revision.
    revision: Option<u64>,
}

impl Tags {
    /// Reads a header. Its list may be spread over several lines.
    fn of(headers: &HeaderMap, name: &str) -> Result<Option<Self>, Failure> {
        let lines: Vec<_> = header_lines(headers, name).collect();
        if lines.is_empty() {
            return Ok(None);
        }
        if let [line] = &lines[..]
            && line.as_bytes().trim_ascii() == b"*"
        {
            return Ok(Some(Self::Any));
        }
        let mut tags = Vec::new();
        for line in lines {
            parse_list(line.as_bytes(), &mut tags).ok_or_else(|| {
                Failure::malformed(format!(
                    "{name} is {}; it must be * or a list of tags such as \"17\". Copy the tag \
                     from the ETag header of an answer",
                    String::from_utf8_lossy(line.as_bytes())
                ))
            })?;
        }
        if tags.is_empty() {
            return Err(Failure::malformed(format!(
                "{name} is empty; it must be * or a list of tags such as \"17\""
            )));
        }
        Ok(Some(Self::These(tags)))
    }

    /// For writes, which ignore weak tags. `revision` is `None` if nothing exists.
    fn match_strongly(&self, revision: Option<u64>) -> bool {
        self.match_any(revision, |tag| !tag.is_weak)
    }

    fn match_weakly(&self, revision: Option<u64>) -> bool {
        self.match_any(revision, |_| true)
    }

    fn match_any(&self, revision: Option<u64>, counts: impl Fn(&Tag) -> bool) -> bool {
        match self {
            Self::Any => revision.is_some(),
            Self::These(tags) => tags
                .iter()
                .any(|tag| counts(tag) && tag.revision.is_some() && tag.revision == revision),
        }
    }

    /// The revisions that [`match_strongly`](Self::match_strongly), ascending. `None` if all do.
    fn strong_revisions(&self) -> Option<Vec<u64>> {
        let Self::These(tags) = self else {
            return None;
        };
        let strong = tags.iter().filter(|tag| !tag.is_weak);
        let mut revisions: Vec<u64> = strong.filter_map(|tag| tag.revision).collect();
        revisions.sort_unstable();
        revisions.dedup();
        Some(revisions)
    }
}

/// Appends the tags of a list. Elements of the list may be empty (RFC 9110 §5.6.1).
fn parse_list(mut left: &[u8], tags: &mut Vec<Tag>) -> Option<()> {
    loop {
        left = left.trim_ascii();
        if let Some(rest) = left.strip_prefix(b",") {
            left = rest;
            continue;
        }
        if left.is_empty() {
            return Some(());
        }
        let (tag, rest) = parse_tag(left)?;
        tags.push(tag);
        left = rest.trim_ascii();
        if !left.is_empty() && !left.starts_with(b",") {
            return None;
        }
    }
}

/// Returns the first tag and the text after it.
fn parse_tag(text: &[u8]) -> Option<(Tag, &[u8])> {
    let (is_weak, quoted) = match text.strip_prefix(b"W/") {
        Some(rest) => (true, rest),
        None => (false, text),
    };
    let (opaque, rest) = match quoted.strip_prefix(b"\"") {
        Some(quoted) => {
            let end = quoted.iter().position(|byte| *byte == b'"')?;
            let opaque = &quoted[..end];
            let rest = &quoted[end + 1..];
            let is_opaque = |byte: &u8| matches!(byte, 0x21 | 0x23..=0x7e | 0x80..);
            (opaque.iter().all(is_opaque).then_some(opaque)?, rest)
        }
        // Not a tag of RFC 9110: the plain number from the `Revision` header, for people who use
        // `curl`.
        None if !is_weak && text[0].is_ascii_digit() => {
            let digits = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
            text.split_at(digits)
        }
        None => return None,
    };
    let revision = std::str::from_utf8(opaque)
        .ok()
        .and_then(|text| text.parse().ok())
        // Tags are compared as text, so `"017"` is not the tag `"17"`.
        .filter(|revision: &u64| *revision > 0 && revision.to_string().as_bytes() == opaque);
    Some((Tag { is_weak, revision }, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(lines: &[&[u8]]) -> Result<Option<Tags>, Failure> {
        let mut headers = HeaderMap::new();
        for line in lines {
            let value = axum::http::HeaderValue::from_bytes(line).unwrap();
            headers.append("if-match", value);
        }
        Tags::of(&headers, "if-match")
    }

    #[test]
    fn lists_weak_tags_and_opaque_strings_are_understood() {
        assert_eq!(of(&[]).unwrap(), None);
        assert_eq!(of(&[b" * "]).unwrap(), Some(Tags::Any));
        for (lines, strong) in [
            (&[&b"\"17\""[..]][..], &[17][..]),
            (&[b"17"], &[17]),
            (&[b"\"9\", \"17\" ,W/\"4\",\"9\""], &[9, 17]),
            (&[b"\"17\"", b"3"], &[3, 17]),
            (&[b", \"17\",,"], &[17]),
            (&[b"\"\", \"*\", \"a,b\", \"\xc3\xa9\""], &[]),
            (&[b"\"017\", \"+17\", \"0\", \"99999999999999999999\""], &[]),
        ] {
            let tags = of(lines).unwrap().unwrap();
            assert_eq!(tags.strong_revisions().unwrap(), strong, "{lines:?}");
            for revision in strong {
                assert!(tags.match_strongly(Some(*revision)));
            }
            assert!(!tags.match_strongly(None) && !tags.match_weakly(None));
            assert!(!tags.match_strongly(Some(4)));
        }
        let weak = of(&[b"W/\"4\""]).unwrap().unwrap();
        assert!(weak.match_weakly(Some(4)) && !weak.match_strongly(Some(4)));
        assert!(Tags::Any.match_strongly(Some(1)) && !Tags::Any.match_weakly(None));
    }

    #[test]
    fn what_is_no_list_of_tags_is_malformed() {
        for line in [
            &b""[..],
            b",",
            b"x",
            b"\"1",
            b"1\"",
            b"\"1\" \"2\"",
            b"w/\"1\"",
            b"W/1",
            b"W/",
            b"\"a b\"",
            b"*, \"1\"",
            b"-1",
        ] {
            assert!(of(&[line]).is_err(), "{line:?}");
        }
        assert!(of(&[b"*", b"*"]).is_err());
    }
}
