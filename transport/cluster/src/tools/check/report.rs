//! The result for one file, as text and as JSON.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;

use quorate_consistency::formats::Ignored;
use quorate_consistency::{Linearizability, Model, Outcome, Verdict};
use serde_json::{Value, json};

use super::describe::Describe;
use super::explain::{Explained, count, explain};
use super::load::Loaded;
use super::name::Name;

pub(super) struct Report {
    pub(super) text: String,
    pub(super) json: Value,
}

/// The part of a report that does not depend on the verdict.
pub(super) struct Overview {
    /// The size of the history, for the first line.
    pub(super) counted: String,
    pub(super) json: Value,
    pub(super) notes: Vec<String>,
    ignored: Option<String>,
}

impl Overview {
    pub(super) fn new<I, O>(path: &Path, loaded: &Loaded<I, O>, objects: usize) -> Self {
        let history = &loaded.history;
        let operations = count(&loaded.origins, 0..history.len());
        let mut counted = match operations {
            1 => "1 operation".to_owned(),
            number => format!("{number} operations"),
        };
        if objects > 1 {
            let _ = write!(counted, " on {objects} keys");
        }
        if loaded.weaker > 0 {
            let _ = write!(
                counted,
                "; reads at weaker levels, not checked: {}",
                loaded.weaker
            );
        }
        if loaded.is_guessed && loaded.format != quorate_consistency::formats::Format::Json {
            let _ = write!(counted, "; format: {}", loaded.format);
        }
        let failed = history.operations.iter();
        let failed = failed.filter(|one| matches!(one.output, Outcome::Failed));
        let ignored = ignored(failed.count(), &loaded.ignored);
        let json = json!({
            "file": path.display().to_string(),
            "format": loaded.format.to_string(),
            "operations": operations,
            "weaker": loaded.weaker,
            "objects": objects,
            "ignored": ignored,
        });
        Self {
            counted,
            json,
            notes: Vec::from_iter(loaded.note.clone()),
            ignored,
        }
    }

    /// Completes the text of a verdict.
    pub(super) fn report(&self, mut text: String, mut json: Value) -> Report {
        for note in &self.notes {
            let _ = write!(text, "\n  note: {note}");
        }
        if !self.notes.is_empty() {
            json["notes"] = self.notes.clone().into();
        }
        if let Some(ignored) = &self.ignored {
            let _ = write!(text, "\n  ignored: {ignored}");
        }
        Report { text, json }
    }
}

/// Also returns the explanation of a violation, for the picture.
pub(super) fn report<M>(
    model: &M,
    path: &Path,
    name: impl Fn(&M::Key) -> Name,
    loaded: &Loaded<M::Input, M::Output>,
    verdict: &Linearizability<M::Key, M::Output>,
) -> (Report, Option<Explained>)
where
    M: Model<Input: Describe, Output: Describe>,
{
    let history = &loaded.history;
    let objects = history.operations.iter().map(|o| model.key(&o.input));
    let objects = objects.collect::<BTreeSet<_>>().len();
    let overview = Overview::new(path, loaded, objects);
    let counted = &overview.counted;
    let mut json = overview.json.clone();
    // JSON numbers the operations as they stand in the file, from 0.
    let number = |at: &usize| loaded.origins.numbers.get(*at).copied();
    let numbers = |all: &[usize]| all.iter().filter_map(number).collect::<Vec<_>>();
    let mut explanation = None;
    let text = match verdict {
        Verdict::Holds(order) => {
            json["verdict"] = "holds".into();
            json["order"] = order
                .iter()
                .map(|one| json!({ "object": name(&one.key).bare(), "operations": numbers(&one.operations) }))
                .collect();
            format!("linearizable ({counted})")
        }
        Verdict::Violated(violation) => {
            let core = &violation.core;
            let object = name(&violation.key);
            let origins = &loaded.origins;
            let lines = &loaded.origins.lines;
            let explained = explain(model, &name, history, loaded.times(), origins, violation);
            let causes = explained.causes.iter().map(|cause| {
                json!({
                    "text": cause.text,
                    "writer": cause.writer.as_ref().and_then(number),
                    "line": cause.writer.map(|at| lines[at]),
                })
            });
            let blocked = violation.blocked.iter().map(|blocked| {
                json!({
                    "operation": number(&blocked.operation),
                    "line": lines[blocked.operation],
                    "allowed": blocked.allowed.as_ref().map(Describe::describe),
                })
            });
            json["verdict"] = "violated".into();
            json["violation"] = json!({
                "object": object.bare(),
                "kept": numbers(&core.kept),
                "lines": core.kept.iter().map(|at| lines[*at]).collect::<Vec<_>>(),
                "perhaps": numbers(&core.perhaps),
                "is_minimal": core.is_minimal,
                "prefix": numbers(&violation.prefix),
                "blocked": blocked.collect::<Vec<_>>(),
                "causes": causes.collect::<Vec<_>>(),
                "left_out": explained.left_out,
            });
            let text = explained.text.join("\n  ");
            explanation = Some(explained);
            format!("NOT linearizable ({counted})\n  {text}")
        }
        Verdict::Unknown(reason) => {
            json["verdict"] = "unknown".into();
            json["reason"] = reason.to_string().into();
            format!("undecided: {reason}")
        }
    };
    (overview.report(text, json), explanation)
}

/// Lists what the verdict does not depend on.
pub(super) fn ignored(failed: usize, ignored: &Ignored) -> Option<String> {
    let failed = match failed {
        0 => None,
        1 => Some("1 failed operation".to_owned()),
        _ => Some(format!("{failed} failed operations")),
    };
    let rest = (!ignored.is_empty()).then(|| ignored.to_string());
    let all: Vec<_> = failed.into_iter().chain(rest).collect();
    (!all.is_empty()).then(|| all.join(", "))
}
