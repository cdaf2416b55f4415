//! The bytes of a recorded answer.
//!
//! All numbers are little-endian.
//!
//! ```text
//! version u8 = 1, status u16
//! headers, then trailers: count u16, then for each: name_len u16, name, value_len u32, value
//! body: the rest
//! ```
//!
//! A reader replays every header of a record. So [`IDEMPOTENT_OMITTED`] and the headers that a user
//! keeps are ordinary headers here, and servers that do not know them replay them too.

use bytes::{BufMut as _, Bytes, BytesMut};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, response};
use quorate_clocks::codec::Reader;
use quorate_idempotency::Class;
use quorate_idempotency_tokio::shell::Ending;

use crate::body::{Body, Buffer};
use crate::{Problem, grpc};

/// Is `true` in an answer that was recorded earlier. Scripts in browsers see it only if CORS
/// exposes it.
pub const IDEMPOTENT_REPLAYED: HeaderName = HeaderName::from_static("idempotent-replayed");
/// Lists what a replay lacks of the first answer, separated by commas: the names of headers and
/// trailers, and `body`. Scripts in browsers see it only if CORS exposes it.
pub const IDEMPOTENT_OMITTED: HeaderName = HeaderName::from_static("idempotent-omitted");

const VERSION: u8 = 1;

/// The headers and trailers that are recorded, since they describe the answer. All others may be
/// secrets, such as `Set-Cookie`. The crate's docs list these.
const KEPT: [&str; 20] = [
    "allow",
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-location",
    "content-type",
    "etag",
    "grpc-encoding",
    "grpc-message",
    "grpc-status",
    "grpc-status-details-bin",
    "idempotent-problem",
    "idempotent-retry",
    "last-modified",
    "link",
    "location",
    "preference-applied",
    "retry-after",
    "vary",
];

/// The headers that concern one connection or one moment. They are neither recorded nor listed as
/// omitted.
const CONNECTION_HEADERS: [&str; 6] = [
    "connection",
    "content-length",
    "date",
    "keep-alive",
    "trailer",
    "transfer-encoding",
];

/// The headers that describe the body, besides those that start with `content-`.
const BODY_HEADERS: [&str; 5] = [
    "digest",
    "etag",
    "grpc-encoding",
    "last-modified",
    "repr-digest",
];

/// Writes an answer with the headers that are [`KEPT`] or the user's `own`. `body` is `None` if it
/// is not kept.
pub(crate) fn encode(
    answer: &response::Parts,
    body: Option<&Bytes>,
    trailers: Option<&HeaderMap>,
    own: &[HeaderName],
) -> Bytes {
    let mut omitted = Vec::new();
    let mut record = Record {
        status: answer.status,
        headers: select(&answer.headers, own, &mut omitted),
        trailers: trailers.map_or_else(HeaderMap::new, |all| select(all, own, &mut omitted)),
        body: body.cloned().unwrap_or_default(),
    };
    if !omitted.is_empty() {
        record.note_omitted(&omitted.join(", "));
    }
    if body.is_none() {
        record.drop_body();
    }
    record.write()
}

/// The outcome of an attempt with this record. If the store refuses its size, it is retried without
/// the body.
pub(crate) fn ending(class: Class, record: Bytes) -> Ending {
    Ending {
        class,
        // A transient outcome keeps the key for the same fingerprint, but a misdirected request may
        // return with another path or method.
        frees_key: class == Class::Transient && is_misdirected(&record),
        record: Some(record),
        shorten: |long| Some(ending(long.class, without_body(long.record.as_ref()?)?)),
    }
}

/// A record without its body. `None` if it had none.
fn without_body(record: &Bytes) -> Option<Bytes> {
    let mut record = Record::read(record).filter(|record| !record.body.is_empty())?;
    record.drop_body();
    Some(record.write())
}

/// A record with only the status of this one, and its code if it is of gRPC.
pub(crate) fn only_status(record: &Bytes) -> Bytes {
    let mut record = Record::read(record).expect("`encode` has written this record");
    let all = std::mem::take(&mut record.headers);
    for name in ["content-type", grpc::STATUS] {
        if let Some(value) = all.get(name) {
            record.headers.insert(name, value.clone());
        }
    }
    record.drop_body();
    record.write()
}

