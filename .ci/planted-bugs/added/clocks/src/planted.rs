//! Switches for the bugs that are planted in this copy of the workspace.

extern crate std;

use core::cell::Cell;
use std::env;

/// A known bug.
#[derive(Debug)]
pub struct Bug {
    /// The list that has it.
    pub list: &'static str,
    /// The heading of the bug in that list.
    pub name: &'static str,
    /// Who had the bug, or which rule of a paper it breaks.
    pub source: &'static str,
    /// What is wrong.
    pub description: &'static str,
    /// The tests that must fail. Empty if a test takes the whole list.
    pub catcher: &'static str,
    /// How they fail.
    pub symptom: &'static str,
}

/// All bugs.
pub const ALL: &[Bug] = include!("planted_list.rs");

/// The bugs that `QUORATE_MUTANTS` names, with commas between them, or else all.
pub fn chosen() -> impl Iterator<Item = &'static Bug> {
    let names = env::var("QUORATE_MUTANTS").ok();
    ALL.iter().filter(move |bug| {
        let is_named = |names: &str| names.split(',').any(|name| name == bug.name);
        names.as_deref().is_none_or(is_named)
    })
}

std::thread_local! {
    static PLANTED: Cell<Option<usize>> = Cell::new(named());
}

/// The bug that `PLANT_BUG` names.
fn named() -> Option<usize> {
    let name = env::var("PLANT_BUG").ok()?;
    let number = ALL.iter().position(|bug| bug.name == name);
    if number.is_none() {
        std::eprintln!("PLANT_BUG names no bug: {name}");
        std::process::abort();
    }
    number
}

/// Whether this bug is switched on in this thread.
#[inline]
pub fn is(number: usize) -> bool {
    PLANTED.get() == Some(number)
}

/// Runs something with a bug switched on in this thread.
pub fn with<R>(name: &str, run: impl FnOnce() -> R) -> R {
    /// Switches the bug off, also after a panic.
    struct Restore(Option<usize>);
    impl Drop for Restore {
        fn drop(&mut self) {
            PLANTED.set(self.0);
        }
    }
    let number = ALL.iter().position(|bug| bug.name == name);
    assert!(number.is_some(), "there is no bug {name}");
    let _restore = Restore(PLANTED.replace(number));
    run()
}

/// Whether any bug is switched on in this thread.
pub fn is_any() -> bool {
    PLANTED.get().is_some()
}

/// Skips the assertion while a bug is on, so that the checks of the tests must find the bug.
#[macro_export]
macro_rules! debug_assert {
    ($holds:expr $(, $($message:tt)*)?) => {
        ::core::debug_assert!($holds || $crate::planted::is_any() $(, $($message)*)?)
    };
}

/// Like [`debug_assert!`].
#[macro_export]
macro_rules! debug_assert_eq {
    ($($arguments:tt)*) => {
        if !$crate::planted::is_any() {
            ::core::debug_assert_eq!($($arguments)*);
        }
    };
}
