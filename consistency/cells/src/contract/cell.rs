//! Checks loads and swaps with a single client.

use bytes::Bytes;

use super::{Kit, Violation};
use crate::{CellError, Swap, Version};

pub(super) async fn create_and_replace(kit: &Kit) -> Result<(), Violation> {
    let key = kit.key("replaced");
    kit.contains("before the first write", &key, &None).await?;
    let unseen = Some(Version(u128::MAX));
    let absent = Swap::new(key.clone(), unseen, "no");
    kit.conflict("replacing an absent cell", &absent).await?;

    let created = Swap::new(key.clone(), None, "value");
    let first = kit.write("creating a cell", &created).await?;
    let again = Swap::new(key.clone(), None, "other");
    kit.conflict("creating a cell that exists", &again).await?;

    // Write an equal value, as the renewal of a lease may do.
    let renewed = Swap::new(key.clone(), Some(first), "value");
    let second = kit.write("writing an equal value", &renewed).await?;
    let late = Swap::new(key.clone(), Some(first), "late");
    kit.conflict("expecting an older version", &late).await?;
    let third = Swap::new(key, Some(second), "value");
    let version = kit.write("writing an equal value again", &third).await?;
    if version == first {
        let what = "writing an equal value again";
        return Err(Violation::VersionCameBack { what, version });
    }
    Ok(())
}

pub(super) async fn repeated_writes(kit: &Kit) -> Result<(), Violation> {
    let key = kit.key("repeated");
    let mut version = None;
    let mut sent = Vec::new();
    for value in ["one", "two", "three"] {
        let swap = Swap::new(key.clone(), version, value);
        let done = kit.write("the first copy of a write", &swap).await?;
        match kit.write("the second copy of a write", &swap).await {
            Ok(same) if same == done => {}
            Ok(version) => {
                let what = "the second copy of a write";
                let expected = Some(done);
                let found = Some(version);
                return Err(Violation::Overwritten {
                    what,
                    expected,
                    found,
                });
            }
            Err(Violation::Refused { .. }) => return Err(Violation::RepeatRefused),
            Err(other) => return Err(other),
        }
        // Copies that arrive after a later write was done.
        for late in &sent {
            kit.conflict("a copy that was overtaken", late).await?;
        }
        sent.push(swap);
        version = Some(done);
    }
    Ok(())
}

pub(super) async fn every_value(kit: &Kit, largest: usize) -> Result<(), Violation> {
    let key = kit.key("values");
    let all_bytes: Bytes = (0..=u8::MAX).cycle().take(1_000).collect();
    let large: Bytes = (0..=u8::MAX).rev().cycle().take(largest).collect();
    let mut version = None;
    for value in [Bytes::new(), all_bytes, large, Bytes::new()] {
        let swap = Swap::new(key.clone(), version, value);
        version = Some(kit.write("values of any bytes", &swap).await?);
    }

    // The store may take more than it promises. If it does not, the error must say so.
    let size = largest + 1;
    let above = Swap::new(key, version, vec![7; size]);
    match kit.write("a value above the promised size", &above).await {
        Ok(_) => Ok(()),
        Err(Violation::Failed {
            error: CellError::TooLarge { size: named, most },
            ..
        }) if named == size && most == largest => Ok(()),
        Err(Violation::Failed { error, .. }) => Err(Violation::LimitIgnored {
            what: "a value",
            size,
            answer: format!("{error:?}"),
        }),
        Err(other) => Err(other),
    }
}
