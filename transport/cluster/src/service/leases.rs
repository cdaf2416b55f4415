//! What commands do to leases and their queues.
//!
//! When a lease ends, the table grants it to the first waiter for [`PLACE_TTL`]. The waiter's next
//! retry extends the grant to the time that the waiter asked for. So a waiter that has died blocks
//! the lease only briefly.

use std::time::Duration;

use quorate_idempotency::Key;
use quorate_leases::{Acquire, AcquireError, Acquired, FencingToken};

use super::digest::Hash;
use super::state::{Rules, Service, millis_up};
use super::{Job, Outcome};

/// How long a waiter for a lease keeps its place without a retry, and how long the lease is kept
/// for a waiter whose turn has come: 5 s of the log's time.
pub(crate) const PLACE_TTL: Duration = Duration::from_secs(5);

impl Service {
    pub(super) fn expire_leases(&mut self) {
        for lease in self.leases.expire(self.now) {
            let held = Hash::of_lease(&lease.name, &lease.owner, lease.token, lease.expired_at);
            self.sum
                .replace(Some(held), self.hash_of_lease(&lease.name));
            self.jobs.remove(&lease.name);
            self.record_end(lease.name, lease.token);
        }
    }

    /// Records that the grant `token` has ended. A waiter may have got the lease.
    fn record_end(&mut self, name: String, token: FencingToken) {
        if self.leases.get(self.now, &name).is_none() {
            self.held_leases.remove(&name);
            self.ended_leases
                .insert(name, token, self.bounds.ended_leases);
        }
    }

    /// `key` identifies the request in the table. If the lease is held, the request joins the queue
    /// if it `waits`, and otherwise leaves the queue.
    pub(super) fn acquire(
        &mut self,
        index: u64,
        name: String,
        owner: String,
        ttl_ms: u64,
        key: Option<&Key>,
        waits: bool,
    ) -> Result<Outcome, Outcome> {
        let is_fair = self.rules >= Rules::Fair;
        let is_full = self.held_leases.len() >= self.limits.leases as usize;
        // With fair rules, the limit of the table includes the room for waiters.
        if is_fair && is_full && !self.held_leases.contains(&name) {
            return Err(Outcome::Full);
        }
        let id = key.filter(|_| is_fair).map(request_id);
        let ttl = Duration::from_millis(ttl_ms);
        let mut request = Acquire::new(&name, &owner, ttl);
        request.request = id;
        match self.change_lease(&name, |leases, now| leases.acquire_with(now, &request)) {
            Ok(Acquired::Granted(grant)) => {
                self.ended_leases.remove(&name);
                self.held_leases.insert(name.clone());
                // The grant may be older than this command, but the client counts its time from
                // this request.
                if grant.remaining < ttl {
                    return self.renew(index, name, grant.token.0, ttl_ms);
                }
                Ok(Outcome::Granted {
                    name,
                    owner,
                    token: grant.token.0,
                    ttl_ms,
                    revision: index,
                })
            }
            Ok(_) | Err(AcquireError::Held { .. }) => {
                match id {
                    Some(id) if waits => {
                        let waiter = Acquire::new(&name, &owner, PLACE_TTL).request(id);
                        // If the queue is full, a later retry finds a place.
                        let _ = self.leases.acquire_with(self.now, &waiter.wait(PLACE_TTL));
                    }
                    Some(id) => drop(self.leases.cancel(self.now, &name, &owner, id)),
                    None => {}
                }
                let holder = self.leases.get(self.now, &name).ok_or(Outcome::Full)?;
                Err(Outcome::Held {
                    holder: holder.owner.to_owned(),
                    remaining_ms: millis_up(holder.remaining),
                })
            }
            Err(AcquireError::Ended { .. }) => Err(Outcome::Lost),
            // The table is full. `Command::decode` has checked the other limits.
            Err(_) => Err(Outcome::Full),
        }
    }

    pub(super) fn renew(
        &mut self,
        index: u64,
        name: String,
        token: u64,
        ttl_ms: u64,
    ) -> Result<Outcome, Outcome> {
        if self.jobs.get(&name) == Some(&Job::Released) {
            return Err(Outcome::Lost);
        }
        let ttl = Duration::from_millis(ttl_ms);
        let grant = self
            .change_lease(&name, |leases, now| {
                leases.renew(now, &name, FencingToken(token), ttl)
            })
            .map_err(|_| Outcome::Lost)?;
        let lease = self.leases.get(self.now, &name);
        let owner = lease.map_or_else(String::new, |lease| lease.owner.to_owned());
        Ok(Outcome::Granted {
            name,
            owner,
            token,
            // More than `ttl_ms` if the lease would have lasted longer anyway.
            ttl_ms: u64::try_from(grant.remaining.as_millis()).unwrap_or(ttl_ms),
            revision: index,
        })
    }

    pub(super) fn release(
        &mut self,
        index: u64,
        name: String,
        token: u64,
    ) -> Result<Outcome, Outcome> {
        if !self.defer_release(&name, token) {
            self.change_lease(&name, |leases, now| {
                leases.release(now, &name, FencingToken(token))
            })
            .map_err(|_| Outcome::Lost)?;
            self.record_end(name.clone(), FencingToken(token));
        }
        Ok(Outcome::Released {
            name,
            token,
            revision: index,
        })
    }
}

/// The number by which the lease table recognizes the retries of a request.
fn request_id(key: &Key) -> u128 {
    let mut id = [0; 16];
    id.copy_from_slice(&blake3::hash(key.name().as_bytes()).as_bytes()[..16]);
    u128::from_le_bytes(id)
}
