//! Judges a file of `quorate demo --history` with `porcupine-rs`. It uses no code of Quorate.
//!
//! The writes and the reads at the levels `linearizable` and `lease` must be linearizable. Together
//! with the reads at the level `eventual`, they must be rejected: the demo sends such reads to a
//! node that is cut off, so some are stale. A search that does not end is a failure.

mod model;

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;
use std::{env, fs};

use porcupine_rs::{CheckResult, Operation, check_operations_timeout};
use serde::Deserialize;

use model::{Call, Key, Outcome};

const TIME_FOR_EACH_KEY: Duration = Duration::from_secs(60);

#[derive(Deserialize)]
struct Line {
    call_ns: i64,
    return_ns: Option<i64>,
    op: Call,
    result: Outcome,
    /// `None` for a write.
    level: Option<String>,
}

impl Line {
    fn operation(&self) -> Operation<Key> {
        // A write without an answer can take effect at any later time. After all others, it is
        // the same as one that never ran.
        let returned = self
            .return_ns
            .filter(|_| matches!(self.result, Outcome::Ok(_)));
        Operation {
            client_id: None,
            call_time: self.call_ns,
            return_time: returned.unwrap_or(i64::MAX),
            op: (self.op.clone(), self.result.clone()),
            metadata: None,
        }
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let path = env::args().nth(1).ok_or("name the file of a history")?;
    let text = fs::read_to_string(path)?;
    let lines = text.lines().map(serde_json::from_str);
    let lines: Vec<Line> = lines.collect::<Result<_, _>>()?;

    let strong = by_key(&lines, &["linearizable", "lease"]);
    for (key, operations) in &strong {
        let result = check_operations_timeout(operations, TIME_FOR_EACH_KEY);
        if result != CheckResult::Ok {
            return Err(format!("the verdict on the key {key} is {result:?}").into());
        }
    }
    let all = || strong.values().flatten();
    let reads = all()
        .filter(|it| matches!(it.op.0, Call::Get { .. }))
        .count();
    if reads == 0 {
        return Err("the history has no linearizable read".into());
    }
    println!(
        "linearizable: {} operations, with {reads} reads",
        all().count()
    );

    for (key, operations) in by_key(&lines, &["linearizable", "lease", "eventual"]) {
        if check_operations_timeout(&operations, TIME_FOR_EACH_KEY) == CheckResult::Illegal {
            println!("rejected, as expected: the eventual reads of the key {key}");
            return Ok(());
        }
    }
    Err("the checker has rejected no eventual read, so it may be blind to stale reads".into())
}

/// The writes, and the reads at these levels. A history is linearizable if that of each key is.
fn by_key<'a>(lines: &'a [Line], levels: &[&str]) -> BTreeMap<&'a str, Vec<Operation<Key>>> {
    let mut keys = BTreeMap::<_, Vec<_>>::new();
    for line in lines {
        if line.level.as_deref().is_none_or(|it| levels.contains(&it)) {
            keys.entry(line.op.key())
                .or_default()
                .push(line.operation());
        }
    }
    keys
}
