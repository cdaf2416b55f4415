//! Refuses writes of clients whose lease has passed to somebody else.
//!
//! A client that was paused for longer than its lease does not know that another client holds the
//! lease. So it sends its fencing token with every write. The service refuses the write if
//!
//! * the token is not the newest one that was granted for the lease, or
//! * the key has seen a newer token of any lease.
//!
//! Every key and counter that was written under a lease has a fence, which remembers the newest
//! token. The fence is pinned while the key exists. It outlives the key, so that an old holder
//! cannot bring a deleted key back. Beyond [`MAX_GONE_FENCES`](super::MAX_GONE_FENCES), the set
//! forgets the oldest fences of deleted keys. From then on, a key without a fence refuses every
//! token that is older than a forgotten one.

use quorate_leases::{Fence, FencingToken, Mode};

use super::state::{Service, entry_bytes};
use super::{Guard, Outcome};

/// A key and a counter of the same name have different fences. The numbers are those in snapshots.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Space {
    Value = 0,
    Counter = 1,
}

impl Service {
    /// Checks the lease under which a client writes, and raises the fence of `name`.
    ///
    /// If `name` has no fence, returns the token for a new one. The caller creates the fence with
    /// [`pin_fence`](Self::pin_fence) or [`unpin_fence`](Self::unpin_fence) when nothing else can
    /// refuse the write, so a refused write uses no memory.
    pub(super) fn check_guard(
        &mut self,
        space: Space,
        name: &str,
        guard: Option<&Guard>,
    ) -> Result<Option<FencingToken>, Outcome> {
        let Some(guard) = guard else {
            return Ok(None);
        };
        let token = FencingToken(guard.token);
        let newest = self.leases.last_token();
        if token == FencingToken::NONE || token > newest {
            return Err(Outcome::UnknownToken { newest: newest.0 });
        }
        // This refuses the old holder of a lease even before the new holder has written.
        match self.newest_token_of(&guard.lease) {
            Some(newest) if token < newest => {
                return Err(Outcome::StaleToken { newest: newest.0 });
            }
            Some(newest) if token == newest => {}
            _ => return Err(Outcome::UnknownGrant),
        }
        let name = fence_name(space, name);
        let Some(newest) = self.fences.get(&name).map(Fence::newest) else {
            let floor = self.fences.floor().newest();
            if token < floor {
                return Err(Outcome::ForgottenFence { floor: floor.0 });
            }
            return Ok(Some(token));
        };
        match self.change_fence(&name, |fences| fences.check_and_raise(&name, token)) {
            Ok(()) => Ok(None),
            Err(_) => Err(Outcome::StaleToken { newest: newest.0 }),
        }
    }

    /// Whether the lease of `guard` was not granted again.
    pub(crate) fn is_newest(&self, guard: &Guard) -> bool {
        self.newest_token_of(&guard.lease) == Some(FencingToken(guard.token))
    }

    /// The lease whose newest token this is. Looks at each lease that is held.
    pub(crate) fn lease_with(&self, token: u64) -> Option<&String> {
        let token = FencingToken(token);
        let has_token = |name: &&String| self.newest_token_of(name) == Some(token);
        let ended = self.ended_leases.name_of(token);
        ended.or_else(|| self.held_leases.iter().find(has_token))
    }

    /// The newest token that a key has seen, unless it has no fence.
    pub(crate) fn fence_of(&self, key: &str) -> Option<u64> {
        let fence = self.fences.get(&fence_name(Space::Value, key))?;
        Some(fence.newest().0)
    }

    /// The newest token of a lease, or `None` if it was never granted or ended too long ago.
    fn newest_token_of(&self, lease: &str) -> Option<FencingToken> {
        match self.leases.get(self.now, lease) {
            Some(held) => Some(held.token),
            None => self.ended_leases.get(lease),
        }
    }

    /// Keeps the fence of `name` while `name` exists. `new` comes from
    /// [`check_guard`](Self::check_guard).
    pub(super) fn pin_fence(&mut self, space: Space, name: &str, new: Option<FencingToken>) {
        let name = fence_name(space, name);
        if let Some(token) = new.or_else(|| self.fences.get(&name).map(Fence::newest)) {
            // Cannot fail: `check_guard` has checked the token.
            let _ = self.change_fence(&name, |fences| {
                fences.raise_pinned(&name, token, Mode::Exclusive)
            });
        }
    }

    /// Lets the fence of `name` be forgotten, because `name` does not exist. `new` comes from
    /// [`check_guard`](Self::check_guard).
    pub(super) fn unpin_fence(&mut self, space: Space, name: &str, new: Option<FencingToken>) {
        if new.is_some() {
            self.pin_fence(space, name, new);
        }
        // One more fence is unpinned, so at most one is forgotten.
        let name = fence_name(space, name);
        if let Some(forgotten) = self.change_fence(&name, |fences| fences.unpin(&name)) {
            self.held_bytes = self.held_bytes.saturating_sub(entry_bytes(&forgotten[1..]));
        }
    }
}

/// The name of a fence in [`Service::fences`]: the [`Space`] as a character, followed by the name
/// of the key or counter.
pub(super) fn fence_name(space: Space, name: &str) -> String {
    let mut fence = String::with_capacity(1 + name.len());
    fence.push(char::from(space as u8));
    fence.push_str(name);
    fence
}
