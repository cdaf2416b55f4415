//! The thread that writes. redb has one writer at a time, which blocks its thread.

use std::sync::Arc;

use quorate_cells::{CellError, Swap, Swapped};
use redb::Error;
use tokio::sync::{mpsc, oneshot};

use crate::clock::Clock;
use crate::file::{CellFile, not_done};
use crate::tables::Tables;

/// The most writes that share one commit.
const MAX_BATCH: usize = 256;

pub(crate) struct Request {
    pub(crate) swap: Swap,
    pub(crate) answer: oneshot::Sender<Result<Swapped, CellError>>,
}

/// Writes until all senders are gone.
pub(crate) fn run(file: &CellFile, clock: Clock, mut waiting: mpsc::Receiver<Request>) {
    let mut batch = Vec::new();
    while waiting.blocking_recv_many(&mut batch, MAX_BATCH) > 0 {
        // A caller may have been cancelled, so a closed channel is no error.
        match write(file, clock, &batch) {
            Ok(answers) => {
                for (request, answer) in batch.drain(..).zip(answers) {
                    let _ = request.answer.send(Ok(answer));
                }
            }
            Err(failed) => {
                for request in batch.drain(..) {
                    let _ = request.answer.send(Err(failed.answer()));
                }
            }
        }
    }
}

fn write(file: &CellFile, clock: Clock, batch: &[Request]) -> Result<Vec<Swapped>, Failed> {
    let mut may_be_done = false;
    let written = file.with(|database| {
        file.check_name()?;
        let transaction = database.begin_write()?;
        let mut tables = Tables::open(&transaction)?;
        let now = clock.now();
        let answers = batch.iter().map(|request| tables.swap(&request.swap, now));
        let answers: Vec<_> = answers.collect::<Result<_, Error>>()?;
        // Deletes more cells than the batch can write, so expired cells do not pile up.
        tables.delete_expired(now, 2 * batch.len())?;
        drop(tables);
        let is_conflict = |answer: &Swapped| matches!(answer, Swapped::Conflict(_));
        if answers.iter().all(is_conflict) {
            // Nothing was written, so the disk need not be flushed. A failed abort changes nothing,
            // either.
            let _ = transaction.abort();
        } else {
            may_be_done = true;
            transaction.commit()?;
            file.check_name()?;
        }
        Ok(answers)
    });
    written.map_err(|error| Failed {
        may_be_done,
        error: Arc::new(error),
    })
}

/// Why a batch failed. All its requests get the same answer.
struct Failed {
    may_be_done: bool,
    error: Arc<Error>,
}

impl Failed {
    fn answer(&self) -> CellError {
        if self.may_be_done {
            CellError::Unknown(self.error.clone().into())
        } else {
            not_done(self.error.clone())
        }
    }
}
