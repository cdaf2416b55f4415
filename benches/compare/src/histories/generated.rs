//! Generated histories of a register, whose verdicts are known.

use quorate_clocks::SplitMix64;
use quorate_consistency::{Operation, Outcome, RegisterInput, RegisterOutput};

use super::{Access, Numbers};

/// A history in which each operation takes effect at a random moment between its call and its
/// return.
///
/// Writes use `values` different values; with `u64::MAX`, every write has its own. If `is_valid` is
/// false, the history ends with a stale read.
pub(super) fn history(operations: u64, clients: u64, values: u64, is_valid: bool) -> Numbers {
    let mut random = SplitMix64::new(operations ^ values);
    let mut next_call = vec![0; clients as usize];
    let mut pending = Vec::new();
    for number in 0..operations {
        let client = (number % clients) as usize;
        let call = next_call[client] + random.below(10);
        let effect = call + random.below(100);
        let ret = effect + random.below(100);
        next_call[client] = ret + 1;
        pending.push((effect, client as u64, call, ret));
    }
    pending.sort_unstable();
    let end = next_call.iter().max().copied().unwrap_or_default();
    let mut value = 0;
    let mut history = Numbers::new();
    for (number, (_, client, call, ret)) in (1..).zip(pending) {
        let (input, output) = if random.below(2) == 0 {
            value = match values {
                u64::MAX => number,
                values => 1 + random.below(values),
            };
            (RegisterInput::Write(value), RegisterOutput::Written)
        } else {
            (RegisterInput::Read, read_output(value))
        };
        history.push(Operation::ok(client, input, output, call, ret));
    }
    // After this write, reading any other value is a violation.
    let last = operations + values.min(operations) + 1;
    let write = RegisterInput::Write(last);
    history.push(Operation::ok(
        0,
        write,
        RegisterOutput::Written,
        end + 1,
        end + 2,
    ));
    let read = if is_valid { last } else { value };
    history.push(Operation::ok(
        0,
        RegisterInput::Read,
        read_output(read),
        end + 3,
        end + 4,
    ));
    history
}

/// 0 stands for an empty register.
fn read_output(value: u64) -> RegisterOutput<u64> {
    RegisterOutput::Value((value > 0).then_some(value))
}

/// Returns the value that a read has returned, or 0 if the register was empty.
pub(super) fn value_read(operation: &Access) -> u64 {
    match operation.output {
        Outcome::Ok(RegisterOutput::Value(value)) => value.unwrap_or_default(),
        _ => 0,
    }
}
