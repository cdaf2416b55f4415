//! The runbooks have an entry for everything that an operator can see.

use quorate_raft_node::health::Conditions;

use crate::pages::guide;

/// Checks that a row of the table with `symptom` leads to steps, and to a way to check them.
#[track_caller]
fn has_entry(table: &str, symptom: &str) {
    let mut rows = table.lines().filter_map(|it| it.split_once(" | "));
    let row = rows.find(|(seen, _)| seen.contains(symptom));
    let (_, answer) = row.unwrap_or_else(|| panic!("no row has {symptom:?}"));
    for link in answer.split("](").skip(1) {
        let (link, _) = link.split_once(')').unwrap();
        let entry = match link.split_once('#') {
            Some(("", anchor)) => guide(&format!("recovery.md#{anchor}")),
            Some(("recovery-rare.md", _)) => guide(link),
            _ => continue,
        };
        let is_table = entry.contains("| Go to |");
        assert!(is_table || is_complete(&entry), "{symptom}: {link}");
    }
}

fn is_complete(entry: &str) -> bool {
    ["\n1. ", "\n2. ", "\n**It worked if** "].map(|part| entry.contains(part)) == [true; 3]
}

#[test]
fn each_condition_has_an_entry() {
    let table = guide("recovery.md#a-warning-of-quorate-status");
    has_entry(&table, "no leader is known");
    for condition in Conditions(u32::MAX).iter() {
        let text = condition.to_string();
        has_entry(&table, text.split([':', ',']).next().unwrap());
    }
}

#[test]
fn each_alert_has_an_entry() {
    let table = guide("recovery.md#an-alert");
    let rules = include_str!("../deploy/alerts.yml").lines();
    let alerts = Vec::from_iter(rules.filter_map(|it| Some(it.split_once("- alert: ")?.1)));
    assert!(alerts.len() > 20, "{alerts:?}");
    for alert in alerts {
        has_entry(&table, &format!("`{alert}`"));
    }
}

#[test]
fn each_entry_has_steps_and_says_how_to_check_them() {
    for page in ["recovery.md", "recovery-rare.md", "recovery-embedded.md"] {
        for entry in guide(page).split("\n## ").skip(1) {
            let is_table = entry.starts_with("Find your") || entry.starts_with("Files of");
            assert!(is_table || is_complete(entry), "{page}: {entry:.30}");
        }
    }
}
