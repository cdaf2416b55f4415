//! Checks that the order of each process is one that the database had to keep.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;

use super::ReadHistoryError;
use crate::formats::ElleFile;
use crate::{Outcome, Record};

/// The sessions of a file. The isolation of transactions takes each process for one session.
#[derive(Default)]
pub(super) struct Sessions {
    of_process: BTreeMap<u64, u64>,
    process_of: BTreeMap<u64, u64>,
}

impl Sessions {
    /// Fails if the level or the session of a record says something that a history of transactions
    /// cannot.
    pub(super) fn check<I, O>(&mut self, record: &Record<I, O>) -> Result<(), String> {
        if let Some(level) = record.level.filter(|level| !level.is_linearizable()) {
            return Err(format!(
                "the transaction has the \"level\" {level}, but all transactions of a file must \
                 keep the same promise; remove the field, or the transaction"
            ));
        }
        let (process, Some(session)) = (record.operation.process, record.session) else {
            return Ok(());
        };
        if *self.of_process.entry(process).or_insert(session) != session
            || *self.process_of.entry(session).or_insert(process) != process
        {
            return Err(format!(
                "process {process} has session {session}, but one of them was used with another; \
                 give each \"session\" its own \"process\""
            ));
        }
        Ok(())
    }
}

/// Fails if a process starts a transaction before its last one has returned. Those of each process
/// must be in the order of their calls.
pub(super) fn refuse_overlaps(file: &ElleFile) -> Result<(), ReadHistoryError> {
    // For each process, the return and the line of its last transaction that has returned.
    let mut last = BTreeMap::new();
    for (operation, &line) in file.transactions.operations.iter().zip(&file.lines) {
        let process = operation.process;
        if let Some(&(_, other)) = last.get(&process).filter(|(ret, _)| operation.call < *ret) {
            return Err(ReadHistoryError::Overlap {
                line,
                process,
                other,
            });
        }
        if !matches!(operation.output, Outcome::Unknown) {
            last.insert(process, (operation.ret, line));
        }
    }
    Ok(())
}
