//! The steps of a report: choose, build, measure, write.

use std::ffi::OsString;
use std::io::Write as _;
use std::path::Path;

use crate::machine::{self, Machine};
use crate::markdown::{self, Extent};
use crate::overview::Overview;
use crate::programs::Programs;
use crate::progress::{Progress, minutes};
use crate::results::{Comparison, Results, Scope};
use crate::sections::{SECTIONS, Section};
use crate::{Arguments, chart, files, publish, terminal};

/// Runs the command. With `--from`, the scope of that file replaces `scope`.
///
/// If a comparison fails, all other results are written before the error is returned.
pub fn run(arguments: &Arguments, scope: Scope) -> Result<(), String> {
    if let Some(file) = &arguments.publish {
        publish::results(file)
    } else if let Some(file) = &arguments.clusters {
        publish::clusters(file)
    } else if arguments.pages {
        publish::update(Vec::new())
    } else {
        report(arguments, scope)
    }
}

fn report(arguments: &Arguments, scope: Scope) -> Result<(), String> {
    let mut results = match &arguments.from {
        Some(file) => Results::read(file)?,
        None => Results {
            machine: Machine::this(),
            scope,
            comparisons: Vec::new(),
        },
    };
    let added = arguments.added_systems()?;
    let wanted = choose(arguments, results.scope, cfg!(target_os = "linux"))?;
    if !added.is_empty() && !wanted.iter().any(|section| section.has_clusters()) {
        return Err(
            "--system and --baseline add to the clusters, which this run leaves out; \
                    use `--only clusters`, on Linux"
                .to_owned(),
        );
    }
    if arguments.from.is_some() && !wanted.is_empty() && results.machine != Machine::this() {
        return Err(
            "the results of --from are from another machine or other versions; leave out \
                    --from or --only"
                .to_owned(),
        );
    }
    let usual = Path::new(match results.scope {
        Scope::Full => "target/comparison",
        Scope::Overview => "target/comparison/overview",
    });
    let folder = arguments.folder.as_deref().unwrap_or(usual);
    // Fail before the measurements, not after them.
    files::ensure_writable(&folder.join("report.md"))?;
    if !wanted.is_empty() {
        measure(&wanted, arguments.quick, &added, &mut results)?;
    }
    let written = files::write_all(folder, &outputs(arguments, &results));
    if results.scope == Scope::Overview {
        let _ = write!(
            std::io::stdout(),
            "\n{}",
            terminal::table(&Overview::of(&results))
        );
    }
    written?;
    results.ensure_succeeded()
}

/// The sections to measure, in order.
fn choose(
    arguments: &Arguments,
    scope: Scope,
    is_linux: bool,
) -> Result<Vec<&'static Section>, String> {
    let wants_all = arguments.only.is_empty() && arguments.from.is_none();
    let mut wanted = Vec::new();
    for section in SECTIONS {
        let name = section.name;
        let is_named = arguments.only.iter().any(|only| only == name);
        let obstacle = if scope == Scope::Overview && section.overview.is_empty() {
            Some(format!(
                "only the full comparison has {name}; run `cargo compare --full --only {name}`"
            ))
        } else if section.has_clusters() && !is_linux {
            Some("the clusters need Linux; remove them from --only".to_owned())
        } else {
            None
        };
        match obstacle {
            Some(error) if is_named => return Err(error),
            None if is_named || wants_all => wanted.push(section),
            _ => {}
        }
    }
    if scope == Scope::Overview {
        // The other sections use no disk, so it can finish the build's writes before the tails.
        wanted.sort_by_key(|section| section.has_clusters());
    }
    Ok(wanted)
}

fn measure(
    sections: &[&Section],
    is_quick: bool,
    added: &[OsString],
    results: &mut Results,
) -> Result<(), String> {
    let progress = Progress::start();
    if !cfg!(target_os = "linux") {
        progress.say(machine::NEEDS_LINUX);
    }
    let commit = machine::commit();
    let programs = Programs::build(sections, results.scope, added, &progress);
    let building = progress.elapsed();
    programs.check_added()?;
    for (number, section) in (1..).zip(sections) {
        let name = section.name;
        progress.begin(&format!(
            "measuring {name} ({number} of {})",
            sections.len()
        ));
        let mut rows = Vec::new();
        let error = programs.run(section, is_quick, &mut rows).err();
        if let Some(error) = &error {
            progress.say(&format!("warning: {name} is incomplete: {error}"));
        }
        results.comparisons.retain(|old| old.name != name);
        results.comparisons.push(Comparison {
            name: name.to_owned(),
            commit: commit.clone(),
            error,
            rows,
        });
    }
    let measuring = minutes(progress.elapsed() - building);
    progress.say(&format!(
        "Building took {}, and measuring {measuring}.",
        minutes(building)
    ));
    Ok(())
}

/// The name and the content of each file.
fn outputs(arguments: &Arguments, results: &Results) -> Vec<(&'static str, String)> {
    let mut files = Vec::new();
    let is_whole = arguments.only.is_empty() && arguments.from.is_none() && !arguments.quick;
    if arguments.json || is_whole || results.scope == Scope::Overview {
        files.push(("results.json", results.to_json()));
    }
    let mut report = markdown::report(results, Extent::Full);
    let overview = Overview::of(results);
    if !overview.measurements.is_empty() {
        report.insert_str(0, &format!("{}\n\n", chart::image("")));
        files.push((chart::FILE, chart::draw(&overview)));
    }
    files.push(("report.md", report));
    if results.scope == Scope::Full {
        files.push(("tables.md", markdown::report(results, Extent::Summary)));
        files.push(("costs.md", markdown::costs(results)));
    }
    files
}

#[cfg(test)]
mod tests {
    use clap::{Args, FromArgMatches};

    use super::*;

    #[test]
    fn without_linux_the_rest_is_measured() {
        let chosen = |line: &str| {
            let command = Arguments::augment_args(clap::Command::new("compare"));
            let matches = command.get_matches_from(line.split(' '));
            let arguments = Arguments::from_arg_matches(&matches).unwrap();
            let sections = choose(&arguments, Scope::Overview, false)?;
            Ok::<Vec<_>, String>(sections.iter().map(|section| section.name).collect())
        };
        let rest = ["raft-batches", "hybrid-clocks", "version-vectors", "keys"];
        assert_eq!(chosen("compare").unwrap(), rest);
        assert!(
            chosen("compare --only clusters")
                .unwrap_err()
                .contains("need Linux")
        );
    }
}
