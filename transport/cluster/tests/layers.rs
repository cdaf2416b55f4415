//! Each folder of the sources uses only the layers below it.

use std::fs;
use std::path::Path;

/// From the bottom up. Each folder comes with the other names under which the crate exports it.
const LAYERS: [&[&str]; 5] = [
    &["service"],
    &["serve"],
    &["commands", "backup", "members"],
    &["tools", "check", "demo", "replay", "sim"],
    &["cli"],
];

fn assert_uses_none(path: &Path, above: &[&str]) {
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            assert_uses_none(&entry.unwrap().path(), above);
        }
        return;
    }
    if path.extension().is_none_or(|extension| extension != "rs") {
        return;
    }
    let text = fs::read_to_string(path).unwrap();
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let is_checked = |line: &&str| !line.trim().starts_with("//");
    for line in code.lines().filter(is_checked) {
        for used in line.split("crate::").skip(1) {
            let module = used.split(|c: char| !c.is_alphabetic()).next().unwrap();
            // A list in braces would hide its modules from this test.
            let is_allowed = !module.is_empty() && !above.contains(&module);
            assert!(is_allowed, "{}: {line}", path.display());
        }
    }
}

#[test]
fn no_layer_uses_one_above_it() {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    for at in 1..LAYERS.len() {
        assert_uses_none(&sources.join(LAYERS[at - 1][0]), &LAYERS[at..].concat());
    }
}
