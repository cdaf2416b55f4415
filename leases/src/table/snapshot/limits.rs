//! The limits in a snapshot.

use alloc::vec::Vec;
use core::time::Duration;

use quorate_clocks::codec::Reader;

use super::RestoreError;
use crate::{Limits, StealPolicy};

pub(super) const BYTES: usize = 89;

pub(super) fn write(limits: &Limits, out: &mut Vec<u8>) {
    out.extend(limits.max_leases.to_le_bytes());
    out.extend(limits.max_name_bytes.to_le_bytes());
    out.extend(limits.max_owner_bytes.to_le_bytes());
    write_duration(limits.min_ttl, out);
    write_duration(limits.max_ttl, out);
    write_duration(limits.remember_for, out);
    out.extend(limits.max_waiting_per_name.to_le_bytes());
    out.extend(limits.max_waiting.to_le_bytes());
    write_duration(limits.max_wait, out);
    write_duration(limits.max_lock_delay, out);
    out.push(match limits.steal {
        StealPolicy::Nobody => 0,
        StealPolicy::SameOwner => 1,
        StealPolicy::Anybody => 2,
    });
    out.extend(limits.max_sessions.to_le_bytes());
    out.extend(limits.max_watches.to_le_bytes());
    out.extend(limits.max_events.to_le_bytes());
}

pub(super) fn read(reader: &mut Reader<'_>) -> Result<Limits, RestoreError> {
    Ok(Limits {
        max_leases: reader.u32()?,
        max_name_bytes: reader.u16()?,
        max_owner_bytes: reader.u16()?,
        min_ttl: read_duration(reader)?,
        max_ttl: read_duration(reader)?,
        remember_for: read_duration(reader)?,
        max_waiting_per_name: reader.u32()?,
        max_waiting: reader.u32()?,
        max_wait: read_duration(reader)?,
        max_lock_delay: read_duration(reader)?,
        steal: match reader.u8()? {
            0 => StealPolicy::Nobody,
            1 => StealPolicy::SameOwner,
            2 => StealPolicy::Anybody,
            _ => return invalid("the steal policy is unknown"),
        },
        max_sessions: reader.u32()?,
        max_watches: reader.u32()?,
        max_events: reader.u32()?,
    })
}

/// A limit may be `Duration::MAX`. Rounded to 64 bits, it would refuse requests after a restore.
fn write_duration(duration: Duration, out: &mut Vec<u8>) {
    out.extend(duration.as_secs().to_le_bytes());
    out.extend(duration.subsec_nanos().to_le_bytes());
}

fn read_duration(reader: &mut Reader<'_>) -> Result<Duration, RestoreError> {
    let seconds = reader.u64()?;
    let nanos = reader.u32()?;
    if nanos >= 1_000_000_000 {
        return invalid("a limit has a second or more in its nanoseconds");
    }
    Ok(Duration::new(seconds, nanos))
}

const fn invalid<T>(what: &'static str) -> Result<T, RestoreError> {
    Err(RestoreError::Invalid { record: 0, what })
}
