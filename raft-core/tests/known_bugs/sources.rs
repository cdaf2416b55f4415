//! Checks that every test of a known bug names its source.

use std::fs;

#[test]
#[allow(clippy::disallowed_methods, reason = "it reads the tests' source")]
fn every_test_names_its_source() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/known_bugs");
    let paths = fs::read_dir(folder)
        .unwrap()
        .map(|file| file.unwrap().path());
    let mut tests = 0;
    for path in paths.filter(|path| !path.ends_with("sources.rs")) {
        let mut has_source = false;
        for (number, line) in (1..).zip(fs::read_to_string(&path).unwrap().lines()) {
            has_source |= line.starts_with("/// Source: ");
            if line == "#[test]" {
                assert!(has_source, "{}:{number} has no source", path.display());
                has_source = false;
                tests += 1;
            }
        }
    }
    assert!(tests > 0, "{folder} has no tests");
}
