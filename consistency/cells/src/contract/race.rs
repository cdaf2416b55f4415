//! Checks loads and swaps with concurrent clients.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use bytes::Bytes;
use tokio::task::JoinSet;

use super::{Kit, Violation};
use crate::{Entry, Swap, Swapped};

const WRITERS: u64 = 32;
const WRITES_EACH: u64 = 4;

/// Many writers add to one number. Each also checks that no answer is older than a write that was
/// done before its call.
pub(super) async fn count_together(kit: &Kit) -> Result<(), Violation> {
    let key = kit.key("count");
    let written = Arc::new(AtomicU64::new(0));
    let mut writers = JoinSet::new();
    for _ in 0..WRITERS {
        let kit = kit.clone();
        let key = key.clone();
        let written = written.clone();
        writers.spawn(async move {
            for _ in 0..WRITES_EACH {
                add_one(&kit, &key, &written).await?;
            }
            Ok(())
        });
    }
    while let Some(writer) = writers.join_next().await {
        writer.expect("no writer panics")?;
    }
    let writes = WRITERS * WRITES_EACH;
    let count = number(kit.load("the final count", &key).await?.as_ref());
    if count != writes {
        return Err(Violation::LostUpdate { writes, count });
    }
    Ok(())
}

async fn add_one(kit: &Kit, key: &Bytes, written: &AtomicU64) -> Result<(), Violation> {
    let what = "32 writers at the same time";
    let mut known = None;
    loop {
        let entry = match known.take() {
            Some(entry) => entry,
            None => {
                let before = written.load(SeqCst);
                let entry = kit.load(what, key).await?;
                not_older("a load", before, entry.as_ref())?;
                entry
            }
        };
        let next = number(entry.as_ref()) + 1;
        let expected = entry.map(|entry| entry.version);
        let swap = Swap::new(key.clone(), expected, next.to_le_bytes().to_vec());
        let before = written.load(SeqCst);
        match kit.swap(what, &swap).await? {
            Swapped::Done { .. } => {
                written.fetch_max(next, SeqCst);
                return Ok(());
            }
            Swapped::Conflict(Some(seen)) => {
                not_older("a conflict", before, seen.entry.as_ref())?;
                known = Some(seen.entry);
            }
            Swapped::Conflict(None) => {}
        }
    }
}

fn not_older(what: &'static str, written: u64, entry: Option<&Entry>) -> Result<(), Violation> {
    let found = number(entry);
    if found < written {
        return Err(Violation::OldRead {
            what,
            written,
            found,
        });
    }
    Ok(())
}

/// Zero if the cell is absent. A value of another size is not ours, and counts as zero, too.
fn number(entry: Option<&Entry>) -> u64 {
    let value = entry.and_then(|entry| entry.value.as_ref().try_into().ok());
    value.map_or(0, u64::from_le_bytes)
}
