//! The file of a backup: a line of JSON for each key, counter and idempotency key.
//!
//! ```json
//! {"backup":{"version":2,"cluster":"quorate","revision":9,"token":3,"limits":{…}}}
//! {"key":{"key":"colour","revision":7,"value":"red"}}
//! {"counter":{"name":"visits","value":5,"revision":9}}
//! {"idempotency_key":{"key":"3f0c","fingerprint":"…","remaining_ms":598000,"answer":{…}}}
//! {"end":{"blake3":"…"}}
//! ```
//!
//! The last line has the BLAKE3 hash of all lines before it, so a file without it is incomplete.
//! An editor may remove its newline, or add empty lines after it. Such a file is still complete.
//!
//! Version 1 has no idempotency keys.
//!
//! If no leader has confirmed the state, the first line also has `"stale":{"max_age_ms":1500}`.
//! Readers ignore fields that they do not know.

use std::io::{self, BufRead};
use std::{fmt, iter};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::backup_keys::IdempotencyEntry;
use crate::api::{CounterEntry, KeyEntry};
use crate::numbers::grouped;
use crate::service::{Contents, Limits};

/// The first bytes of every backup.
pub(crate) const MAGIC: &[u8] = br#"{"backup":"#;
/// The server sends pieces of about this size.
const PIECE_BYTES: usize = 256 << 10;
/// A line has a value of at most 1 MiB, and JSON may need six bytes to escape one byte.
const MAX_LINE_BYTES: u64 = 8 << 20;

/// The versions of the format.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Version {
    /// The only version that 0.1.4 reads.
    WithoutIdempotencyKeys = 1,
    Complete = 2,
}

pub(crate) const NEWEST_VERSION: u32 = Version::Complete as u32;

#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
enum Line {
    Backup(Header),
    Key(KeyEntry),
    Counter(CounterEntry),
    IdempotencyKey(IdempotencyEntry),
    End { blake3: String },
}

/// The first line.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Header {
    version: u32,
    /// The name of the cluster.
    pub(crate) cluster: String,
    /// The backup has every write up to this index of the log.
    pub(crate) revision: u64,
    /// The newest fencing token that was granted.
    pub(crate) token: u64,
    pub(crate) limits: Limits,
    /// `None` if the backup has every write that was acknowledged before it began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) stale: Option<Stale>,
}

impl Header {
    pub(crate) fn has_idempotency_keys(&self) -> bool {
        self.version >= Version::Complete as u32
    }
}

/// How far a backup may be behind its cluster.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Stale {
    /// The backup has every write that was acknowledged this long before it began. `None` if
    /// unknown.
    pub(crate) max_age_ms: Option<u64>,
}

impl fmt::Display for Stale {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.max_age_ms {
            Some(millis) => write!(
                f,
                "STALE: its state was up to {} s old when it was saved",
                grouped(millis.div_ceil(1_000))
            ),
            None => f.write_str("STALE: its state was of unknown age when it was saved"),
        }
    }
}

/// A line between the first and the last.
#[derive(Debug)]
pub(crate) enum Entry {
    Key(KeyEntry),
    Counter(CounterEntry),
    IdempotencyKey(IdempotencyEntry),
}

/// Why a file cannot be used as a backup.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FormatError {
    #[error("cannot read it: {0}")]
    Io(#[from] io::Error),
    #[error("it is not a Quorate backup")]
    NoBackup,
    #[error("it is not in the format that Quorate writes: {0}")]
    Converted(&'static str),
    #[error(
        "it has the format version {found}, and this program reads versions 1 to \
         {NEWEST_VERSION}. Use the version of quorate that wrote it"
    )]
    Version { found: u32 },
    #[error("it is incomplete: it ends after line {lines}. Copy it again, or use another backup")]
    Truncated { lines: u64 },
    #[error("it is damaged: {what}. Copy it again, or use another backup")]
    Damaged { what: String },
}

/// Reads a whole backup.
pub(crate) fn read_service(file: impl BufRead) -> Result<(Header, super::Service), FormatError> {
    let mut service = super::Service::new();
    let header = read(file, |entry| match entry {
        Entry::Key(entry) => service.add_key(entry),
        Entry::Counter(entry) => service.add_counter(entry),
        Entry::IdempotencyKey(entry) => service.add_idempotency_key(entry),
    })?;
    Ok((header, service))
}

