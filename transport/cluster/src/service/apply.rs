//! What each command does to the state.

use bytes::Bytes;
use quorate_idempotency::{
    Claim, ClaimError, Class, Fingerprint, Key, Limits as KeyLimits, Request,
};
use quorate_leases::FencingToken;

use super::command::Decoded;
use super::fencing::Space;
use super::state::{Counter, Rules, Service, Value, entry_bytes};
use super::{Answer, CodecError, Command, Condition, Guard, Operation, Outcome};
use crate::api::KeyChange;

/// Work on expired idempotency keys that one command does. Each command adds at most one key, which
/// takes about a dozen steps to remove, so this keeps up. A million keys that expire together do
/// not delay the log. No answer depends on it: an expired key counts as absent.
const EXPIRY_STEPS: u64 = 64;

impl Service {
    /// Applies the command at `index` of the log. Indexes must ascend.
    pub fn apply(&mut self, index: u64, command: &Bytes) -> Answer {
        self.apply_with_change(index, command).0
    }

    /// Also returns the key that the command has written or deleted.
    pub(crate) fn apply_with_change(
        &mut self,
        index: u64,
        command: &Bytes,
    ) -> (Answer, Option<KeyChange>) {
        let Decoded {
            command,
            payload,
            replays_held,
            rules,
        } = match Command::decode_all(command) {
            Ok(decoded) => decoded,
            Err(error) => return (Answer::Malformed(error), None),
        };
        // The stamp of an old leader may come after one of its successor. Time does not go back.
        self.now = self.now.max(command.stamp);
        if rules > self.rules {
            self.rules = rules;
            self.set_limits(self.limits);
        }
        self.expire_leases();
        self.keys.expire_some(self.now, EXPIRY_STEPS);
        let key = command.operation.key().map(str::to_owned);
        let answer = match command.idempotency_key {
            Some(name) => match Key::new("", &name) {
                Ok(key) => self.run_once(index, &key, &payload, command.operation, replays_held),
                Err(error) => Answer::Malformed(CodecError::invalid(error.to_string())),
            },
            None => Answer::Ran(self.run(index, command.operation, None)),
        };
        let change = key.filter(|_| answer.has_changed_key()).map(|key| {
            let value = self.get(&key).map(|(_, value)| value);
            KeyChange::new(key, index, value)
        });
        (answer, change)
    }

    /// Runs the operation unless one with the same key has run. The effect and the stored outcome
    /// belong to one command, so neither exists without the other.
    fn run_once(
        &mut self,
        index: u64,
        key: &Key,
        payload: &Bytes,
        operation: Operation,
        replays_held: bool,
    ) -> Answer {
        let request = Request::new(key, Fingerprint::of([("operation", &payload[..])]));
        let is_fair = self.rules >= Rules::Fair;
        let is_of_lease = is_fair && operation.is_of_lease();
        let claim = if is_of_lease {
            self.claim_with_reserve(request, self.bounds.reserved_keys / 2)
        } else if is_fair && operation.is_delete() {
            self.claim_with_reserve(request, self.bounds.reserved_keys)
        } else {
            self.keys.claim(self.now, request)
        };
        let token = match claim {
            Ok(Claim::Run(attempt)) => attempt.token,
            Ok(Claim::Replay(stored)) => {
                return match Outcome::decode(&stored) {
                    Ok(outcome) => Answer::Replayed(outcome),
                    Err(error) => Answer::Malformed(error),
                };
            }
            Ok(Claim::Mismatch { .. }) => return Answer::KeyReused,
            // A retry is safe without a stored outcome. The lease table recognizes a repeated
            // acquisition, and a token renews or releases only its own grant.
            Err(ClaimError::Full { .. }) if is_of_lease => {
                return Answer::Ran(self.run(index, operation, Some(key)));
            }
            Err(ClaimError::Full { .. }) => {
                let first_expiry = self.keys.next_expiry();
                return Answer::KeysFull {
                    retry_after: first_expiry.map(|at| at.since(self.now)),
                };
            }
            // Impossible: no attempt outlives its command, and no stored outcome is dropped early.
            Ok(
                Claim::InProgress { .. }
                | Claim::TakeOver(_)
                | Claim::AlreadyApplied
                | Claim::TooOld { .. },
            )
            | Err(_) => return Answer::KeysFull { retry_after: None },
        };
        let outcome = self.run(index, operation, Some(key));
        // Neither can fail, because the attempt has just begun.
        if outcome.is_replayed(replays_held) {
            let stored = outcome.encode();
            let _ = self
                .keys
                .complete(self.now, key, token, Class::Success, stored);
        } else {
            let _ = self.keys.fail(self.now, key, token);
        }
        Answer::Ran(outcome)
    }

    fn claim_with_reserve(
        &mut self,
        request: Request<'_>,
        reserve: u64,
    ) -> Result<Claim, ClaimError> {
        self.claim_within(request, self.limits.of_keys_with(reserve))
    }

    /// Claims a key under other limits than the usual ones.
    pub(super) fn claim_within(
        &mut self,
        request: Request<'_>,
        limits: KeyLimits,
    ) -> Result<Claim, ClaimError> {
        self.keys.set_limits(limits);
        let claim = self.keys.claim(self.now, request);
        self.keys.set_limits(self.limits.of_keys());
        claim
    }