/// Whether the answer is a redirect, or says that this server lacks the route or the method.
fn is_misdirected(record: &Bytes) -> bool {
    Record::read(record).is_some_and(|record| {
        matches!(record.status.as_u16(), 307 | 308 | 404 | 405)
            || grpc::code_of(&record.headers, Some(&record.trailers)) == Some(grpc::UNIMPLEMENTED)
    })
}

/// Reads an answer. `None` if another program wrote it, or a newer version of this one.
pub(crate) fn decode(record: &Bytes, is_grpc: bool) -> Option<Response<Body>> {
    let mut record = Record::read(record)?;
    // Records of 0.1.0 lack the content type and the code of a long or slow gRPC answer.
    if is_grpc && record.status == StatusCode::OK {
        if grpc::code_of(&record.headers, Some(&record.trailers)).is_none() {
            return Some(Problem::InDoubt.answer(is_grpc));
        }
        record.headers.entry(CONTENT_TYPE).or_insert(grpc::KIND);
    }
    let trailers = Some(record.trailers).filter(|trailers| !trailers.is_empty());
    let mut answer = Response::new(Buffer::whole(record.body, trailers).followed_by(None));
    *answer.status_mut() = record.status;
    *answer.headers_mut() = record.headers;
    Some(answer)
}

/// Returns the headers that are recorded, and adds the names of the others to `omitted`.
fn select<'a>(all: &'a HeaderMap, own: &[HeaderName], omitted: &mut Vec<&'a str>) -> HeaderMap {
    let mut kept = HeaderMap::new();
    for (name, value) in all {
        if CONNECTION_HEADERS.contains(&name.as_str()) {
            continue;
        }
        if (KEPT.contains(&name.as_str()) || own.contains(name)) && !value.is_sensitive() {
            kept.append(name, value.clone());
        } else if !omitted.contains(&name.as_str()) {
            omitted.push(name.as_str());
        }
    }
    kept
}

struct Record {
    status: StatusCode,
    headers: HeaderMap,
    trailers: HeaderMap,
    body: Bytes,
}

impl Record {
    /// Removes the body, and the headers that describe it. Retries get the status and where to find
    /// the result.
    fn drop_body(&mut self) {
        self.body.clear();
        let trailers = std::mem::take(&mut self.trailers);
        let is_grpc = grpc::is_grpc(&self.headers);
        if is_grpc {
            // A gRPC answer without a message has its code in the headers.
            self.headers.extend(trailers);
        }
        let names: Vec<_> = self.headers.keys().cloned().collect();
        for name in names {
            if name.as_str().starts_with("content-") || BODY_HEADERS.contains(&name.as_str()) {
                self.headers.remove(name);
            }
        }
        if is_grpc {
            self.headers.insert(CONTENT_TYPE, grpc::KIND);
            if matches!(grpc::code_of(&self.headers, None), None | Some(b"0")) {
                grpc::set_not_kept(&mut self.headers);
            }
        }
        self.note_omitted("body");
    }

    fn note_omitted(&mut self, names: &str) {
        let list = match self.headers.get(IDEMPOTENT_OMITTED) {
            Some(earlier) => [earlier.as_bytes(), b", ", names.as_bytes()].concat(),
            None => names.into(),
        };
        // The name of a header is always a valid value.
        if let Ok(list) = list.try_into() {
            self.headers.insert(IDEMPOTENT_OMITTED, list);
        }
    }

    fn write(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(256 + self.body.len());
        out.put_u8(VERSION);
        out.put_u16_le(self.status.as_u16());
        for headers in [&self.headers, &self.trailers] {
            // `http` limits a map to 32,768 headers, and names to 64 KiB. Longer values than 4 GiB
            // do not exist.
            out.put_u16_le(headers.len() as u16);
            for (name, value) in headers {
                out.put_u16_le(name.as_str().len() as u16);
                out.put_slice(name.as_str().as_bytes());
                out.put_u32_le(value.len() as u32);
                out.put_slice(value.as_bytes());
            }
        }
        out.put_slice(&self.body);
        out.freeze()
    }