/// Encodes a backup in pieces of about [`PIECE_BYTES`].
pub(crate) fn write(
    version: Version,
    cluster: String,
    revision: u64,
    stale: Option<Stale>,
    contents: Contents,
) -> impl Iterator<Item = Bytes> {
    let header = Header {
        version: version as u32,
        cluster,
        revision,
        token: contents.last_token,
        limits: contents.limits,
        stale,
    };
    let data = iter::once(Line::Backup(header))
        .chain(contents.keys().map(Line::Key))
        .chain(contents.counters().map(Line::Counter));
    let answers = (version == Version::Complete).then(|| contents.into_idempotency_keys());
    let mut lines = data.chain(answers.into_iter().flatten().map(Line::IdempotencyKey));
    let mut hash = Some(blake3::Hasher::new());
    iter::from_fn(move || {
        let mut piece = Vec::new();
        let before = hash.as_mut()?;
        while piece.len() < PIECE_BYTES {
            match lines.next() {
                Some(line) => put(&mut piece, &line),
                None => {
                    let blake3 = before.update(&piece).finalize().to_string();
                    hash = None;
                    put(&mut piece, &Line::End { blake3 });
                    return Some(piece.into());
                }
            }
        }
        before.update(&piece);
        Some(piece.into())
    })
}

fn put(out: &mut Vec<u8>, line: &Line) {
    // Cannot fail: a line has only text and numbers.
    let _ = serde_json::to_writer(&mut *out, line);
    out.push(b'\n');
}

/// Reads the first line, and checks nothing else.
pub(crate) fn read_header(file: impl BufRead) -> Result<Header, FormatError> {
    let mut text = Vec::new();
    read_line(file, &mut text)?;
    parse_header(&text)
}

/// Reads a backup. `add` gets the entries before the checksum is checked, so discard them if this
/// fails.
pub(crate) fn read(
    mut file: impl BufRead,
    mut add: impl FnMut(Entry) -> Result<(), String>,
) -> Result<Header, FormatError> {
    let mut hash = blake3::Hasher::new();
    let mut text = Vec::new();
    read_line(&mut file, &mut text)?;
    let header = match text[..] {
        [0x1f, 0x8b, ..] => Err(FormatError::Converted(
            "it is compressed. Unpack it with gzip -d",
        )),
        [0xef, 0xbb, 0xbf, b'{', ..] | [0xff, 0xfe, b'{', ..] | [.., b'}', b'\r', b'\n'] => {
            Err(FormatError::Converted(
                "it has a byte order mark or the line endings of Windows. Convert it with dos2unix",
            ))
        }
        _ => parse_header(&text),
    }?;
    let mut number = 1;
    loop {
        hash.update(&text);
        number += 1;
        read_line(&mut file, &mut text)?;
        let line = serde_json::from_slice(&text);
        if !text.ends_with(b"\n") && !matches!(line, Ok(Line::End { .. })) {
            return Err(FormatError::Truncated { lines: number - 1 });
        }
        let damaged = |what: String| FormatError::Damaged {
            what: format!("line {number}: {what}"),
        };
        let added = match line.map_err(|error| damaged(error.to_string()))? {
            Line::Key(entry) => add(Entry::Key(entry)),
            Line::Counter(entry) => add(Entry::Counter(entry)),
            Line::IdempotencyKey(entry) => add(Entry::IdempotencyKey(entry)),
            Line::Backup(_) => Err("it is a second first line".to_owned()),
            Line::End { blake3 } if blake3 != hash.finalize().to_string() => {
                Err("its checksum does not match the lines before".to_owned())
            }
            Line::End { .. } if !is_rest_blank(&mut file)? => {
                Err("more follows after the last line".to_owned())
            }
            Line::End { .. } => return Ok(header),
        };
        added.map_err(damaged)?;
    }
}

fn is_rest_blank(file: impl BufRead) -> io::Result<bool> {
    for byte in file.bytes() {
        if !byte?.is_ascii_whitespace() {
            return Ok(false);
        }
    }
    Ok(true)
}

fn read_line(file: impl BufRead, text: &mut Vec<u8>) -> io::Result<usize> {
    text.clear();
    file.take(MAX_LINE_BYTES).read_until(b'\n', text)
}

