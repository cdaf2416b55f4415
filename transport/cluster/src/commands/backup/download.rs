//! Checks a backup while it arrives, and writes it.
//!
//! A piece is written only after its complete lines were checked. So a stream gets the last line
//! only if the checksum in it is right.

use std::io::{self, BufRead, Read};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use tokio::sync::mpsc;

use super::target::{Sink, detached};
use crate::client::seam::{Body, cause};
use crate::service::backup_file::{self, Entry, FormatError, Header};

/// A complete backup, which is written and synced.
pub(super) struct Downloaded {
    pub(super) header: Header,
    pub(super) keys: u64,
    pub(super) counters: u64,
}

pub(super) enum DownloadError {
    /// The backup is incomplete or damaged.
    Broken {
        what: String,
        has_written: bool,
    },
    Write(io::Error),
}

/// Fails if nothing arrives for the time `patience`. Hands the sink back for another attempt.
pub(super) async fn download(
    body: Body,
    patience: Duration,
    sink: Sink,
) -> io::Result<(Sink, Result<Downloaded, DownloadError>)> {
    let (sender, pieces) = mpsc::channel(4);
    tokio::spawn(receive(body, patience, sender));
    let mut tee = Tee {
        pieces,
        piece: Bytes::new(),
        consumed: 0,
        sink,
        has_written: false,
        write_error: None,
    };
    detached(move || {
        let result = tee.check_and_write();
        (tee.sink, result)
    })
    .await
}

async fn receive(mut body: Body, patience: Duration, pieces: mpsc::Sender<io::Result<Bytes>>) {
    let failure = loop {
        match tokio::time::timeout(patience, body.frame()).await {
            Ok(None) => return,
            Ok(Some(Ok(frame))) => {
                let piece = frame.into_data().unwrap_or_default();
                if pieces.send(Ok(piece)).await.is_err() {
                    return;
                }
            }
            Ok(Some(Err(error))) => break format!("the connection was lost: {}", cause(&error)),
            Err(_) => break format!("nothing arrived for {} s", patience.as_secs()),
        }
    };
    let _ = pieces.send(Err(io::Error::other(failure))).await;
}

/// Reads the pieces, and writes each one when its reader asks for the next.
struct Tee {
    pieces: mpsc::Receiver<io::Result<Bytes>>,
    piece: Bytes,
    consumed: usize,
    sink: Sink,
    has_written: bool,
    write_error: Option<io::Error>,
}

impl Tee {
    fn check_and_write(&mut self) -> Result<Downloaded, DownloadError> {
        let mut keys = 0;
        let mut counters = 0;
        // `backup_file::read` looks for data after the last line. That call writes the last piece.
        let header = backup_file::read(&mut *self, |entry| {
            match entry {
                Entry::Key(_) => keys += 1,
                Entry::Counter(_) => counters += 1,
                Entry::IdempotencyKey(_) => {}
            }
            Ok(())
        });
        if let Some(error) = self.write_error.take() {
            return Err(DownloadError::Write(error));
        }
        let header = header.map_err(|error| DownloadError::Broken {
            what: match error {
                FormatError::Io(error) => error.to_string(),
                error => format!("its answer cannot be used: {error}"),
            },
            has_written: self.has_written,
        })?;
        self.sink.sync().map_err(DownloadError::Write)?;
        Ok(Downloaded {
            header,
            keys,
            counters,
        })
    }
}

impl BufRead for Tee {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.consumed == self.piece.len() {
            let checked = std::mem::take(&mut self.piece);
            self.consumed = 0;
            self.has_written |= !checked.is_empty();
            if let Err(error) = self.sink.write(&checked) {
                self.write_error = Some(error);
                return Err(io::ErrorKind::Other.into());
            }
            match self.pieces.blocking_recv() {
                Some(piece) => self.piece = piece?,
                None => break,
            }
        }
        Ok(&self.piece[self.consumed..])
    }

    fn consume(&mut self, bytes: usize) {
        self.consumed += bytes;
    }
}

impl Read for Tee {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let bytes = self.fill_buf()?.read(out)?;
        self.consume(bytes);
        Ok(bytes)
    }
}
