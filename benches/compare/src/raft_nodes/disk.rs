//! The simplest durable log for openraft: a thread that writes entries to a file and syncs it.

use std::fs::File;
use std::io::{self, Seek, SeekFrom, Write as _};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

use openraft::EntryPayload;
use openraft::storage::IOFlushed;

use super::store::{Command, Entry, Types};

/// The file is emptied when it is larger than this. It is never read.
const MAX_BYTES: u64 = 64 << 20;

/// Encoded entries, and the callback for when they are durable.
pub(super) type Write = (Vec<u8>, IOFlushed<Types>);

/// Starts the thread. It ends when all senders are dropped.
pub(super) fn start() -> Sender<Write> {
    let (sender, writes) = channel();
    let file = tempfile::tempfile_in(super::log_folder()).expect("a file for the log");
    thread::spawn(move || run(file, &writes));
    sender
}

fn run(mut file: File, writes: &Receiver<Write>) {
    let mut size = 0;
    while let Ok(first) = writes.recv() {
        // All waiting writes share one sync.
        let batch = [first].into_iter().chain(writes.try_iter());
        let (bytes, callbacks): (Vec<_>, Vec<_>) = batch.unzip();
        let written = write(&mut file, &mut size, &bytes.concat()).map_err(|error| error.kind());
        for callback in callbacks {
            callback.io_completed(written.map_err(io::Error::from));
        }
    }
}

/// Makes two system calls, as Quorate's log does.
fn write(file: &mut File, size: &mut u64, bytes: &[u8]) -> io::Result<()> {
    if *size > MAX_BYTES {
        file.set_len(0)?;
        file.seek(SeekFrom::Start(0))?;
        *size = 0;
    }
    *size += bytes.len() as u64;
    file.write_all(bytes)?;
    file.sync_data()
}

/// Appends term, index, length and command.
pub(super) fn encode(entry: &Entry, into: &mut Vec<u8>) {
    let command: &[u8] = match &entry.payload {
        EntryPayload::Normal(Command(command)) => command,
        EntryPayload::Blank | EntryPayload::Membership(_) => &[],
    };
    into.extend(entry.log_id.leader_id.term.to_le_bytes());
    into.extend(entry.log_id.index.to_le_bytes());
    into.extend((command.len() as u64).to_le_bytes());
    into.extend(command);
}
