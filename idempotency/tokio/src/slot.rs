//! Keys for the slots of a schedule.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_idempotency::Key;

use crate::{OnceError, Run};

/// No user of `quorate-idempotency-http` gets this scope, so no request can take the key of a slot.
const SCOPE: &str = "#slot";

pub(crate) fn key_of(name: &str, start: u128) -> Result<Key, OnceError> {
    let name = match (start / 1_000_000_000, start % 1_000_000_000) {
        (seconds, 0) => format!("{name}@{seconds}"),
        (seconds, nanos) => format!("{name}@{seconds}.{nanos:09}"),
    };
    Key::new(SCOPE, &name).map_err(OnceError::ScheduleName)
}

pub(crate) fn is_slot(key: &Key) -> bool {
    key.scope() == SCOPE
}

impl Run {
    /// When the slot of a scheduled job began. `None` for all other keys.
    pub fn slot(&self) -> Option<SystemTime> {
        let (_, start) = self.key().name().rsplit_once('@')?;
        let (seconds, nanos) = start.split_once('.').unwrap_or((start, "0"));
        let start = UNIX_EPOCH.checked_add(Duration::from_secs(seconds.parse().ok()?))?;
        let start = start.checked_add(Duration::from_nanos(nanos.parse().ok()?));
        start.filter(|_| is_slot(self.key()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Processes of different versions must agree on these names.
    #[test]
    fn the_names_of_slots_are_pinned() {
        assert_eq!(
            key_of("job", 7_000_000_000).unwrap(),
            Key::new("#slot", "job@7").unwrap()
        );
        assert_eq!(
            key_of("job", 7_050_000_000).unwrap().name(),
            "job@7.050000000"
        );
    }
}
