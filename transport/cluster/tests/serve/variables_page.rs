//! The table of variables in `docs/operations.md` has the names and defaults of the programs.

use std::collections::{BTreeMap, BTreeSet};
use std::env;

use quorate_raft::Settings;
use quorate_test_kit::this_test;
use quorate_transport::TrustedNetwork;

use super::processes::quorate;

const GUIDE: &str = include_str!("../../../../docs/operations.md");

/// Makes the test of `Settings` print the settings of its environment, and return.
const IS_CHILD: &str = "PRINT_SETTINGS";

/// Pairs of a variable and its default.
type Defaults = BTreeSet<(String, String)>;

/// The cells of a column that are not empty.
fn column(title: &str) -> Defaults {
    let (_, section) = GUIDE.split_once("\n## Variables\n").unwrap();
    let mut rows = section
        .lines()
        .skip_while(|line| !line.starts_with('|'))
        .take_while(|line| line.starts_with('|'))
        .map(|line| Vec::from_iter(line.split('|').map(|cell| cell.trim().replace('`', ""))));
    let titles = rows.next().unwrap();
    let at = titles.iter().position(|cell| cell == title).unwrap();
    let mut defaults = Defaults::new();
    for row in rows.skip(1) {
        assert!(!row[2..5].concat().is_empty(), "nothing reads {}", row[1]);
        if !row[at].is_empty() {
            defaults.insert((row[1].clone(), row[at].clone()));
        }
    }
    defaults
}

/// The table has one row for the two spellings of the initial members.
fn spelling(name: &str) -> &str {
    match name {
        "QUORATE_FOUNDER" => "QUORATE_FOUNDERS",
        _ => name,
    }
}

/// The text after `start`, up to the first of `ends` or else to its end.
fn after<'a>(text: &'a str, start: &str, ends: &[&str]) -> Option<&'a str> {
    let (_, rest) = text.split_once(start)?;
    let end = ends.iter().filter_map(|end| rest.find(end)).min();
    Some(&rest[..end.unwrap_or(rest.len())])
}

fn help(command: &[&str]) -> String {
    let output = quorate(command).arg("--help").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Each option or subcommand of a help text with its description, on one line.
fn items(help: &str) -> Vec<String> {
    let mut items = Vec::<Vec<&str>>::new();
    for line in help.lines().filter(|line| !line.trim().is_empty()) {
        // The name of an item is indented by at most six spaces.
        if !line.starts_with("       ") {
            items.push(Vec::new());
        }
        items.last_mut().unwrap().extend(line.split_whitespace());
    }
    Vec::from_iter(items.iter().map(|words| words.join(" ")))
}

/// The default of an option, in the words of the table.
fn default_of(option: &str, usage: &str) -> String {
    let (name, description) = option.split_once(' ').unwrap();
    let ends = [", ", ". ", " [", "]", " Possible values"];
    let stated = ["[default: ", "Default: ", "At first "]
        .into_iter()
        .find_map(|start| after(description, start, &ends));
    match stated {
        Some(text) => match text.split_once(" --") {
            Some((_, other)) => format!("QUORATE_{}", other.to_uppercase().replace('-', "_")),
            None => text.replace(',', ""),
        },
        None if usage.split_whitespace().any(|word| word == name) => "required".to_owned(),
        None if description.starts_with('<') => "none".to_owned(),
        None => "false".to_owned(),
    }
}

/// The variables in the help of a command and of its subcommands, except the subcommand `serve`.
fn defaults_in_help(command: &[&str]) -> Defaults {
    let help = help(command);
    let usage = after(&help, "Usage: ", &["\n\n"]).unwrap();
    let mut defaults = Defaults::new();
    for option in items(&help) {
        if let Some(name) = after(&option, "[env: ", &["]"]) {
            defaults.insert((spelling(name).to_owned(), default_of(&option, usage)));
        } else if let Some(name) = after(&option, "Default: QUORATE_", &[",", "."]) {
            // The options for `--raft` read their variables without clap.
            let default = after(&option, ", or else ", &["."]).unwrap_or("none");
            defaults.insert((format!("QUORATE_{name}"), default.to_owned()));
        }
    }
    for item in items(after(&help, "\nCommands:\n", &["\n\n"]).unwrap_or_default()) {
        let name = item.split(' ').next().unwrap();
        if !["help", "serve"].contains(&name) {
            defaults.extend(defaults_in_help(&[command, &[name]].concat()));
        }
    }
    defaults
}

#[test]
fn the_table_has_the_variables_of_the_service_and_the_command() {
    for (title, command) in [("service", &["serve"][..]), ("command", &[])] {
        let table = column(title);
        let program = defaults_in_help(command);
        assert!(
            table == program,
            "only the column {title} has {:?}, and only --help has {:?}",
            &table - &program,
            &program - &table,
        );
    }
}

/// The result of `Settings::from_env` in a process with only these variables.
fn settings(variables: &BTreeMap<&str, &str>) -> String {
    let mut child = this_test("serve::variables_page::the_table_has_the_variables_of_settings");
    child.env_clear().env(IS_CHILD, "1").envs(variables);
    let printed = String::from_utf8(child.output().unwrap().stdout).unwrap();
    let result = after(&printed, "from_env: ", &["\n"]);
    result.expect(&printed).to_owned()
}

#[test]
fn the_table_has_the_variables_of_settings() {
    if env::var_os(IS_CHILD).is_some() {
        println!("from_env: {:?}", Settings::from_env());
        return;
    }
    let table = column("your program");
    // No public item lists the names.
    let source = include_str!("../../../../raft-core/member/src/settings.rs");
    let names = after(source, "const VARIABLES", &["];"]).unwrap();
    let trusted = format!("{:?}", TrustedNetwork::VARIABLE);
    let names = names.replace("TrustedNetwork::VARIABLE", &trusted);
    assert_eq!(
        BTreeSet::from_iter(table.iter().map(|(name, _)| name.as_str())),
        BTreeSet::from_iter(names.split('"').skip(1).step_by(2).map(spelling)),
    );

    let address = "127.0.0.1:7002";
    let minimal = BTreeMap::from([("QUORATE_ID", "2"), ("QUORATE_LISTEN", address)]);
    let defaults = settings(&minimal);
    assert!(defaults.starts_with("Ok("), "{defaults}");
    for (name, default) in &table {
        let with_only = |variable: &str, value: &str| {
            let mut variables = minimal.clone();
            variables.remove(name.as_str());
            variables.insert(variable, value);
            settings(&variables)
        };
        let field = if name.starts_with("QUORATE_TLS_") {
            " tls: ".to_owned()
        } else {
            format!(" {}: ", name.trim_start_matches("QUORATE_").to_lowercase())
        };
        let is_true = match (name.as_str(), default.as_str()) {
            (_, "required") => with_only("QUORATE_JOIN", address).contains(&format!("set {name}")),
            (TrustedNetwork::VARIABLE, "none") => after(&defaults, &field, &[","]) == Some("false"),
            // A member fills in its advertised address only when it starts.
            (_, "none") | ("QUORATE_ADVERTISE", "QUORATE_LISTEN") => {
                matches!(after(&defaults, &field, &[","]), Some("None" | "[]" | "{}"))
            }
            (_, other) if other.starts_with("QUORATE_") => {
                with_only(other, address).contains(&format!("{field}{address:?}"))
            }
            (_, value) => with_only(name, &value.replace("{ID}", "2")) == defaults,
        };
        assert!(is_true, "the default of {name} is not {default}");
    }
}