    fn read(record: &Bytes) -> Option<Self> {
        let reader = &mut Reader::new(record);
        if reader.u8().ok()? != VERSION {
            return None;
        }
        Some(Self {
            status: StatusCode::from_u16(reader.u16().ok()?).ok()?,
            headers: headers_of(reader)?,
            trailers: headers_of(reader)?,
            body: record.slice_ref(reader.rest()),
        })
    }
}

fn headers_of(reader: &mut Reader<'_>) -> Option<HeaderMap> {
    let mut headers = HeaderMap::new();
    for _ in 0..reader.u16().ok()? {
        let len = reader.u16().ok()?;
        let name = HeaderName::from_bytes(reader.bytes(len.into()).ok()?).ok()?;
        let len = reader.u32().ok()?;
        let value = HeaderValue::from_bytes(reader.bytes(len.into()).ok()?).ok()?;
        headers.append(name, value);
    }
    Some(headers)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(answer: response::Builder) -> response::Parts {
        answer.body(()).unwrap().into_parts().0
    }

    /// Later versions must read these bytes.
    #[test]
    fn version_1_is_pinned() {
        let head = head(Response::builder().status(201).header("location", "/p/7"));
        let trailers =
            HeaderMap::from_iter([("grpc-status".parse().unwrap(), "0".parse().unwrap())]);
        let bytes = encode(&head, Some(&"paid".into()), Some(&trailers), &[]);
        let expected = b"\x01\xc9\x00\
            \x01\x00\x08\x00location\x04\x00\x00\x00/p/7\
            \x01\x00\x0b\x00grpc-status\x01\x00\x00\x000\
            paid";
        assert_eq!(bytes, expected[..]);

        let answer = decode(&bytes, false).unwrap();
        assert_eq!(answer.status(), 201);
        assert_eq!(answer.headers()["location"], "/p/7");
        for len in 0..bytes.len() - "paid".len() {
            assert!(decode(&bytes.slice(..len), false).is_none(), "{len}");
        }
        assert!(decode(&Bytes::from_static(&[2, 0xc9, 0, 0, 0, 0, 0]), false).is_none());
    }

    /// During an upgrade, servers of the last release share the store. They read only version 1.
    #[test]
    fn omissions_and_own_headers_are_ordinary_headers_of_version_1() {
        let answer = Response::builder().header("x-id", "7");
        let head = head(answer.header("set-cookie", "session=secret"));
        let own = [HeaderName::from_static("x-id")];
        let expected = b"\x01\xc8\x00\x02\x00\
            \x04\x00x-id\x01\x00\x00\x007\
            \x12\x00idempotent-omitted\x10\x00\x00\x00set-cookie, body\
            \x00\x00";
        assert_eq!(encode(&head, None, None, &own), expected[..]);
        let whole = encode(&head, Some(&"paid".into()), None, &own);
        assert_eq!(without_body(&whole).unwrap(), expected[..]);
    }

    /// Release 0.1.0 wrote these bytes for a large answer, a slow gRPC answer, and a gRPC method
    /// that panicked.
    #[test]
    fn heads_of_an_earlier_release_are_replayed() {
        let large = b"\x01\xc9\x00\x01\x00\x04\x00etag\x01\x00\x00\x00e\x00\x00";
        let answer = decode(&Bytes::from_static(large), false).unwrap();
        assert_eq!(answer.status(), 201);

        let slow = b"\x01\xc8\x00\x00\x00\x00\x00";
        let panicked = b"\x01\xc8\x00\x02\x00\
            \x0c\x00grpc-message\x01\x00\x00\x00x\
            \x0b\x00grpc-status\x02\x00\x00\x0013\
            \x00\x00";
        for (record, code) in [(&slow[..], "9"), (&panicked[..], "13")] {
            let answer = decode(&Bytes::from_static(record), true).unwrap();
            assert_eq!(answer.headers()["content-type"], "application/grpc");
            assert_eq!(answer.headers()["grpc-status"], code);
        }
    }

    #[test]
    fn the_docs_list_the_headers_that_are_kept() {
        for name in KEPT {
            let quoted = format!("`{name}`");
            assert!(include_str!("lib.rs").contains(&quoted), "{name}");
        }
    }
}
