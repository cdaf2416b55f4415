//! Writes history files.

use alloc::vec::Vec;
use std::io::{self, Write};

use super::{JsonModel, Line, Told};
use crate::{Outcome, Record};

/// Writes a recording, one JSON object per line.
///
/// # Errors
///
/// Fails like [`write_record`].
pub fn write_history<'a, M: JsonModel<Input: 'a, Output: 'a>>(
    mut writer: impl Write,
    records: impl IntoIterator<Item = &'a Record<M::Input, M::Output>>,
) -> io::Result<()> {
    let mut line = Vec::new();
    for record in records {
        line.clear();
        append::<M>(&mut line, record)?;
        writer.write_all(&line)?;
    }
    Ok(())
}

/// Writes one record as a line.
///
/// The line is written in one call of `write_all`. If several threads append to the same unbuffered
/// file, their lines do not mix.
///
/// # Errors
///
/// Fails if the writer fails. Fails with `InvalidInput`, and writes nothing, if an operation with
/// this input cannot have this output.
///
/// ```
/// use quorate_consistency::{KeyValue, KeyValueInput, KeyValueOutput, Operation, write_record};
///
/// let record = Operation::ok(
///     3,
///     KeyValueInput::Get { key: "colour".into() },
///     KeyValueOutput::Got { value: Some("red".into()), revision: Some(7) },
///     120,
///     450,
/// );
/// let mut file = Vec::new();
/// write_record::<KeyValue>(&mut file, &record.into())?;
/// assert_eq!(
///     String::from_utf8_lossy(&file),
///     r#"{"process":3,"call_ns":120,"return_ns":450,"op":{"get":{"key":"colour"}},"#.to_owned()
///         + r#""result":{"ok":{"value":"red","revision":7}}}"#
///         + "\n",
/// );
/// # Ok::<(), std::io::Error>(())
/// ```
pub fn write_record<M: JsonModel>(
    mut writer: impl Write,
    record: &Record<M::Input, M::Output>,
) -> io::Result<()> {
    let mut line = Vec::new();
    append::<M>(&mut line, record)?;
    writer.write_all(&line)
}

/// Appends a record as a line.
fn append<M: JsonModel>(
    bytes: &mut Vec<u8>,
    record: &Record<M::Input, M::Output>,
) -> io::Result<()> {
    let operation = &record.operation;
    let result = match &operation.output {
        Outcome::Ok(output) => {
            Told::Ok(M::write_output(&operation.input, output).ok_or_else(|| {
                io::Error::new(
                    io::ErrorKind::InvalidInput,
                    "this output is not an answer to this input",
                )
            })?)
        }
        Outcome::Failed => Told::Failed,
        Outcome::Unknown => Told::Unknown,
    };
    let line = Line {
        process: operation.process,
        call_ns: operation.call,
        return_ns: (!matches!(operation.output, Outcome::Unknown)).then_some(operation.ret),
        op: M::write_input(&operation.input),
        result,
        level: record.level,
        session: record.session,
        is_final: None,
    };
    serde_json::to_writer(&mut *bytes, &line)?;
    bytes.push(b'\n');
    Ok(())
}
