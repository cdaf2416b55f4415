//! Reading records from a file that may be damaged.

use std::io;

use bytes::Bytes;

use crate::files::OpenFile;
use crate::format::{RECORD_FIRST_BYTE, RECORD_HEADER_BYTES, RecordHeader};

const WINDOW_BYTES: usize = 64 << 10;

/// Reads a file from front to back through a buffer. Never allocates more than the length of the
/// file.
#[derive(Debug)]
pub(crate) struct Scanner<'a> {
    file: &'a dyn OpenFile,
    len: u64,
    window: Vec<u8>,
    window_at: u64,
    window_bytes: usize,
}

/// The content of a file at an offset.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Found {
    Record(RecordHeader, Bytes),
    /// No record header of this segment.
    NoHeader,
    /// A record header, but its body is missing or does not match its checksum.
    BadBody(RecordHeader),
}

impl<'a> Scanner<'a> {
    /// Reads at most `len` bytes of `file`.
    pub(crate) fn new(file: &'a dyn OpenFile, len: u64) -> io::Result<Self> {
        Ok(Self {
            file,
            len: file.size()?.min(len),
            window: Vec::new(),
            window_at: 0,
            window_bytes: WINDOW_BYTES,
        })
    }

    /// Reads no more at once than the caller needs.
    pub(crate) fn expecting(mut self, bytes: u64) -> Self {
        self.window_bytes =
            usize::try_from(bytes).map_or(WINDOW_BYTES, |bytes| bytes.min(WINDOW_BYTES));
        self
    }

    pub(crate) const fn len(&self) -> u64 {
        self.len
    }

    /// Returns the bytes from `offset` on: at least `wanted`, or all up to the end.
    fn window(&mut self, offset: u64, wanted: usize) -> io::Result<&[u8]> {
        let left = usize::try_from(self.len.saturating_sub(offset)).unwrap_or(usize::MAX);
        let wanted = wanted.min(left);
        let kept = self.buffered(offset).len();
        if kept < wanted {
            // No byte is read twice.
            self.window.drain(..self.window.len() - kept);
            self.window
                .resize(self.window_bytes.max(wanted).min(left), 0);
            // Marks the window as empty in case reading fails.
            self.window_at = u64::MAX;
            (self.file).read_to_check(&mut self.window[kept..], offset + kept as u64)?;
            self.window_at = offset;
        }
        Ok(self.buffered(offset))
    }

    /// The bytes from `offset` on that the window has.
    fn buffered(&self, offset: u64) -> &[u8] {
        let skip = offset.checked_sub(self.window_at);
        let bytes = skip.and_then(|skip| self.window.get(usize::try_from(skip).ok()?..));
        bytes.unwrap_or_default()
    }

    /// Reads the record at `offset`. Does not check its sequence number.
    pub(crate) fn record(&mut self, offset: u64, salt: u64) -> io::Result<Found> {
        let bytes = self.window(offset, RECORD_HEADER_BYTES)?;
        let Some(header) = RecordHeader::decode(bytes).filter(|header| header.salt == salt) else {
            return Ok(Found::NoHeader);
        };
        // Check the length before allocating the body.
        if offset.saturating_add(header.record_len()) > self.len {
            return Ok(Found::BadBody(header));
        }
        let body_len = header.body_len as usize;
        let body_at = offset + RECORD_HEADER_BYTES as u64;
        let body = if body_len <= WINDOW_BYTES {
            let bytes = self.window(body_at, body_len)?;
            Bytes::copy_from_slice(bytes.get(..body_len).unwrap_or_default())
        } else {
            let mut body = vec![0; body_len];
            let buffered = self.buffered(body_at);
            let (old, new) = body.split_at_mut(buffered.len().min(body_len));
            old.copy_from_slice(&buffered[..old.len()]);
            self.file.read_to_check(new, body_at + old.len() as u64)?;
            body.into()
        };
        if crc32fast::hash(&body) != header.body_crc {
            return Ok(Found::BadBody(header));
        }
        Ok(Found::Record(header, body))
    }

    /// Finds the next record header of the segment, at `offset` or any byte after it.
    ///
    /// A header has its own checksum and the segment's salt. So it proves that the record was
    /// written, even if its body is damaged.
    pub(crate) fn next_header(
        &mut self,
        mut offset: u64,
        salt: Option<u64>,
    ) -> io::Result<Option<(u64, RecordHeader)>> {
        while offset < self.len {
            let bytes = self.window(offset, RECORD_HEADER_BYTES)?;
            if bytes.len() < RECORD_HEADER_BYTES {
                return Ok(None);
            }
            let starts = bytes.len() - RECORD_HEADER_BYTES + 1;
            let mut at = 0;
            while let Some(skip) = bytes
                .get(at..starts)
                .and_then(|rest| rest.iter().position(|&byte| byte == RECORD_FIRST_BYTE))
            {
                at += skip;
                let header = bytes.get(at..).and_then(RecordHeader::decode);
                if let Some(header) = header.filter(|it| salt.is_none_or(|salt| it.salt == salt)) {
                    return Ok(Some((offset + at as u64, header)));
                }
                at += 1;
            }
            // Windows overlap, so that a header across two of them is found.
            offset += starts as u64;
        }
        Ok(None)
    }

    /// Returns the offset after the last non-zero byte from `offset` on, or `offset` if all are
    /// zero.
    pub(crate) fn end_of_data(&mut self, offset: u64) -> io::Result<u64> {
        let mut at = offset;
        let mut end = offset;
        while at < self.len {
            let bytes = self.window(at, 1)?;
            if let Some(last) = bytes.iter().rposition(|&byte| byte != 0) {
                end = at + last as u64 + 1;
            }
            at += bytes.len() as u64;
        }
        Ok(end)
    }
}