fn parse_header(text: &[u8]) -> Result<Header, FormatError> {
    match serde_json::from_slice(text) {
        Ok(Line::Backup(header)) if (1..=NEWEST_VERSION).contains(&header.version) => Ok(header),
        Ok(Line::Backup(Header { version: found, .. })) => Err(FormatError::Version { found }),
        _ => Err(FormatError::NoBackup),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::Service;

    fn limits() -> Limits {
        Limits {
            bytes: 1,
            leases: 2,
            idempotency_keys: 3,
        }
    }

    fn backup() -> Vec<u8> {
        let mut service = Service::new().continue_with(limits(), 3);
        for (key, value) in [("a", &b"red\n"[..]), ("b", &[0, 255])] {
            let entry = KeyEntry {
                key: key.to_owned(),
                revision: 7,
                value: Some(Bytes::from_static(value)),
            };
            service.add_key(entry).unwrap();
        }
        let counter = CounterEntry {
            name: "n".to_owned(),
            value: -5,
            revision: 9,
        };
        service.add_counter(counter).unwrap();
        let version = Version::WithoutIdempotencyKeys;
        write(version, "c".to_owned(), 9, None, service.contents())
            .flatten()
            .collect()
    }

    fn check(bytes: &[u8]) -> Result<(Header, Vec<Entry>), FormatError> {
        let mut entries = Vec::new();
        let header = read(bytes, |entry| {
            entries.push(entry);
            Ok(())
        })?;
        Ok((header, entries))
    }

    #[test]
    fn a_backup_is_a_line_for_each_entry() {
        let text = String::from_utf8(backup()).unwrap();
        let lines: Vec<_> = text.lines().collect();
        let expected = [
            r#"{"backup":{"version":1,"cluster":"c","revision":9,"token":3,"limits":{"bytes":1,"leases":2,"idempotency_keys":3}}}"#,
            r#"{"key":{"key":"a","revision":7,"value":"red\n"}}"#,
            r#"{"key":{"key":"b","revision":7,"value_base64":"AP8="}}"#,
            r#"{"counter":{"name":"n","value":-5,"revision":9}}"#,
        ];
        assert_eq!(lines[..4], expected);
        let (header, entries) = check(text.as_bytes()).unwrap();
        assert_eq!((header.revision, header.token, entries.len()), (9, 3, 3));
    }

    #[test]
    fn every_truncated_or_changed_backup_is_refused() {
        let good = backup();
        for end in 0..good.len() - 1 {
            assert!(check(&good[..end]).is_err(), "{end}");
        }
        for at in 0..good.len() {
            let mut damaged = good.clone();
            damaged[at] ^= 1;
            assert!(check(&damaged).is_err(), "{at}");
        }
        let twice = [&good[..], &good[..]].concat();
        assert!(check(&twice).is_err());
        let half = check(&good[..good.len() / 2]).unwrap_err().to_string();
        assert!(half.contains("incomplete: it ends after line"), "{half}");
        let newer = String::from_utf8(good)
            .unwrap()
            .replace("\"version\":1", "\"version\":3");
        assert!(matches!(
            check(newer.as_bytes()),
            Err(FormatError::Version { found: 3 })
        ));
    }

    #[test]
    fn only_the_checked_lines_must_be_unchanged() {
        let good = String::from_utf8(backup()).unwrap();
        for end in ["", "\n\n", "\n\r\n \n"] {
            let edited = good.trim_end().to_owned() + end;
            assert_eq!(check(edited.as_bytes()).unwrap().1.len(), 3, "{end:?}");
            for changed in [
                edited.replace("red", "tan"),
                edited.replacen('\n', "\n\n", 1),
                edited.clone() + "\nx",
            ] {
                let refused = check(changed.as_bytes());
                assert!(
                    matches!(refused, Err(FormatError::Damaged { .. })),
                    "{changed}"
                );
            }
        }
    }

    #[test]
    fn a_converted_file_is_refused_with_the_cause() {
        for (file, advice) in [
            (&b"\x1f\x8b\x08"[..], "gzip"),
            (b"\xef\xbb\xbf{}\n", "dos2unix"),
            (b"\xff\xfe{\0", "dos2unix"),
            (b"{}\r\n", "dos2unix"),
        ] {
            let error = read(file, |_| Ok(())).unwrap_err().to_string();
            assert!(error.contains(advice), "{error}");
        }
    }
}
