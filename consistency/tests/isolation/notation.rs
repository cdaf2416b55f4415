//! The notation of the small histories.

use bytes::Bytes;
use quorate_consistency::isolation::Isolation;
use quorate_consistency::{Action, Operation, Outcome, Seen, Transactions};

/// The time between two `>`.
const PHASE: u64 = 1_000;

/// Reads a history. Each process divides the time between two `>` evenly among its transactions.
pub(crate) fn transactions(text: &str) -> Transactions {
    let has_registers = text.contains('w');
    let mut history = Transactions::new();
    for (phase, processes) in text.split('>').enumerate() {
        let begin = 2 * PHASE * phase as u64;
        for process in processes.split('/') {
            let (name, transactions) = process.split_once(':').unwrap();
            let all: Vec<_> = transactions.split(';').collect();
            for (number, transaction) in all.iter().enumerate() {
                let time = |number: usize| begin + PHASE * number as u64 / all.len() as u64;
                let process = u64::from(name.trim().as_bytes()[0]);
                let call = time(number);
                let ret = time(number + 1);
                history.push(read(transaction.trim(), process, call, ret, has_registers));
            }
        }
    }
    history
}

fn read(
    text: &str,
    process: u64,
    call: u64,
    ret: u64,
    has_registers: bool,
) -> Operation<Vec<Action>, Vec<Seen>> {
    let actions = text.trim_end_matches(['!', '?']);
    let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    let mut input = Vec::new();
    let mut seen = Vec::new();
    for action in actions.split_whitespace() {
        let (kind, rest) = action.split_at(1);
        let (key, value) = rest.split_at(1);
        let key = bytes(key);
        let value = value.trim_matches('-');
        seen.push(match kind {
            "r" if has_registers => Seen::Value((!value.is_empty()).then(|| bytes(value))),
            "r" => Seen::List(
                value
                    .split("")
                    .filter(|one| !one.is_empty())
                    .map(bytes)
                    .collect(),
            ),
            _ => Seen::Done,
        });
        input.push(match kind {
            "r" => Action::Read { key },
            "w" => Action::Write {
                key,
                value: bytes(value),
            },
            _ => Action::Append {
                key,
                value: bytes(value),
            },
        });
    }
    let output = match text.chars().last() {
        Some('!') => Outcome::Failed,
        Some('?') => Outcome::Unknown,
        _ => Outcome::Ok(seen),
    };
    Operation {
        process,
        input,
        output,
        call,
        ret,
    }
}

/// Reads the short name of an isolation; `None` for `-`.
pub(crate) fn isolation(short: &str) -> Option<Isolation> {
    Some(match short {
        "RU" => Isolation::ReadUncommitted,
        "RC" => Isolation::ReadCommitted,
        "MV" => Isolation::MonotonicView,
        "RA" => Isolation::ReadAtomic,
        "CC" => Isolation::Causal,
        "PC" => Isolation::Prefix,
        "PSI" => Isolation::ParallelSnapshot,
        "SI" => Isolation::Snapshot,
        "SER" => Isolation::Serializable,
        "-" => return None,
        other => panic!("{other} is no isolation"),
    })
}
