//! Runs all comparisons, and writes one report.

mod curves;
mod machine;
mod markdown;
mod pages;
mod programs;
mod results;
mod sections;

use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::PossibleValuesParser;
use indicatif::{ProgressBar, ProgressStyle};

use crate::exit_with;
use machine::Machine;
use markdown::Extent;
use programs::Programs;
use results::{Comparison, Results};
use sections::{Drawing, SECTIONS, Section};

#[derive(Debug, clap::Args)]
#[group(id = "report")]
pub(crate) struct Arguments {
    /// Run only these comparisons, separated by commas
    #[arg(
        long,
        value_delimiter = ',',
        value_name = "NAMES",
        value_parser = PossibleValuesParser::new(SECTIONS.iter().map(|section| section.name))
    )]
    only: Vec<String>,
    /// Measure with fewer and shorter runs
    #[arg(long)]
    quick: bool,
    /// Also write all results to `results.json`
    #[arg(long)]
    json: bool,
    /// Take the results from this `results.json`, and measure only the comparisons of `--only`
    /// again
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// Measure nothing, and copy this output of `quorate-compare-clusters --json` into the pages of
    /// the repository. Run it in the repository's root, on the machine that has measured
    #[arg(long, value_name = "FILE", exclusive = true)]
    clusters: Option<PathBuf>,
    /// Where to write the report
    #[arg(long, value_name = "FOLDER", default_value = "target/comparison")]
    folder: PathBuf,
}

pub(crate) fn report(arguments: &Arguments) {
    if let Some(file) = &arguments.clusters {
        return pages::update(file).unwrap_or_else(|error| exit_with(&error));
    }
    let folder = &arguments.folder;
    let cannot_write = |error| format!("cannot write to {}: {error}", folder.display());
    // Fail before the measurements, not after them.
    std::fs::create_dir_all(folder).unwrap_or_else(|error| exit_with(&cannot_write(error)));
    let mut results = match &arguments.from {
        Some(file) => read(file)
            .unwrap_or_else(|error| exit_with(&format!("cannot read {}: {error}", file.display()))),
        None => Results {
            machine: Machine::this(),
            comparisons: Vec::new(),
        },
    };
    let wants_all = arguments.only.is_empty() && arguments.from.is_none();
    let is_wanted = |name: &str| wants_all || arguments.only.iter().any(|only| only == name);
    let wanted = SECTIONS.iter().filter(|section| is_wanted(section.name));
    let wanted: Vec<_> = wanted.collect();
    if !wanted.is_empty() && results.machine != Machine::this() {
        exit_with(
            "the results of --from are from another machine or other versions; leave out --from \
             or --only",
        );
    }
    results.comparisons.retain(|old| !is_wanted(&old.name));
    results
        .comparisons
        .extend(measure(&wanted, arguments.quick));
    write(arguments, &results).unwrap_or_else(|error| exit_with(&cannot_write(error)));
    let failed = results.comparisons.iter().filter(|it| it.error.is_some());
    let failed = Vec::from_iter(failed.map(|it| it.name.as_str()));
    if !failed.is_empty() {
        exit_with(&format!("these comparisons failed: {}", failed.join(", ")));
    }
}

fn measure(sections: &[&Section], is_quick: bool) -> Vec<Comparison> {
    let progress = ProgressBar::new(sections.len() as u64);
    let style = ProgressStyle::with_template("{elapsed_precise} [{bar:30}] {msg}");
    progress.set_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
    progress.enable_steady_tick(Duration::from_secs(1));
    let begin = |step: String| {
        // Without a terminal there is no bar.
        if progress.is_hidden() {
            eprintln!("{step}");
        }
        progress.set_message(step);
    };
    let programs = Programs::build(sections, begin);
    let mut comparisons = Vec::new();
    for section in sections {
        begin(format!("measuring {}", section.name));
        let mut rows = Vec::new();
        let measured = section
            .builds
            .iter()
            .try_for_each(|&build| programs.run(section, build, is_quick, &mut rows));
        if let Err(error) = &measured {
            progress.suspend(|| eprintln!("warning: {} is not measured: {error}", section.name));
        }
        comparisons.push(Comparison {
            name: section.name.to_owned(),
            rows,
            error: measured.err(),
        });
        progress.inc(1);
    }
    progress.finish_and_clear();
    comparisons
}

fn read(file: &Path) -> Result<Results, Box<dyn Error>> {
    Ok(serde_json::from_str(&std::fs::read_to_string(file)?)?)
}

