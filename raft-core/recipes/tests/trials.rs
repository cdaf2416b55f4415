//! Runs the banks on disk in simulated clusters, where they crash, go back to their last sync, and
//! are copied to other members.

/// The sum of the model is what the account `b` has received.
macro_rules! trial {
    ($module:ident, $file:literal) => {
        #[allow(dead_code, reason = "the test does not call `main`")]
        mod $module {
            use quorate_raft_sim::Trial;
            use quorate_raft_sim::model::{Counter, CounterInput, CounterOutput};

            include!($file);

            #[test]
            fn the_bank_survives_crashes_and_copies() {
                // `a` pays 1 while it has money, and no run is long enough to use that up.
                let outcome = Trial::app::<Bank>(Counter::new())
                    .input(|random| CounterInput::AddAndGet((random.below(8) == 0).into()))
                    .command(|input| {
                        let amount = (*input == CounterInput::AddAndGet(1)).into();
                        let from = "a".into();
                        let to = "b".into();
                        Some(Transfer { from, to, amount })
                    })
                    .output(|left, _| CounterOutput::Value(100 - left.unwrap() as i64))
                    .seeds(0..4);
                assert!(outcome.acknowledged > 0);
            }
        }
    };
}

trial!(in_redb, "../src/bin/redb_bank.rs");
trial!(in_sqlite, "../src/bin/sqlite_bank.rs");
