//! When cells end.
//!
//! Any call may be slow. So a missing cell is a violation only if the answer arrived before the
//! cell's time had passed, counted from before its write was sent.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};

use super::time::tolerance;
use super::{Kit, Violation};
use crate::{Swap, Swapped, Version};

const WHAT: &str = "cells with a limited time";

/// Short enough to wait for. A store that rounds it down to seconds loses almost half.
const SHORT: Duration = Duration::from_millis(1_900);
/// Stores may delete late. etcd takes several seconds.
const DELETION_TIMEOUT: Duration = Duration::from_secs(60);

/// Times that outlast the test. The last three overflow 32 bits as signed milliseconds, unsigned
/// milliseconds and seconds.
const LONG: [(&str, Option<Duration>); 5] = [
    ("forever", None),
    ("for an hour", Some(Duration::from_secs(3_600))),
    ("for 25 days", Some(Duration::from_millis(1 << 31))),
    ("for 50 days", Some(Duration::from_millis(1 << 32))),
    ("for 68 years", Some(Duration::from_secs(1 << 31))),
];

/// The last write of a cell.
struct Written {
    key: Bytes,
    version: Version,
    keep: Option<Duration>,
    sent: Instant,
}

/// Cells are kept as long as their last write says. When one was deleted and is created again, it
/// has a new version.
pub(super) async fn check(kit: &Kit, delete_expired: &impl AsyncFn()) -> Result<(), Violation> {
    let mut kept = Vec::new();
    for (name, keep) in LONG {
        let cell = create(kit, kit.key(name), Some(SHORT)).await?;
        let cell = replace(kit, cell, keep).await?;
        // A refused write must leave the time alone. Other checks test that it is refused.
        let refused = Swap::new(cell.key.clone(), None, "value").keep_for(SHORT);
        let _ = kit.swap(WHAT, &refused).await?;
        kept.push((name, cell.key));
    }

    let renewed = create(kit, kit.key("renewed"), Some(SHORT)).await?;
    let shortened = create(kit, kit.key("shortened"), None).await?;
    sleep(SHORT / 4).await;
    // These are written last, so if they are gone, the others were due, too.
    let ending = [
        replace(kit, renewed, Some(SHORT)).await?,
        replace(kit, shortened, Some(SHORT)).await?,
        create(kit, kit.key("short"), Some(SHORT)).await?,
    ];
    wait_until_deleted(kit, &ending, delete_expired).await?;
    for (keep, key) in kept {
        if kit.load(WHAT, &key).await?.is_none() {
            return Err(Violation::NotKept { keep });
        }
    }

    let what = "creating a cell that was deleted";
    let [.., old] = ending;
    let again = Swap::new(old.key.clone(), None, "value");
    let version = kit.write(what, &again).await?;
    if version == old.version {
        return Err(Violation::VersionCameBack { what, version });
    }
    let late = Swap::new(old.key, Some(old.version), "late");
    kit.conflict("expecting the version of a deleted cell", &late)
        .await
}

async fn wait_until_deleted(
    kit: &Kit,
    cells: &[Written],
    delete_expired: &impl AsyncFn(),
) -> Result<(), Violation> {
    let started = Instant::now();
    loop {
        let waited = started.elapsed();
        delete_expired().await;
        let mut any_exists = false;
        for cell in cells {
            any_exists |= exists(kit, cell).await?;
        }
        if !any_exists {
            return Ok(());
        }
        if waited > DELETION_TIMEOUT {
            let keep = SHORT;
            return Err(Violation::NeverDeleted { keep, waited });
        }
        sleep(SHORT / 40).await;
    }
}

/// Fails if the cell is gone too early.
async fn exists(kit: &Kit, cell: &Written) -> Result<bool, Violation> {
    if kit.load(WHAT, &cell.key).await?.is_some() {
        return Ok(true);
    }
    let after = cell.sent.elapsed();
    match cell.keep {
        None => Err(Violation::NotKept { keep: "forever" }),
        Some(keep) if after + tolerance(after) < keep => {
            Err(Violation::DeletedEarly { keep, after })
        }
        Some(_) => Ok(false),
    }
}

async fn create(kit: &Kit, key: Bytes, keep: Option<Duration>) -> Result<Written, Violation> {
    let what = WHAT;
    let expected = None;
    let written = write(kit, key, expected, keep).await?;
    written.ok_or(Violation::Refused { what, expected })
}

/// Creates the cell again if it has expired before this write.
async fn replace(kit: &Kit, old: Written, keep: Option<Duration>) -> Result<Written, Violation> {
    let what = WHAT;
    let expected = Some(old.version);
    match write(kit, old.key.clone(), expected, keep).await? {
        Some(written) => Ok(written),
        None if exists(kit, &old).await? => Err(Violation::Refused { what, expected }),
        None => create(kit, old.key, keep).await,
    }
}

/// Returns `None` after a conflict.
async fn write(
    kit: &Kit,
    key: Bytes,
    expected: Option<Version>,
    keep: Option<Duration>,
) -> Result<Option<Written>, Violation> {
    let swap = Swap {
        keep,
        ..Swap::new(key.clone(), expected, "value")
    };
    let sent = Instant::now();
    let Swapped::Done { version, .. } = kit.swap(WHAT, &swap).await? else {
        return Ok(None);
    };
    let written = Written {
        key,
        version,
        keep,
        sent,
    };
    exists(kit, &written).await?;
    Ok(Some(written))
}
