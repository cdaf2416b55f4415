//! How fast consistency checkers check generated and recorded histories for linearizability.

mod generated;
mod recorded;

use std::hint::black_box;
use std::rc::Rc;

use quorate_consistency::{
    Budget, History, Operation, Register, RegisterInput, RegisterOutput, check,
};
use stateright::semantics::register::{Register as Spec, RegisterOp, RegisterRet};
use stateright::semantics::{ConsistencyTester, LinearizabilityTester};
use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action, History as Actions};
use todc_utils::specifications::register::{RegisterOperation, RegisterSpecification};

use crate::measure::System;
use crate::table::{self, Table};

/// A history of a register that starts empty. Checkers without empty registers see a 0 instead.
type Numbers = History<RegisterInput<u64>, RegisterOutput<u64>>;

type Access = Operation<RegisterInput<u64>, RegisterOutput<u64>>;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    table: table::Arguments,
    /// Check only the largest recorded history, and print the peak memory of this process.
    #[arg(long, hide = true)]
    peak_memory: bool,
}

pub(crate) fn report(arguments: &Arguments) {
    if arguments.peak_memory {
        recorded::print_peak_memory();
        return;
    }
    let mut tables = Vec::new();
    for (verdict, is_valid) in [("linearizable", true), ("stale read", false)] {
        for (operations, values) in [(16, 3), (100, 3), (1_000, u64::MAX), (1_000, 3)] {
            let history = generated::history(operations, 4, values, is_valid);
            let values = match values {
                u64::MAX => "distinct values".to_owned(),
                values => format!("{values} values"),
            };
            let title = format!("{verdict}: {operations} operations, {values}");
            let systems = systems(&history, is_valid);
            tables.push(Table { title, systems });
        }
    }
    table::report(
        "Nanoseconds per operation of a history, to check whether a register with 4 concurrent \
         clients is linearizable.\nFor a violation, Quorate also finds the few operations that \
         cause it. The others do not.",
        tables,
        &arguments.table,
    );
    recorded::report(arguments.table.runs, arguments.table.output);
}

/// The checkers that can finish the history in reasonable time.
fn systems(history: &Numbers, is_valid: bool) -> Vec<System<'static>> {
    let mut systems = vec![ours(history, is_valid), todc(history, is_valid)];
    // stateright does not remember visited states, so its time grows exponentially.
    if history.len() <= 18 {
        systems.push(stateright(history, is_valid));
    }
    systems
}

fn system(
    name: &str,
    operations: usize,
    is_valid: bool,
    check: impl Fn() -> bool + 'static,
) -> System<'static> {
    let check = Rc::new(check);
    System::new(name, move || {
        let check = Rc::clone(&check);
        move || {
            assert_eq!(black_box(check()), is_valid, "wrong verdict");
            operations as u64
        }
    })
}

fn ours(history: &Numbers, is_valid: bool) -> System<'static> {
    let history = history.clone();
    system("quorate", history.len(), is_valid, move || {
        check(&Register::new(), &history, Budget::default()).holds()
    })
}

fn todc(history: &Numbers, is_valid: bool) -> System<'static> {
    let actions = actions(history);
    // The checker consumes the history, so the time includes a clone.
    system("todc-utils", history.len(), is_valid, move || {
        WGLChecker::<RegisterSpecification<u64>>::is_linearizable(actions.clone())
    })
}

/// Returns all calls (`false`) and returns (`true`) in order. At the same time, calls come first.
fn events(history: &Numbers) -> Vec<(bool, &Access)> {
    let operations = history.operations.iter();
    let mut events: Vec<_> = operations
        .flat_map(|operation| {
            [
                (operation.call, false, operation),
                (operation.ret, true, operation),
            ]
        })
        .collect();
    events.sort_by_key(|&(time, is_return, _)| (time, is_return));
    events
        .into_iter()
        .map(|(_, is_return, operation)| (is_return, operation))
        .collect()
}

fn actions(history: &Numbers) -> Actions<RegisterOperation<u64>> {
    let action = |(is_return, operation): (bool, &Access)| {
        let read = generated::value_read(operation);
        let register_operation = match operation.input {
            RegisterInput::Write(value) => RegisterOperation::Write(value),
            _ => RegisterOperation::Read(is_return.then_some(read)),
        };
        let action = if is_return {
            Action::Response(register_operation)
        } else {
            Action::Call(register_operation)
        };
        (operation.process as usize, action)
    };
    Actions::from_actions(events(history).into_iter().map(action).collect())
}

fn stateright(history: &Numbers, is_valid: bool) -> System<'static> {
    let mut tester = LinearizabilityTester::new(Spec(0));
    for (is_return, operation) in events(history) {
        let process = operation.process;
        let (op, ret) = match operation.input {
            RegisterInput::Write(value) => (RegisterOp::Write(value), RegisterRet::WriteOk),
            _ => (
                RegisterOp::Read,
                RegisterRet::ReadOk(generated::value_read(operation)),
            ),
        };
        let recorded = if is_return {
            tester.on_return(process, ret)
        } else {
            tester.on_invoke(process, op)
        };
        recorded.expect("operations of a client do not overlap");
    }
    system("stateright", history.len(), is_valid, move || {
        tester.is_consistent()
    })
}
