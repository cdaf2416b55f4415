//! The report as text of at most 100 columns.

use std::fmt;

use super::{Line, Report};
use crate::tools::demo::verdict::{Judgement, grouped};

/// The longest line, in characters.
const COLUMNS: usize = 100;
/// The column at which the evidence of a verdict starts.
const INDENT: usize = 38;

const LEGEND: &str = "\
answered    requests that got a definite answer, without those to the node under attack
at victim   the same for reads at the node under attack
stale       for how long the oldest write that a read missed had been acknowledged, in ms
";

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let interrupted = if self.interrupted {
            " (interrupted, so this report is incomplete)"
        } else {
            ""
        };
        writeln!(
            f,
            "{} nodes, {:.1} s, {} requests, seed {}{interrupted}\n",
            self.nodes,
            self.seconds,
            grouped(self.requests),
            self.seed,
        )?;
        self.write_attacks(f)?;
        if self.shows_table {
            self.write_table(f)?;
        }
        self.write_verdicts(f)?;
        writeln!(f, "\n{}", wrapped(&self.conclusion(), COLUMNS, 0))
    }
}

impl Report {
    /// The verdict of the whole run, for a reader who does not know the guarantees by name.
    fn conclusion(&self) -> String {
        let named = |judgement| {
            let verdicts = self.verdicts.iter().filter(|it| it.judgement == judgement);
            Vec::from_iter(verdicts.map(|verdict| verdict.promise))
        };
        let mut broken = named(Judgement::Broken);
        broken.extend(self.outage.as_ref().map(|_| "recovery"));
        let untested = named(Judgement::NotTested);
        if !broken.is_empty() {
            return format!(
                "FAILED. The cluster did not keep these guarantees: {}. The evidence is above.",
                broken.join(", ")
            );
        }
        if self.interrupted {
            return "INCOMPLETE. The run was interrupted. Until then, no guarantee was broken."
                .to_owned();
        }
        if !untested.is_empty() {
            return format!(
                "INCOMPLETE. No guarantee was broken, but the run did not test these: {}. Run it \
                 for longer, with --seconds.",
                untested.join(", ")
            );
        }
        format!(
            "PASSED. Clients sent {} requests to {} nodes during {} attacks, and the cluster kept \
             all its guarantees: no acknowledged write was lost, no retried increment ran twice, \
             no read was older than its consistency level allows, and no write of a replaced lock \
             holder was accepted.",
            grouped(self.requests),
            self.nodes,
            self.attacks.len(),
        )
    }

    fn write_attacks(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for attack in &self.attacks {
            writeln!(f, "{:>7.1} s  {attack}", attack.at_ms as f64 / 1e3)?;
        }
        if !self.attacks.is_empty() {
            writeln!(f)?;
        }
        Ok(())
    }

    fn write_table(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{:<14} {:<13} {:>9} {:>9} {:>9} {:>8} {:>9} {:>12} {:>8}",
            "phase",
            "level",
            "requests",
            "answered",
            "at victim",
            "p50 ms",
            "p99 ms",
            "stale: mean",
            "max"
        )?;
        let mut phase = "";
        for line in &self.table {
            let name = if line.phase == phase { "" } else { line.phase };
            phase = line.phase;
            write_line(f, name, line)?;
        }
        writeln!(f, "\n{LEGEND}")
    }

    fn write_verdicts(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for verdict in &self.verdicts {
            write_verdict(f, verdict.judgement, verdict.promise, &verdict.evidence)?;
            if verdict.judgement == Judgement::Kept {
                continue;
            }
            for detail in &verdict.details {
                for line in detail.lines() {
                    writeln!(f, "    {}", wrapped(line, COLUMNS - 6, 6))?;
                }
            }
        }
        if let Some(outage) = &self.outage {
            write_verdict(f, Judgement::Broken, "recovery", outage)?;
        }
        if self.dropped > 0 {
            writeln!(
                f,
                "{} operations were too many to be recorded and checked",
                self.dropped
            )?;
        }
        let pictures = self.pictures.iter().map(|path| ("picture", path));
        let history = self.history.iter().map(|path| ("history", path));
        let nodes = self.nodes_directory.iter();
        let nodes = nodes.map(|path| ("logs and data of the nodes", path));
        for (place, (what, path)) in history.chain(nodes).chain(pictures).enumerate() {
            let gap = if place == 0 { "\n" } else { "" };
            writeln!(f, "{gap}{what}: {}", path.display())?;
        }
        Ok(())
    }
}

