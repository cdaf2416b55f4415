//! Old and new processes share one store, as during a rolling deploy and its rollback.

mod jobs;
mod keys;
mod leases;
mod once;
mod postgres;
mod sessions;

use std::sync::Arc;

use new_cells::{CellStore as _, MemoryCells};
use old_cells::{BoxFuture, CellError, Entry, Seen, Swap, Swapped, Version};

/// The cells of a new process, as an old one sees them.
#[derive(Clone)]
struct Old(Arc<dyn new_cells::CellStore>);

fn stores() -> [MemoryCells; 2] {
    [MemoryCells::new(), MemoryCells::without_clock()]
}

impl old_cells::CellStore for Old {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        Box::pin(async { self.0.load(key).await.map(seen).map_err(unknown) })
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        let swap = new_cells::Swap {
            key: swap.key.clone(),
            expected: swap.expected.map(|version| new_cells::Version(version.0)),
            write: new_cells::WriteId(swap.write.0),
            value: swap.value.clone(),
            keep: swap.keep,
        };
        Box::pin(async move {
            Ok(match self.0.swap(&swap).await.map_err(unknown)? {
                new_cells::Swapped::Done { version, time } => Swapped::Done {
                    version: Version(version.0),
                    time: seen(new_cells::Seen { entry: None, time }).time,
                },
                new_cells::Swapped::Conflict(found) => Swapped::Conflict(found.map(seen)),
            })
        })
    }
}

fn seen(new_cells::Seen { entry, time }: new_cells::Seen) -> Seen {
    Seen {
        entry: entry.map(|entry| Entry {
            version: Version(entry.version.0),
            value: entry.value,
        }),
        time: time.map(|time| old_clocks::WallTime::from_nanos(time.as_nanos())),
    }
}

fn unknown(error: new_cells::CellError) -> CellError {
    CellError::Unknown(error.into())
}
