//! Chooses the anomalies that a report shows, and puts them in order.

use quorate_consistency::formats::ElleFile;
use quorate_consistency::isolation::{Anomaly, Diagnosis, Options, Promise, Tally};

use super::advice::advice;

const ONE_SOURCE: &str = "The initial value was written again. This proof assumes one source for \
    each read of it.\nThe other sources break the level too.\n";

/// An anomaly, in words.
pub(super) struct Example<'a> {
    pub(super) anomaly: &'a Anomaly,
    /// The weakest levels that the anomaly proves broken.
    pub(super) breaks: Vec<Promise>,
    /// A lower bound for the anomalies of this kind in the history.
    pub(super) at_least: usize,
    pub(super) elle_names: Vec<String>,
    pub(super) heading: String,
    pub(super) explanation: String,
    pub(super) advice: String,
}

/// Returns a proof for each of the weakest broken levels, and an example of each other kind of
/// anomaly. Those that break the expected level come first, and simple ones before long ones.
pub(super) fn examples<'a>(
    expected: Promise,
    file: &ElleFile,
    options: &Options,
    diagnosis: &'a Diagnosis,
    tallies: &'a [Tally],
) -> Vec<Example<'a>> {
    let mut chosen: Vec<(Vec<Promise>, &Anomaly)> = Vec::new();
    for (promise, anomaly) in diagnosis.broken() {
        match chosen
            .iter_mut()
            .find(|(_, same)| std::ptr::eq(*same, anomaly))
        {
            Some((breaks, _)) => breaks.push(promise),
            None => chosen.push((vec![promise], anomaly)),
        }
    }
    for tally in tallies {
        if chosen
            .iter()
            .all(|(_, shown)| shown.kind != tally.example.kind)
        {
            chosen.push((vec![tally.promise], &tally.example));
        }
    }
    let is_asked = |breaks: &[Promise]| breaks.iter().any(|broken| expected.implies(*broken));
    chosen.sort_by_cached_key(|(breaks, anomaly)| {
        let size = (anomaly.transactions().len(), anomaly.proof.cases().count());
        (!is_asked(breaks), size)
    });
    let history = &file.transactions;
    let describe = |(breaks, anomaly): (Vec<Promise>, &'a Anomaly)| {
        let levels: Vec<_> = breaks.iter().map(ToString::to_string).collect();
        let mut heading = format!("Not {}", levels.join(" and not "));
        if is_asked(&breaks) && !breaks.contains(&expected) {
            heading += &format!(", and so not {expected}");
        }
        heading += &format!(": {}", anomaly.kind);
        let elle_names = anomaly.elle_names(history, options);
        if !elle_names.is_empty() {
            heading += &format!(" ({})", elle_names.join(", "));
        }
        let tally = tallies.iter().find(|one| one.example.kind == anomaly.kind);
        let mut explanation = anomaly.explain_with_lines(history, &file.lines);
        if diagnosis.assumes_source(anomaly) {
            explanation.insert_str(0, ONE_SOURCE);
        }
        Example {
            anomaly,
            at_least: tally.map_or(1, |tally| tally.at_least),
            elle_names,
            heading,
            explanation,
            advice: advice(anomaly, breaks[0], history, options),
            breaks,
        }
    };
    chosen.into_iter().map(describe).collect()
}
