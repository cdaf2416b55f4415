//! Where the rules of a time zone come from.
// It starts a program with files and variables of its own.
#![allow(clippy::disallowed_methods)]

use std::time::UNIX_EPOCH;
use std::{env, fs};

use quorate_idempotency_tokio::Schedule;
use quorate_test_kit::this_test;

/// Set in the child process, whose system knows one zone. A process reads its database only once.
const IS_CHILD: &str = "QUORATE_HAS_ONE_ZONE";

/// A zone that is always `hours` ahead of UTC, in version 1 of the format of RFC 8536.
fn zone_file(hours: i32) -> Vec<u8> {
    let mut file = b"TZif".to_vec();
    file.resize(20, 0);
    // No indicators, leap seconds or transitions. One type of local time, and its abbreviation.
    for count in [0_u32, 0, 0, 0, 1, 4] {
        file.extend(count.to_be_bytes());
    }
    file.extend((hours * 3_600).to_be_bytes());
    file.extend(b"\0\0OWN\0");
    file
}

/// The hour in UTC of the first local noon of 1970.
fn first_noon(zone: &str) -> u64 {
    let schedule = Schedule::cron("0 12 * * *", zone).unwrap();
    let noon = schedule.next_slot(UNIX_EPOCH).unwrap();
    noon.duration_since(UNIX_EPOCH).unwrap().as_secs() / 3_600
}

#[test]
fn the_built_in_copy_supplies_only_the_zones_that_the_system_lacks() {
    if env::var_os(IS_CHILD).is_some() {
        assert_eq!(first_noon("Europe/Berlin"), 12 - 5);
        assert_eq!(first_noon("Asia/Tokyo"), 12 - 9);
        let error = Schedule::cron("0 12 * * *", "Asia/Atlantis").unwrap_err();
        assert!(error.to_string().contains("Asia/Atlantis"), "{error}");
        return;
    }
    let database = tempfile::tempdir().unwrap();
    fs::create_dir(database.path().join("Europe")).unwrap();
    fs::write(database.path().join("Europe/Berlin"), zone_file(5)).unwrap();
    let output =
        this_test("zones::the_built_in_copy_supplies_only_the_zones_that_the_system_lacks")
            .env(IS_CHILD, "1")
            .env("TZDIR", database.path())
            .output()
            .unwrap();
    let [said, errors] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    assert!(said.contains("ok. 1 passed"), "{said}{errors}");
}
