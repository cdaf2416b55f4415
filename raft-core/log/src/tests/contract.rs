//! The log passes the test kit on a disk that loses its power or fails.

use std::cell::{Cell, RefCell};

use quorate_test_kit::{bound, seeds};

use super::{TestDisk, open};
use crate::contract::{check, check_failures};

#[test]
fn the_log_keeps_the_rules_of_a_store() {
    for seed in seeds(0..bound(2, 10)) {
        let disk = RefCell::new(TestDisk::default());
        let starts = Cell::new(seed);
        let open = || {
            starts.set(starts.get() + 1);
            let crashed = disk.borrow().crash(starts.get());
            disk.replace(crashed);
            open(&disk.borrow()).map(|(log, _)| log)
        };
        check(seed, open).unwrap();
        check_failures(seed, open, |fails| {
            if fails {
                disk.borrow().fail_after(seed % 7);
            } else {
                disk.borrow().heal();
            }
        })
        .unwrap();
    }
}
