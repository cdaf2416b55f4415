//! Shows which isolation PostgreSQL gives at each of its levels.
#![allow(clippy::disallowed_methods, reason = "this is a program")]

use std::error::Error;

use postgres::IsolationLevel;
use quorate_consistency::Outcome;
use quorate_consistency::isolation::{Options, diagnose};
use quorate_consistency_recipes::isolation::record;

/// The error alone does not say why.
fn describe(error: postgres::Error) -> String {
    match error.source() {
        Some(cause) => format!("{error}: {cause}"),
        None => error.to_string(),
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let Some(url) = std::env::args().nth(1) else {
        return Err("usage: quorate-postgres-isolation DATABASE_URL".into());
    };
    for (name, level) in [
        ("READ COMMITTED", IsolationLevel::ReadCommitted),
        ("REPEATABLE READ", IsolationLevel::RepeatableRead),
        ("SERIALIZABLE", IsolationLevel::Serializable),
    ] {
        let history = record(&url, level).map_err(describe)?;
        let outcomes = history.operations.iter().map(|operation| &operation.output);
        let committed = outcomes.filter(|outcome| matches!(outcome, Outcome::Ok(_)));
        println!(
            "{name}: {} of {} transactions committed",
            committed.count(),
            history.len()
        );

        let diagnosis = diagnose(&history, &Options::default())?;
        for promise in diagnosis.kept() {
            println!("  kept {promise}");
        }
        for (promise, anomaly) in diagnosis.broken() {
            println!("  broke {promise}: {}", anomaly.kind);
            for line in anomaly.explain(&history).lines() {
                println!("    {line}");
            }
        }
    }
    Ok(())
}