fn write(arguments: &Arguments, results: &Results) -> std::io::Result<()> {
    let mut files = vec![
        ("report.md", markdown::tables(results, Extent::Full)),
        ("tables.md", markdown::tables(results, Extent::Summary)),
        ("costs.md", markdown::costs(results)),
    ];
    for (section, comparison) in results.sections() {
        if let Some(Drawing { file, axis }) = section.drawing {
            let mut drawing = String::new();
            curves::draw(&mut drawing, axis, &comparison.rows);
            files.push((file, drawing));
        }
    }
    if arguments.json {
        files.push(("results.json", serde_json::to_string_pretty(results)?));
    }
    for (name, content) in files {
        let path = arguments.folder.join(name);
        std::fs::write(&path, content)?;
        println!("{}", path.display());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::measure::Summary;
    use crate::output::Row;

    fn results(name: &str, rows: Vec<Row>) -> Results {
        Results {
            machine: Machine {
                processor: "Processor X".to_owned(),
                details: "2 cores".to_owned(),
                versions: vec!["Y 1".to_owned()],
            },
            comparisons: vec![Comparison {
                name: name.to_owned(),
                rows,
                error: None,
            }],
        }
    }

    fn summary(results: &Results) -> String {
        markdown::tables(results, Extent::Summary)
    }

    fn row(title: &str, ours: f64, theirs: f64) -> Row {
        let systems = vec![
            Summary::exact("quorate", ours),
            Summary::exact("a <b> | c", theirs),
        ];
        Row::new(title, "ns", systems)
    }

    #[test]
    fn the_report_begins_with_what_others_do_better() {
        let rate = Row {
            is_rate: true,
            ..row("rate", 100.0, 200.0)
        };
        let rows = vec![row("level", 1.0, 1.0), row("behind", 3.0, 1.0), rate];
        let results = results("reads", rows);
        assert_eq!(
            results.losses()[0].1,
            ["behind: a <b> | c by 3.0×", "rate: a <b> | c by 2.0×"]
        );
        let text = summary(&results);
        let first = |what| text.find(what).expect("it is there");
        assert!(first("behind") < first("level"));
    }

    #[test]
    fn only_the_full_report_has_all_rows_and_the_commands() {
        let results = results("raft-members", vec![row("3 members", 1.0, 2.0)]);
        for text in ["| 3 members |", "--bin raft-cores"] {
            assert!(markdown::tables(&results, Extent::Full).contains(text));
            assert!(!summary(&results).contains(text));
        }
    }

    #[test]
    fn costs_share_a_table_outside_the_summary_and_still_count_as_losses() {
        let title = "writes: processor time of a call";
        let pair = vec![Summary::exact("quorate 2", 3.0), Summary::exact("d", 9.0)];
        let rows = vec![row(title, 2.0, 1.0), Row::new(title, "ns", pair)];
        let results = results("clusters", rows);
        let line = "| writes | 2 ns | 1 (0.50×) | 3 ns | 9 (3.0×) |";
        assert!(markdown::costs(&results).contains(line));
        assert!(!summary(&results).contains("| writes"));
        assert!(summary(&results).contains(&format!("- {title}")));
    }

    #[test]
    fn names_stay_text() {
        let results = results("reads", vec![row("x", 1.0, 2.0)]);
        assert!(summary(&results).contains("| Processor X | quorate | a <b> \\| c |"));
    }

    #[test]
    fn each_pair_has_a_table_and_a_failure_of_ours_is_a_loss() {
        let mut second = Row::new("x", "ns", vec![Summary::exact("d", 5.0)]);
        second.failed.insert("quorate 2".into(), "failed".into());
        let results = results("reads", vec![row("x", 1.0, 2.0), second]);
        assert_eq!(results.losses()[0].1, ["x: only d has a result"]);
        let text = summary(&results);
        assert!(text.contains("| x | 1 ns | 2 (2.0×) |\n\n| Processor X | d | quorate 2 |"));
        assert!(text.contains("| x | 5 (0.00×) | failed |"));
    }

    #[test]
    fn a_curve_needs_several_points() {
        let at = |at, ours| Row {
            at: Some(at),
            ..row("x", ours, 40.0)
        };
        let draw = |rows: &[Row]| {
            let mut drawing = String::new();
            curves::draw(&mut drawing, "load", rows);
            drawing
        };
        assert!(!draw(&[at(1, 300.0)]).contains("<polyline"));
        let curve = draw(&[at(1, 300.0), at(64, 30.0)]);
        assert_eq!(curve.matches("<polyline").count(), 2);
        assert!(!curve.contains("NaN") && !curve.contains("inf"));
    }

    #[test]
    fn a_missing_result_has_a_reason() {
        let mut results = results("clusters", Vec::new());
        results.comparisons[0].error = Some("install etcd-server".to_owned());
        assert!(summary(&results).contains("install etcd-server"));
    }
}
