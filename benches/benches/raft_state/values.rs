//! A large state in memory, which tells what it is doing.

use std::io::{self, BufRead, Read};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use bytes::{Buf, Bytes};
use imbl::OrdMap;
use quorate_raft_node::{Frozen, Index, RestoreError, StateMachine};

pub(crate) const VALUE_BYTES: usize = 1_000;

/// The number of snapshots that members of this process are writing.
static WRITING: AtomicU64 = AtomicU64::new(0);
/// Whether a member of this process has begun to load a snapshot.
pub(crate) static IS_LOADING: AtomicBool = AtomicBool::new(false);
/// The longest time in microseconds for which a freeze, or a command after one, stopped the
/// commands.
pub(crate) static LONGEST_PAUSE: AtomicU64 = AtomicU64::new(0);

/// Values by number. A clone shares everything.
#[derive(Default)]
pub(crate) struct Values(OrdMap<u64, Bytes>);

/// The command that sets a value.
pub(crate) fn command(number: u64) -> Bytes {
    let mut command = vec![7; 8 + VALUE_BYTES];
    command[..8].copy_from_slice(&number.to_le_bytes());
    command.into()
}

impl Values {
    /// Copies the value. A slice of the command would keep a whole buffer of the transport.
    pub(crate) fn set(&mut self, mut command: &[u8]) {
        let number = command.get_u64_le();
        self.0.insert(number, Bytes::copy_from_slice(command));
    }
}

impl StateMachine for Values {
    type Response = ();

    fn apply(&mut self, _: Index, command: &Bytes) {
        let begin = Instant::now();
        self.set(command);
        if is_writing() {
            note_pause(begin);
        }
    }

    fn snapshot(&self) -> Bytes {
        self.freeze().into_bytes().unwrap_or_default()
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        self.restore_from(&mut &data[..])
    }

    fn freeze(&self) -> Frozen {
        let begin = Instant::now();
        let values = self.0.clone();
        note_pause(begin);
        Frozen::new(move |out| {
            WRITING.fetch_add(1, Ordering::Relaxed);
            let written = values.iter().try_for_each(|(number, value)| {
                out.write_all(&number.to_le_bytes())?;
                out.write_all(value)
            });
            drop(values);
            WRITING.fetch_sub(1, Ordering::Relaxed);
            written
        })
    }

    fn restore_from(&mut self, source: &mut dyn Read) -> Result<(), RestoreError> {
        IS_LOADING.store(true, Ordering::Relaxed);
        let mut source = io::BufReader::new(source);
        let mut command = [0; 8 + VALUE_BYTES];
        self.0.clear();
        while !source.fill_buf()?.is_empty() {
            source.read_exact(&mut command)?;
            self.set(&command);
        }
        Ok(())
    }
}

/// Whether a member of this process is writing a snapshot.
pub(crate) fn is_writing() -> bool {
    WRITING.load(Ordering::Relaxed) > 0
}

fn note_pause(begin: Instant) {
    let micros = begin.elapsed().as_micros() as u64;
    LONGEST_PAUSE.fetch_max(micros, Ordering::Relaxed);
}