    pub(super) fn run(&mut self, index: u64, operation: Operation, key: Option<&Key>) -> Outcome {
        let result = match operation {
            Operation::Put {
                key,
                value,
                condition,
                guard,
            } => self.put(index, key, &value, condition, guard),
            Operation::Delete {
                key,
                condition,
                guard,
            } => self.delete(index, &key, condition, guard),
            Operation::Add {
                name,
                amount,
                guard,
            } => self.add(index, name, amount, guard),
            Operation::AtAny { revisions, write } => {
                return self.run_at_any(index, &revisions, *write);
            }
            Operation::Acquire {
                name,
                owner,
                ttl_ms,
            } => self.acquire(index, name, owner, ttl_ms, key, false),
            Operation::Queue {
                name,
                owner,
                ttl_ms,
            } => self.acquire(index, name, owner, ttl_ms, key, true),
            Operation::Renew {
                name,
                token,
                ttl_ms,
            } => self.renew(index, name, token, ttl_ms),
            Operation::Release { name, token } => self.release(index, name, token),
            Operation::OfJob { runs, request } => return self.run_for_job(index, runs, *request),
            Operation::Tick => Ok(Outcome::Ticked),
            Operation::SetLimits(limits) => {
                self.set_limits(limits);
                Ok(Outcome::Written { revision: index })
            }
            Operation::RaiseTokens { next } => {
                self.leases.skip_tokens_to(FencingToken(next));
                Ok(Outcome::Written { revision: index })
            }
        };
        result.unwrap_or_else(|refused| refused)
    }

    fn run_at_any(&mut self, index: u64, revisions: &[u64], mut write: Operation) -> Outcome {
        if let Operation::Put { key, condition, .. } | Operation::Delete { key, condition, .. } =
            &mut write
        {
            let found = self.revision(key);
            let is_listed = revisions.contains(&found);
            // No key is at revision 0, so the write is refused.
            *condition = Condition::Revision(if is_listed { found } else { 0 });
        }
        self.run(index, write, None)
    }

    fn put(
        &mut self,
        index: u64,
        key: String,
        value: &Bytes,
        condition: Condition,
        guard: Option<Guard>,
    ) -> Result<Outcome, Outcome> {
        let new_fence = self.check_guard(Space::Value, &key, guard.as_ref())?;
        let freed = self.check_condition(&key, condition)?;
        let value = Value {
            revision: index,
            // `value` shares the memory of a network frame or a piece of the log, which may be a
            // thousand times larger.
            bytes: Bytes::copy_from_slice(value),
        };
        self.make_room(freed, value.size(&key) + fence_bytes(&key, new_fence))?;
        self.pin_fence(Space::Value, &key, new_fence);
        self.set_value(key, value);
        Ok(Outcome::Written { revision: index })
    }

    fn delete(
        &mut self,
        index: u64,
        key: &str,
        condition: Condition,
        guard: Option<Guard>,
    ) -> Result<Outcome, Outcome> {
        let new_fence = self.check_guard(Space::Value, key, guard.as_ref())?;
        let freed = self.check_condition(key, condition)?;
        self.make_room(freed, fence_bytes(key, new_fence))?;
        let existed = self.remove_value(key);
        self.unpin_fence(Space::Value, key, new_fence);
        Ok(Outcome::Deleted {
            revision: index,
            existed,
        })
    }

    fn add(
        &mut self,
        index: u64,
        name: String,
        amount: i64,
        guard: Option<Guard>,
    ) -> Result<Outcome, Outcome> {
        let new_fence = self.check_guard(Space::Counter, &name, guard.as_ref())?;
        let before = self.counters.get(&name).copied();
        let sum = before
            .map_or(0, |counter| counter.sum)
            .checked_add(amount)
            .ok_or(Outcome::Overflow)?;
        let counter_bytes = before.map_or_else(|| entry_bytes(&name), |_| 0);
        self.make_room(0, counter_bytes + fence_bytes(&name, new_fence))?;
        self.pin_fence(Space::Counter, &name, new_fence);
        let counter = Counter {
            revision: index,
            sum,
        };
        self.set_counter(name, counter);
        Ok(Outcome::Added {
            value: sum,
            revision: index,
        })
    }

    /// Returns the size of the key's entry; 0 if it does not exist.
    ///
    /// The caller has called [`check_guard`](Self::check_guard) before. So a new lease holder shuts
    /// out the old one even if the condition does not hold.
    fn check_condition(&self, key: &str, condition: Condition) -> Result<u64, Outcome> {
        let old = self.values.get(key);
        let revision = old.map_or(0, |old| old.revision);
        let holds = match condition {
            Condition::Always => true,
            Condition::Revision(wanted) => revision == wanted && revision != 0,
            Condition::Exists => revision != 0,
            Condition::Absent => revision == 0,
        };
        if holds {
            Ok(old.map_or(0, |old| old.size(key)))
        } else {
            Err(Outcome::RevisionMismatch { revision })
        }
    }

    /// The revision of a key; 0 if it does not exist.
    fn revision(&self, key: &str) -> u64 {
        self.values.get(key).map_or(0, |value| value.revision)
    }

    /// Fails if the state would grow beyond [`Limits::bytes`](super::Limits::bytes). It may always
    /// shrink or stay the same.
    fn make_room(&mut self, freed: u64, taken: u64) -> Result<(), Outcome> {
        let held = self.held_bytes.saturating_sub(freed).saturating_add(taken);
        if held > self.limits.bytes && taken > freed {
            return Err(Outcome::Full);
        }
        self.held_bytes = held;
        Ok(())
    }
}

/// The size of a new fence.
fn fence_bytes(name: &str, new_fence: Option<FencingToken>) -> u64 {
    new_fence.map_or(0, |_| entry_bytes(name))
}
