//! Counts instructions with valgrind. Other load on the machine does not change them.

use std::env;
use std::process::Command;

use crate::table::{STEP, Table};

/// Names the system that valgrind executes: the numbers of its table, of itself, and of the steps.
const COUNTED: &str = "QUORATE_COMPARE_COUNTED";

/// Runs the system that the environment names, and returns whether there is one.
pub(super) fn is_counted(tables: &[Table]) -> bool {
    let Ok(counted) = env::var(COUNTED) else {
        return false;
    };
    let numbers: Vec<usize> = counted.split(' ').flat_map(str::parse).collect();
    let [table, system, steps] = numbers[..] else {
        crate::exit_with(&format!("{COUNTED} is for this program's own use"));
    };
    let mut step = (tables[table].systems[system].start)();
    for _ in 0..steps {
        step();
    }
    true
}

pub(super) fn report(tables: &[Table]) {
    println!("Instructions per operation, until all members have handled it");
    for (at, table) in tables.iter().enumerate() {
        println!("\n{}", table.title);
        for (system_at, system) in table.systems.iter().enumerate() {
            let count = |steps: u64| {
                let counted = count(&format!("{at} {system_at} {steps}"));
                counted.unwrap_or_else(|error| crate::exit_with(&error))
            };
            // The start of the program counts in both.
            let instructions = (count(3) - count(1)) / (2 * STEP);
            println!("  {:<34} {instructions:>10}", system.name);
        }
    }
}

/// Executes this program under valgrind.
fn count(counted: &str) -> Result<u64, String> {
    let program = env::current_exe().map_err(|error| error.to_string())?;
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--callgrind-out-file=/dev/null"])
        .arg(program)
        .arg("registers")
        .env(COUNTED, counted)
        .output()
        .map_err(|error| {
            format!(
                "cannot start valgrind: {error}. Install it, for example with `apt-get install \
                 valgrind`"
            )
        })?;
    let said = String::from_utf8_lossy(&output.stderr);
    let collected = said
        .lines()
        .find_map(|line| line.split_once("Collected : "))
        .and_then(|(_, count)| count.trim().parse().ok());
    collected.ok_or_else(|| format!("valgrind ended with {}:\n{said}", output.status))
}