fn write_verdict(
    f: &mut fmt::Formatter<'_>,
    judgement: Judgement,
    promise: &str,
    evidence: &str,
) -> fmt::Result {
    let head = format!("{:<11} {promise}", judgement.to_string());
    let evidence = wrapped(evidence, COLUMNS - INDENT, INDENT);
    writeln!(f, "{head:<INDENT$}{evidence}")
}

/// `phase` is empty if the line before has the same phase.
fn write_line(f: &mut fmt::Formatter<'_>, phase: &str, line: &Line) -> fmt::Result {
    // Round down, so that 100 % means that no request failed.
    let floor = |percent: f64| (percent * 100.0).floor() / 100.0;
    let number = |value: Option<f64>, digits: usize| match value {
        Some(value) => format!("{value:.digits$}"),
        None => "-".to_owned(),
    };
    writeln!(
        f,
        "{phase:<14} {:<13} {:>9} {:>8.2}% {:>9} {:>8} {:>9} {:>12} {:>8}",
        line.level,
        grouped(line.operations),
        floor(line.availability_percent),
        match line.victims_availability_percent {
            Some(percent) => format!("{:.2}%", floor(percent)),
            None => "-".to_owned(),
        },
        number(line.p50_ms, 2),
        number(line.p99_ms, 2),
        number(line.staleness_mean_ms, 2),
        number(line.staleness_max_ms, 1),
    )
}

/// Breaks a text into lines of at most `width` characters, and indents all but the first.
fn wrapped(text: &str, width: usize, indent: usize) -> String {
    let mut lines = Vec::new();
    let mut line = String::new();
    for word in text.split(' ') {
        if line.is_empty() {
            line.push_str(word);
        } else if line.chars().count() + 1 + word.chars().count() <= width {
            line = format!("{line} {word}");
        } else {
            lines.push(std::mem::replace(&mut line, word.to_owned()));
        }
    }
    lines.push(line);
    lines.join(&format!("\n{:indent$}", ""))
}

#[cfg(test)]
mod tests {
    use super::super::tests::report;
    use super::*;

    #[test]
    fn no_line_is_wider_than_a_hundred_columns() {
        let mut report = report(Judgement::Broken);
        report.verdicts[0].evidence = "many words ".repeat(40);
        report.verdicts[0].details = vec!["more words ".repeat(40)];
        report.table[0].operations = 12_345_678;
        report.table[0].staleness_max_ms = Some(123_456.7);
        let text = report.to_string();
        let widest = text.lines().max_by_key(|line| line.chars().count());
        assert!(widest.unwrap().chars().count() <= COLUMNS, "{text}");
    }

    #[test]
    fn details_are_shown_when_a_promise_was_not_kept() {
        let broken = report(Judgement::Broken).to_string();
        assert!(broken.contains("BROKEN      fencing"), "{broken}");
        assert!(broken.contains("    token 4 was let through"), "{broken}");
        let kept = report(Judgement::Kept).to_string();
        assert!(kept.contains("KEPT        fencing"), "{kept}");
        assert!(!kept.contains("token 4"), "{kept}");
    }

    #[test]
    fn a_phase_is_named_once_and_what_is_not_known_is_a_dash() {
        let text = report(Judgement::Kept).to_string();
        assert_eq!(text.matches("leader killed  ").count(), 1, "{text}");
        let eventual = text.lines().find(|line| line.contains("eventual")).unwrap();
        assert!(eventual.ends_with('-'), "{eventual}");
    }

    #[test]
    fn the_text_ends_with_the_verdict_and_has_the_table_on_request() {
        for (judgement, is_interrupted, expected) in [
            (Judgement::Kept, false, "PASSED. Clients sent 12,345"),
            (Judgement::Kept, true, "INCOMPLETE. The run was"),
            (Judgement::NotTested, false, "INCOMPLETE. No guarantee"),
            (Judgement::Broken, true, "FAILED. The cluster"),
        ] {
            let mut report = report(judgement);
            report.interrupted = is_interrupted;
            assert!(report.to_string().contains("p99 ms"));
            report.shows_table = false;
            let text = report.to_string();
            let (before, last) = text.rsplit_once("\n\n").unwrap();
            assert!(last.starts_with(expected), "{text}");
            assert!(!before.contains("p99 ms"), "{text}");
        }
    }

    #[test]
    fn long_text_is_wrapped_between_words() {
        assert_eq!(wrapped("aa bb cc", 5, 2), "aa bb\n  cc");
        assert_eq!(wrapped("aaaaaaaa b", 5, 0), "aaaaaaaa\nb");
    }
}
