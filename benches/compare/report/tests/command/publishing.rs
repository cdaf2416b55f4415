//! The saved results and the pages, in a copy of the repository's files.

use std::fs;
use std::path::Path;

use serde_json::json;

use crate::{Folder, has, lines, overview, results, row, system};

const PUBLISH: &[&str] = &["--publish=in.json"];

fn repository() -> Folder {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let copy = Folder::new();
    for folder in [".", "benches", "benches/results"] {
        for entry in fs::read_dir(root.join(folder)).unwrap().map(Result::unwrap) {
            if entry.path().is_file() {
                let name = format!("{folder}/{}", entry.file_name().display());
                copy.write(&name, fs::read(entry.path()).unwrap());
            }
        }
    }
    copy
}

#[test]
fn the_pages_are_those_of_the_saved_results() {
    let changed = repository().succeeds(&["--pages"]);
    assert_eq!(changed, "", "run `cargo compare --pages`");
}

#[test]
fn an_edited_figure_is_noticed() {
    let folder = repository();
    let page = "benches/DETAILS.md";
    folder.write(page, folder.read(page).replacen("<br>", "<br>1", 1));
    has(&folder.succeeds(&["--pages"]), "DETAILS.md");
}

#[test]
fn a_quick_run_fills_the_readme_with_its_worst_row() {
    let folder = repository();
    let mut run = overview();
    run[4].1[1]
        .systems
        .extend([system("map", 10.0, 1.1), system("baseline", 1.0, 1.1)]);
    folder.write("in.json", results("overview", &run).to_string());
    assert!(!folder.succeeds(PUBLISH).contains("keys.json"));
    let readme = folder.read("README.md");
    for part in ["| Quorate 9.9, Processor X |", "| Raft core: ", "| map: 10"] {
        has(&readme, part);
    }
    assert!(!readme.contains("run a new key"));
    let summary = folder.read("benches/README.md");
    let loss = summary.lines().find(|it| it.ends_with("against \"map\""));
    has(loss.unwrap(), "#the-quick-comparison) (Quorate 9.9)");
    assert!(!folder.read("benches/ratios.svg").contains("baseline"));
    assert_eq!(folder.succeeds(&["--pages"]), "");
}

#[test]
fn a_single_comparison_replaces_only_itself() {
    let folder = repository();
    let readme = folder.read("README.md");
    let mut round = row("a round", "quorate", "x");
    round.systems.extend([
        system("floor: messages", 10.0, 1.1),
        system("frames", 50.0, 1.1),
    ]);
    folder.write(
        "in.json",
        results("full", &vec![("transport", vec![round])]).to_string(),
    );
    folder.succeeds(PUBLISH);
    assert_eq!(folder.read("README.md"), readme);
    has(&folder.read("benches/README.md"), "against \"frames\"");
    let details = folder.read("benches/DETAILS.md");
    assert_eq!(details.matches("| Quorate 9.9").count(), 1);
    assert!(!details.contains("bytes per round"));
}

#[test]
fn a_full_run_replaces_everything() {
    let folder = repository();
    let mut run = overview();
    run[0].1.insert(
        0,
        row("p99 at 1,000 writes a second", "quorate serve", "etcd"),
    );
    let others = "raft-members reads groups busy-groups logs registers transport databases \
                  checkers isolation";
    run.extend(
        others
            .split(' ')
            .map(|name| (name, vec![row("x", "quorate", "y")])),
    );
    folder.write("in.json", results("full", &run).to_string());
    folder.succeeds(PUBLISH);
    for entry in fs::read_dir(folder.path("benches/results")).unwrap() {
        has(
            &fs::read_to_string(entry.unwrap().path()).unwrap(),
            "Quorate 9.9",
        );
    }
    has(
        &folder.read("README.md"),
        "p99 at 1,000 writes/s | 100 ns | openraft",
    );
}

#[test]
fn failed_short_partial_and_mixed_runs_are_refused() {
    let folder = repository();
    for (place, field, value, message) in [
        ("", "error", json!("no disk"), "failed: clusters"),
        ("", "commit", json!("def"), "would mix the commits"),
        ("", "name", json!("logs"), "it lacks clusters"),
        ("/rows/0", "title", json!("x"), "clusters has no row"),
        (
            "/rows/0",
            "failed",
            json!({ "x": "lost writes" }),
            "x failed in",
        ),
        (
            "/rows/0/systems/1",
            "samples",
            json!([1, 2, 3, 4, 5]),
            "openraft has 5",
        ),
    ] {
        let mut run = results("overview", &overview());
        run["comparisons"][0].pointer_mut(place).unwrap()[field] = value;
        folder.write("in.json", run.to_string());
        folder.fails(PUBLISH, message);
    }
    folder.write("in.json", results("overview", &overview()).to_string());
    folder.write("benches/DETAILS.md", "");
    folder.fails(PUBLISH, "lacks the line");
    assert!(!folder.read("README.md").contains("Processor X"));
}

#[test]
fn a_run_of_only_the_failovers_gets_a_table_of_its_own() {
    let folder = repository();
    let mut run = overview();
    let (_, failovers) = run.pop().unwrap();
    let saved = results("overview", &run).to_string();
    folder.write("benches/results/overview.json", saved);
    folder.write("rows", lines(&failovers[..1]));
    folder.fails(&["--clusters=rows"], "freezes\" against openraft");
    folder.write("rows", lines(&failovers));
    assert!(
        !folder
            .succeeds(&["--clusters=rows"])
            .contains("clusters.json")
    );
    for page in ["README.md", "benches/README.md"] {
        let page = folder.read(page);
        let heading = concat!("| Quorate ", env!("CARGO_PKG_VERSION"));
        let (earlier, later) = page.split_once(heading).unwrap();
        has(earlier, "| Quorate 9.9, Processor X |");
        has(later, "leader process freezes | 100 ns | openraft");
    }
    // A whole quick run has the failovers in its own table.
    folder.write("in.json", results("overview", &overview()).to_string());
    folder.succeeds(PUBLISH);
    assert_eq!(
        folder.read("README.md").matches("| best rival |").count(),
        1
    );
}

#[test]
fn the_output_of_the_clusters_is_published_only_whole_and_with_samples() {
    let folder = repository();
    let (_, mut rows) = overview().remove(0);
    folder.write("rows", lines(&rows));
    folder.fails(&["--clusters=rows"], "measure all rows");
    rows.extend([
        row("writes, 1 caller", "quorate Member", "openraft"),
        row("writes, 1 caller", "quorate serve", "etcd"),
        row(
            "`Node` in memory: empty writes, 4,096 callers",
            "quorate Node",
            "openraft",
        ),
    ]);
    folder.write("rows", lines(&rows));
    folder.succeeds(&["--clusters=rows"]);
    has(&folder.read("benches/DETAILS.md"), "2.00× (1.79–2.23)");
    for system in rows.iter_mut().flat_map(|row| &mut row.systems) {
        system.samples.clear();
    }
    folder.write("rows", lines(&rows));
    folder.fails(&["--clusters=rows"], "an interval needs 6 samples");
    folder.write("rows", lines(&rows) + "{\"title");
    folder.fails(&["--clusters=rows"], "line 11 is not a complete row");
}
