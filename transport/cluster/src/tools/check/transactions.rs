//! Finds out which isolation the transactions of a file keep.

use std::path::Path;

use bytes::Bytes;
use quorate_consistency::formats::{ElleFile, Format};
use quorate_consistency::isolation::{Effort, Options, Packed, Unusable};
use quorate_consistency::{Budget, Outcome, Seen, Transactions, Verdict};

use super::args::CheckArgs;
use super::bar::Bar;
use super::examples::examples;
use super::findings::{report, short_report};
use super::graph;
use super::hint::hinted;
use super::limits::Limits;
use super::load::read_transactions;
use super::outcome::{CheckError, Checked, Decided, Found};
use super::picture::replace;

pub(super) fn check(
    args: &CheckArgs,
    path: &Path,
    found: Found<'_>,
) -> Result<Decided, CheckError> {
    let limits = Limits::start(args);
    let mut packed = Packed::default();
    let (mut file, format) = read_transactions(path, args.format, &mut packed)
        .map_err(|error| hinted(error, path, args))?;
    if format == Format::Plume && args.initial_value().is_some() {
        restore_zeros(&mut file.transactions);
    }
    let history = &file.transactions;
    let options = Options {
        sets: file.sets,
        initial: args.initial_value().map(|value| value.to_owned().into()),
        budget: Budget {
            steps: u64::MAX,
            memory_bytes: limits.search_bytes(),
        },
    };
    let mut schedule = limits.schedule();
    let mut bar = Bar::new(limits.opened, "transactions");
    // After a long read, the steps before the first search take long, too.
    bar.show(0, history.len(), || args.expect.to_string());
    let mut is_found = false;
    let mut decided = |is_kept| {
        if !std::mem::replace(&mut is_found, true) {
            let checked = if is_kept {
                Checked::Holds
            } else {
                Checked::Violated
            };
            found(checked, short_report(args.expect, path, is_kept));
        }
    };
    let diagnosis = packed.diagnose_while(history, &options, args.expect, |effort: Effort| {
        if let Some(is_kept) = effort.keeps_expected {
            decided(is_kept);
        }
        bar.show(effort.placed, effort.transactions, || {
            effort.promise.to_string()
        });
        schedule.goes_on(effort.is_expected)
    });
    drop(bar);
    let mut diagnosis = diagnosis.map_err(|error| located(error, &file))?;
    let checked = match diagnosis.verdict(args.expect) {
        Verdict::Holds(()) if diagnosis.lacks_writes() => Checked::Undecided,
        Verdict::Holds(()) => Checked::Holds,
        Verdict::Violated(_) => Checked::Violated,
        Verdict::Unknown(_) => Checked::Undecided,
    };
    if checked != Checked::Undecided {
        decided(checked == Checked::Holds);
    }
    // The count begins with a step that cannot be stopped, so it gets only the first half of the
    // time.
    let is_early = || limits.opened.elapsed() < limits.left();
    let tallies = diagnosis.count_packed_anomalies(history, &packed, &options, is_early);
    let proofs = diagnosis.broken().into_iter().map(|(_, anomaly)| anomaly);
    let shown = proofs.chain(tallies.iter().map(|tally| &tally.example));
    packed.unpack_for(shown, &mut file.transactions);
    let examples = examples(args.expect, &file, &options, &diagnosis, &tallies);
    let report = report(args.expect, path, format, &file, &diagnosis, &examples);
    let mut is_drawn = true;
    if let Some(page) = &args.html {
        let title = path.display().to_string();
        let html = graph::page(&title, &report.text, &examples);
        if let Err(error) = replace(page, &html) {
            eprintln!("quorate check: {error}");
            is_drawn = false;
        }
    }
    Ok(Decided {
        checked,
        report,
        is_drawn,
    })
}

/// Plume's reader turns a read of an unwritten 0 into a read of no value. With `--initial`, that
/// would be a missing row.
fn restore_zeros(history: &mut Transactions) {
    for operation in &mut history.operations {
        if let Outcome::Ok(seen) = &mut operation.output {
            for seen in seen.iter_mut().filter(|seen| **seen == Seen::Value(None)) {
                *seen = Seen::Value(Some(Bytes::from_static(b"0")));
            }
        }
    }
}

/// Adds to an error the lines of the transactions that it names.
fn located(error: Unusable, file: &ElleFile) -> CheckError {
    let place = |at: usize| {
        Some(format!(
            ". Transaction {at} is in line {}",
            file.lines.get(at)?
        ))
    };
    let places = error.transactions().into_iter().filter_map(place).collect();
    CheckError::Unusable(error, places)
}
