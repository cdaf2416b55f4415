//! The table, the chart and the Markdown of existing results.

use quorate_measure::{Row, Summary};

use crate::{Comparisons, Folder, has, overview, results, system};

const FROM: &[&str] = &["--from=in.json", "--folder=."];

/// The terminal's table, the chart and the report.
fn outputs(comparisons: &Comparisons) -> [String; 3] {
    let folder = Folder::new();
    folder.write("in.json", results("overview", comparisons).to_string());
    [
        folder.succeeds(FROM),
        folder.read("ratios.svg"),
        folder.read("report.md"),
    ]
}

/// The words of an output, without its line breaks and the tags of the chart.
fn prose(output: &str) -> String {
    let texts = output.split('<').filter_map(|it| it.rsplit('>').next());
    Vec::from_iter(texts.flat_map(str::split_whitespace)).join(" ")
}

fn width(table: &str) -> usize {
    table
        .lines()
        .map(|line| line.chars().count())
        .max()
        .unwrap()
}

#[test]
fn results_open_in_any_usual_encoding() {
    let once = |name, figure| Summary::of(name, vec![figure]);
    let systems = vec![once("quorate Member", 20.0), once("openraft", 10.0)];
    let cost = Row::new("writes, 1 caller: processor time of a call", "µs", systems);
    let mut gap = Row::new(
        "gap after the leader's process crashes",
        "ms",
        vec![once("hiqlite", 700.0)],
    );
    gap.failed
        .insert("quorate Member, SQLite".into(), "over 15 s".into());
    let json = format!(
        "{:#}",
        results("full", &vec![("clusters", vec![cost, gap])])
    );
    let windows = format!("\u{feff}{}", json.replace('\n', "\r\n"));
    let little: Vec<_> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let big = windows.encode_utf16().flat_map(u16::to_be_bytes).collect();
    for bytes in [json.into(), windows.into(), little, big] {
        let folder = Folder::new();
        folder.write("in.json", &bytes);
        folder.succeeds(FROM);
        has(
            &folder.read("costs.md"),
            "| 20 µs | 10 µs<br>0.50× (no interval) |",
        );
        let summary = folder.read("tables.md");
        has(&summary, "of a call: 0.50× (no interval) against");
        has(&summary, "\"hiqlite\" has a result, and Quorate has none");
        has(&summary, "| Quorate 9.9, Processor X | hiqlite |");
        assert!(!summary.contains("| writes"));
        folder.write("in.json", &bytes[..501]);
        folder.fails(FROM, "cannot read in.json");
    }
}

#[test]
fn the_interval_decides_who_is_ahead() {
    let mut run = overview();
    run[0].1[0]
        .systems
        .extend([system("steady", 98.0, 1.001), system("noisy", 80.0, 1.5)]);
    run[0].1[1].systems.extend([
        system("floor: no Raft", 9.0, 1.0),
        system("baseline", 9.0, 1.0),
    ]);
    let [_, _, report] = outputs(&run);
    let losses = Vec::from_iter(report.lines().filter(|line| line.starts_with("- ")));
    assert_eq!(
        losses,
        ["- writes of 16 bytes, 1 caller: 0.98× (0.98–0.98) against \"steady\""]
    );
}

#[test]
fn every_output_has_intervals_notes_and_noisy_controls() {
    let mut run = overview();
    for output in outputs(&run) {
        assert!(!output.contains("excludes"), "{output}");
        has(&prose(&output), "includes 1 in every row.");
        has(&prose(&output), "favour");
    }
    run[0].1[0].systems[2] = system("control: quorate Member", 150.0, 1.1);
    for system in &mut run[5].1[0].systems[1..] {
        system.note = Some("timeouts of 1 s".to_owned());
    }
    for output in outputs(&run) {
        has(&output, "2.00× (1.79–2.23)");
        has(&output, "1.00× (0.90–1.12), no difference shown");
        has(&output, "1.50× (1.34–1.67), control excludes 1");
        has(&prose(&output), "excludes 1 in 1 of");
        has(&prose(&output), "openraft runs with timeouts of 1 s.");
    }
}

#[test]
fn the_table_is_narrow_and_shows_the_best_variant() {
    let mut run = overview();
    run[1].1[0].systems.extend([
        system("x, a", 777.0, 1.0),
        system("x, b", 333.0, 1.0),
        system("quorate, b", 777.0, 1.0),
    ]);
    let [table, ..] = outputs(&run);
    assert!(table.contains("333 ns") && !table.contains("777 ns"));
    assert!(width(&table) <= 100, "{table}");
}

#[test]
fn the_names_of_users_stay_whole_and_stay_text() {
    let mut run = overview();
    let names = [
        "<b>|*&",
        "openraft, tuned",
        &"m".repeat(28),
        &"n".repeat(60),
    ];
    run[0].1[0]
        .systems
        .extend(names.map(|name| system(name, 100.0, 1.1)));
    let [table, chart, report] = outputs(&run);
    names.iter().for_each(|name| has(&table, name));
    assert!(width(&table) <= 120, "{table}");
    has(&chart, "&lt;b&gt;|*&amp;");
    has(&report, r"| \<b\>\|\*\& |");
}
