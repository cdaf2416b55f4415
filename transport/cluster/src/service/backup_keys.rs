//! The idempotency keys in a backup, so that a retry after a restore does not run again.

use std::time::Duration;

use quorate_idempotency::{Claim, Class, Fingerprint, FrozenKeys, Key, Policy, Remember, Request};
use serde::{Deserialize, Serialize};

use super::state::{RETENTION, Service, key_policy, millis_up};
use super::{Limits, Outcome};

/// An idempotency key with its answer.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct IdempotencyEntry {
    key: String,
    /// The [`Fingerprint`] of the request, in hexadecimal digits.
    fingerprint: String,
    /// In the log's time, which stands still until the new cluster gets a command.
    remaining_ms: u64,
    answer: Kept,
}

/// The outcomes that stay true in a restored cluster. Their revisions do too: keys and counters
/// keep theirs, and the new cluster continues above them.
///
/// All other outcomes describe a lease, and a restored cluster has no leases. A replayed grant
/// would make a second holder. A write that has happened under a lease is kept, because the backup
/// has its effect.
#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
enum Kept {
    Written { revision: u64 },
    Deleted { revision: u64, existed: bool },
    Added { value: i64, revision: u64 },
    RevisionMismatch { revision: u64 },
    Overflow,
}

impl Kept {
    fn of(outcome: &Outcome) -> Option<Self> {
        match *outcome {
            Outcome::Written { revision } => Some(Self::Written { revision }),
            Outcome::Deleted { revision, existed } => Some(Self::Deleted { revision, existed }),
            Outcome::Added { value, revision } => Some(Self::Added { value, revision }),
            Outcome::RevisionMismatch { revision } => Some(Self::RevisionMismatch { revision }),
            Outcome::Overflow => Some(Self::Overflow),
            Outcome::Granted { .. }
            | Outcome::Released { .. }
            | Outcome::Held { .. }
            | Outcome::Lost
            | Outcome::StaleToken { .. }
            | Outcome::UnknownToken { .. }
            | Outcome::UnknownGrant
            | Outcome::ForgottenFence { .. }
            | Outcome::Full
            | Outcome::Ticked => None,
        }
    }

    fn outcome(self) -> Outcome {
        match self {
            Self::Written { revision } => Outcome::Written { revision },
            Self::Deleted { revision, existed } => Outcome::Deleted { revision, existed },
            Self::Added { value, revision } => Outcome::Added { value, revision },
            Self::RevisionMismatch { revision } => Outcome::RevisionMismatch { revision },
            Self::Overflow => Outcome::Overflow,
        }
    }
}

impl IdempotencyEntry {
    pub(super) fn all_of(keys: FrozenKeys) -> impl Iterator<Item = Self> {
        let responses = keys.into_responses();
        responses.filter_map(|(key, fingerprint, response, remaining)| {
            Some(Self {
                answer: Kept::of(&Outcome::decode(&response).ok()?)?,
                key: key.name().to_owned(),
                fingerprint: fingerprint.to_string(),
                remaining_ms: millis_up(remaining),
            })
        })
    }
}

impl Service {
    /// Adds an idempotency key from a backup. A cluster can hold more keys than its limit, as after
    /// the limit was lowered. So only the largest limit applies here.
    pub(super) fn add_idempotency_key(&mut self, entry: IdempotencyEntry) -> Result<(), String> {
        let key = Key::new("", &entry.key).map_err(|error| error.to_string())?;
        let fingerprint = u128::from_str_radix(&entry.fingerprint, 16)
            .map_err(|_| format!("{:?} is not a fingerprint", entry.fingerprint))?;
        let remaining_ms = entry.remaining_ms;
        let max_ms = millis_up(RETENTION);
        if !(1..=max_ms).contains(&remaining_ms) {
            return Err(format!(
                "remaining_ms is {remaining_ms}; it must be 1 to {max_ms}"
            ));
        }
        let request = Request::new(&key, Fingerprint(fingerprint));
        let room = Limits::MAX.of_keys_with(self.bounds.reserved_keys);
        let attempt = match self.claim_within(request, room) {
            Ok(Claim::Run(attempt)) => attempt,
            Ok(_) => return Err(format!("the idempotency key {:?} is repeated", entry.key)),
            Err(error) => return Err(error.to_string()),
        };
        let retain = Duration::from_millis(remaining_ms);
        let for_this_key = Policy {
            success: Remember::Replay { retain },
            ..key_policy()
        };
        let stored = entry.answer.outcome().encode();
        // None can fail: `retain` is not zero, and the attempt has just begun.
        let keys = &mut self.keys;
        let _ = keys.set_policy(for_this_key);
        let _ = keys.complete(self.now, &key, attempt.token, Class::Success, stored);
        let _ = keys.set_policy(key_policy());
        Ok(())
    }
}
