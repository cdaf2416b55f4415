//! The report on transactions: the levels that they keep, and the anomalies that break the others.

use std::fmt::Write as _;
use std::path::Path;

use quorate_consistency::formats::{ElleFile, Format};
use quorate_consistency::isolation::{Diagnosis, Isolation, Order, Promise};
use quorate_consistency::{Inconclusive, Outcome, Seen, Verdict};
use serde_json::{Value, json};

use super::decide::Undecided::NoWrites;
use super::examples::Example;
use super::report::{Report, ignored};

/// Reports only the verdict on the expected level.
pub(super) fn short_report(expected: Promise, path: &Path, is_kept: bool) -> Report {
    let (verdict, text) = if is_kept {
        ("holds", format!("keeps at least {expected}"))
    } else {
        ("violated", format!("NOT {expected}"))
    };
    let json = json!({
        "file": path.display().to_string(),
        "expected": expected.to_string(),
        "verdict": verdict,
    });
    Report { text, json }
}

pub(super) fn report(
    expected: Promise,
    path: &Path,
    format: Format,
    file: &ElleFile,
    diagnosis: &Diagnosis,
    examples: &[Example<'_>],
) -> Report {
    let history = &file.transactions;
    let count = |is_one: fn(&Outcome<Vec<Seen>>) -> bool| {
        let outputs = history.operations.iter().map(|one| &one.output);
        outputs.filter(|output| is_one(output)).count()
    };
    let failed = count(|output| matches!(output, Outcome::Failed));
    let unknown = count(|output| matches!(output, Outcome::Unknown));
    let names = |promises: &[Promise]| -> Vec<String> {
        promises.iter().map(ToString::to_string).collect()
    };
    let kept = names(&diagnosis.kept());
    let is_open = |(_, reason): &(Promise, _)| *reason != Inconclusive::NoTimes;
    let may_keep_more = diagnosis.undecided().iter().any(is_open);
    let keeps = match &kept[..] {
        [] if diagnosis
            .verdict(Promise::READ_UNCOMMITTED)
            .violation()
            .is_some() =>
        {
            "keeps no promise".to_owned()
        }
        [] => "no promise is known to be kept".to_owned(),
        kept if may_keep_more => format!("keeps at least {}", kept.join(" and ")),
        kept => format!("keeps {}", kept.join(" and ")),
    };
    let (verdict, heading) = match diagnosis.verdict(expected) {
        Verdict::Holds(()) if diagnosis.lacks_writes() => {
            ("unknown", format!("undecided: {NoWrites}"))
        }
        Verdict::Holds(()) => ("holds", keeps),
        Verdict::Violated(_) => ("violated", format!("NOT {expected}; {keeps}")),
        Verdict::Unknown(reason) => (
            "unknown",
            format!("undecided whether {expected}: {reason}; {keeps}"),
        ),
    };
    let mut text = format!(
        "{heading} ({} transactions, {failed} failed, {unknown} without an answer; format: \
         {format})\n\n",
        history.len()
    );
    text += &table(diagnosis);
    text += &summary(expected, diagnosis, examples);
    for (number, example) in examples.iter().enumerate() {
        let _ = writeln!(text, "\n  {}", example.heading);
        text += &indented(&example.explanation);
        let mut earlier = examples[..number].iter();
        if earlier.all(|earlier| earlier.advice != example.advice) {
            text.push('\n');
            text += &indented(&example.advice);
        }
    }
    let ignored = ignored(failed, &file.ignored);
    if let Some(ignored) = &ignored {
        let _ = write!(text, "\n  ignored: {ignored}");
    }
    text.truncate(text.trim_end().len());
    let undecided = diagnosis.undecided().into_iter();
    let json = json!({
        "file": path.display().to_string(),
        "format": format.to_string(),
        "transactions": history.len(),
        "failed": failed,
        "unknown": unknown,
        "ignored": ignored,
        "expected": expected.to_string(),
        "verdict": verdict,
        "reason": (verdict == "unknown").then_some(heading),
        "kept": kept,
        "accepted_by": accepted_by(expected, diagnosis),
        "broken": diagnosis.broken().iter().filter_map(|(promise, anomaly)| {
            let example = examples.iter().find(|one| std::ptr::eq(one.anomaly, *anomaly))?;
            Some(example_as_json(example, *promise, file))
        }).collect::<Vec<_>>(),
        "anomalies": examples.iter().map(|one| example_as_json(one, one.breaks[0], file)).collect::<Vec<_>>(),
        "undecided": undecided.map(|(promise, reason)| json!({
            "promise": promise.to_string(),
            "reason": reason.to_string(),
        })).collect::<Vec<_>>(),
    });
    Report { text, json }
}

fn example_as_json(example: &Example<'_>, promise: Promise, file: &ElleFile) -> Value {
    let transactions = example.anomaly.transactions();
    let lines: Vec<_> = transactions.iter().map(|at| file.lines.get(*at)).collect();
    json!({
        "promise": promise.to_string(),
        "anomaly": example.anomaly.kind.to_string(),
        "adya": example.anomaly.kind.adya(),
        "elle": example.elle_names,
        "at_least": example.at_least,
        "transactions": transactions,
        "lines": lines,
        "explanation": example.explanation,
        "advice": example.advice,
    })
}

fn indented(text: &str) -> String {
    let indent = |line: &str| match line {
        "" => "\n".to_owned(),
        _ => format!("    {line}\n"),
    };
    text.lines().map(indent).collect()
}

/// The option that expects a level.
fn option(level: &Promise) -> String {
    format!("--expect {}", level.to_string().replace(' ', "-"))
}

/// After a violation, the options that expect the strongest levels that hold.
fn accepted_by(expected: Promise, diagnosis: &Diagnosis) -> Vec<String> {
    if diagnosis.verdict(expected).violation().is_none() || diagnosis.lacks_writes() {
        return Vec::new();
    }
    diagnosis.kept().iter().map(option).collect()
}

/// Counts the anomalies by kind. Says how to make the check fail if the expected level allows them
/// all, or else how to accept them.
fn summary(expected: Promise, diagnosis: &Diagnosis, examples: &[Example<'_>]) -> String {
    if examples.is_empty() {
        return "\n  No anomaly was found.\n".to_owned();
    }
    let mut text = "\n  Anomalies (only the simplest cases are counted):\n".to_owned();
    for (number, example) in examples.iter().enumerate() {
        let kind = example.anomaly.kind;
        if examples[..number]
            .iter()
            .all(|one| one.anomaly.kind != kind)
        {
            let _ = writeln!(text, "    {kind}: at least {}", example.at_least);
        }
    }
    if diagnosis.verdict(expected).holds() {
        let usual = [
            Promise::READ_COMMITTED,
            Promise::SNAPSHOT_ISOLATION,
            Promise::SERIALIZABLE,
            Promise::STRICT_SERIALIZABLE,
        ];
        let is_broken = |level: &Promise| diagnosis.verdict(*level).violation().is_some();
        let mut broken: Vec<_> = usual.into_iter().filter(is_broken).collect();
        // Without times, only the order of a process can be broken.
        if broken.is_empty() {
            broken.clone_from(&examples[0].breaks);
        }
        let names: Vec<_> = broken.iter().map(ToString::to_string).collect();
        let _ = writeln!(
            text,
            "  The check passes, because {expected} allows them. They break {}.\n  To fail on \
             them, pass {}",
            names.join(", "),
            option(&broken[0])
        );
    }
    let options = accepted_by(expected, diagnosis).join(" or ");
    if !options.is_empty() {
        let _ = writeln!(text, "  To accept them, pass {options}");
    }
    text
}

/// What holds for each isolation, in any order, with the order of each process, and in real time.
fn table(diagnosis: &Diagnosis) -> String {
    let mut text = format!(
        "  {:<30}{:<12}{:<12}in real time\n",
        "", "kept", "in sessions"
    );
    for isolation in Isolation::ALL {
        // Without sessions, both mean the same.
        let name = Promise::new(isolation, Order::Any).to_string();
        let name = name.trim_end_matches(" without sessions");
        let _ = write!(text, "  {name:<30}");
        for order in Order::ALL {
            let verdict = match diagnosis.verdict(Promise::new(isolation, order)) {
                Verdict::Holds(()) => "yes",
                Verdict::Violated(_) => "no",
                Verdict::Unknown(_) => "?",
            };
            let width = if order == Order::RealTime { 0 } else { 12 };
            let _ = write!(text, "{verdict:<width$}");
        }
        text.push('\n');
    }
    let mut legend = Vec::new();
    for (_, reason) in diagnosis.undecided() {
        let line = match reason {
            Inconclusive::Stopped => "  ? is undecided: the time was up. --expect LEVEL decides \
                                      that level first, with all of --seconds.\n"
                .to_owned(),
            reason => format!("  ? is undecided: {reason}.\n"),
        };
        if !legend.contains(&line) {
            legend.push(line);
        }
    }
    text + &legend.concat()
}
