//! Answers the writes that a client has sent in one request.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::internal::panic_message;
use quorate_raft_node::ReadLevel;
use quorate_tcp::Origin;
use tokio::sync::Semaphore;

use super::{MAX_ANSWER_BYTES, Reply, check_stall, probe, too_long};
use crate::answer::{Effect, Failure, Outcome};
use crate::audience::Audience;
use crate::entry::{Command, Purpose, Session, Ticket};
use crate::local::Local;
use crate::packed::{Receipt, pack_receipt, unpack_writes};
use crate::writer::{Effects, MAX_BUNDLE_WRITES, Missed};
use crate::{Error, lock};

/// The outcomes in one answer have at most this size, unless the request has only one write.
const PAGE_BYTES: usize = 8 << 20;
/// The rest of an answer with one outcome.
const FRAME_BYTES: usize = 48;
const MAX_UNSENT_BYTES: usize = 256 << 20;
/// On a slow link, the pages before an outcome can take minutes.
const KEEP_UNSENT_FOR: Duration = Duration::from_secs(600);
/// After this time, an outcome makes room for a new one, because its client may be gone.
const PROTECT_UNSENT_FOR: Duration = Duration::from_secs(30);
/// Maximum number of open writes of all clients. The rest of the node's room is the member's own.
const MAX_WRITES: usize = 16_384;
/// With more sessions, clients stay where they are. A member accepts only 512 of their connections.
const MAX_SESSIONS_AT_LEADER: usize = 300;

/// What a member holds for the bundles of its clients.
pub(crate) struct Clients {
    open_writes: Semaphore,
    unsent: Arc<Mutex<Outcomes>>,
}

impl Default for Clients {
    fn default() -> Self {
        Self {
            open_writes: Semaphore::new(MAX_WRITES),
            unsent: Arc::default(),
        }
    }
}

/// The outcomes that did not fit into the answer to their bundle. A session keeps too few bytes for
/// their retries.
#[derive(Default)]
struct Outcomes {
    by_ticket: BTreeMap<Key, Outcome>,
    bytes: usize,
    /// Those that are older than [`PROTECT_UNSENT_FOR`].
    old: BTreeSet<Key>,
}

/// A ticket without the part that changes between attempts.
type Key = [u64; 3];

const fn key(session: Session, sequence: u64) -> Key {
    [session.id, session.key, sequence]
}

impl Clients {
    /// Hands out the first outcomes, as many as fit into a page, and at least one.
    pub(super) fn page(&self, session: Session, sequences: &[u64]) -> Reply {
        let mut unsent = lock(&self.unsent);
        let mut out = Vec::new();
        let mut count = 0;
        for &sequence in sequences.iter().take(MAX_BUNDLE_WRITES) {
            let key = key(session, sequence);
            let bytes = unsent.by_ticket.get(&key).map_or(0, |it| it.0.len());
            if count > 0 && out.len() + bytes > PAGE_BYTES {
                break;
            }
            let receipt = match unsent.take(key) {
                Some(outcome) => Receipt::Effect(Effect::Settled(outcome)),
                None => Receipt::Unknown("it has dropped the response".to_owned()),
            };
            pack_receipt(&receipt, &mut out);
            count += 1;
        }
        Reply::Outcomes(count, out.into())
    }
}

impl Outcomes {
    fn take(&mut self, key: Key) -> Option<Outcome> {
        let outcome = self.by_ticket.remove(&key)?;
        self.old.remove(&key);
        self.bytes -= outcome.0.len();
        Some(outcome)
    }

    fn mark_as_old(&mut self, keys: &[Key]) {
        let kept = keys.iter().filter(|key| self.by_ticket.contains_key(*key));
        self.old.extend(kept);
    }

    /// Without room, the retry depends on the session, as after a lost answer.
    fn keep(&mut self, key: Key, outcome: Outcome) {
        while self.bytes + outcome.0.len() > MAX_UNSENT_BYTES
            && let Some(old) = self.old.pop_first()
        {
            self.take(old);
        }
        if self.bytes + outcome.0.len() <= MAX_UNSENT_BYTES {
            self.bytes += outcome.0.len();
            self.by_ticket.insert(key, outcome);
        }
    }
}

pub(super) async fn answer(local: &Local, packed: &Bytes, origin: Origin) -> Result<Reply, Missed> {
    let Some(writes) = unpack_writes(packed) else {
        return Ok(Reply::Refused(format!(
            "the request is damaged, or has more than {MAX_BUNDLE_WRITES} commands"
        )));
    };
    let is_probe = |(ticket, ..): &(Ticket, _, _)| ticket.session == probe::SESSION;
    if origin == Origin::Node && writes.first().is_some_and(is_probe) {
        return Ok(probe::answer(local, writes));
    }
    check_stall(local)?;
    if !local.may_answer(Audience::User) {
        return Err(local.refusal().await);
    }
    let Ok(_room) = (local.clients.open_writes).try_acquire_many(writes.len() as u32) else {
        return Err(Missed::NotDone(format!(
            "its clients have about {MAX_WRITES} open writes, which is the limit. Retry later"
        )));
    };
    let keys = Vec::from_iter(writes.iter().map(|(it, ..)| key(it.session, it.sequence)));
    let effects = propose(local, writes).await;
    let receipts = pack(local, &keys, effects.into_iter().map(receipt));
    let statuses = local.node.subscribe();
    let raft = &statuses.borrow().raft;
    let leader = raft.leader.filter(|id| *id != raft.id);
    Ok(Reply::Bundle(raft.cluster.map(|id| id.0), leader, receipts))
}

/// `None` if this member leads, or if the client should stay.
pub(super) async fn address_of_leader(local: &Local) -> Result<Option<String>, Missed> {
    // The client may move its writes here, and would leave again if the first one failed.
    let ready = local.await_stamp().await;
    ready.map_err(|error| Missed::NotDone(error.to_string()))?;
    let sessions = local.read_once(ReadLevel::Local, |it, _| it.control.sessions());
    let has_room = (sessions.await).is_ok_and(|count| count <= MAX_SESSIONS_AT_LEADER);
    let raft = local.roster.status().raft;
    let leader = raft.leader.filter(|id| *id != raft.id && has_room);
    let address = leader.and_then(|id| Some(raft.membership.contact(id)?.address.clone()));
    Ok(address.filter(|it| !it.is_empty()))
}

/// Leaves out the writes that this member refuses.
async fn propose(local: &Local, writes: Vec<(Ticket, u32, Bytes)>) -> Effects {
    let mut admitted = Vec::with_capacity(writes.len());
    let checks = Vec::from_iter(writes.into_iter().map(|(ticket, since, command)| {
        admitted.push((ticket, check(local, since, command)?));
        Ok(())
    }));
    let mut effects = Vec::new();
    if let count @ 1.. = admitted.len() {
        let proposed = local.propose_writes(admitted, local.link.timeout).await;
        effects = proposed.unwrap_or_else(|missed| vec![Err(missed); count]);
    }
    let mut effects = effects.into_iter();
    let mut next = |()| effects.next().expect("each write has a result");
    checks
        .into_iter()
        .map(|it| it.and_then(&mut next))
        .collect()
}

/// The client may be another program. A command that this member cannot read would stop all
/// members.
pub(super) fn check(local: &Local, since: u32, command: Bytes) -> Result<Command, Missed> {
    if since > local.program.version {
        return Err(Missed::Final(Error::NeedsUpgrade(vec![local.roster.id()])));
    }
    let check = AssertUnwindSafe(|| (local.program.check)(command, Purpose::Write));
    let checked = catch_unwind(check).unwrap_or_else(|panic| {
        Err(format!(
            "the program has panicked: {}",
            panic_message(&*panic)
        ))
    });
    let mut command = checked.map_err(|why| Missed::Final(Error::Refused(why)))?;
    command.since = command.since.max(since);
    Ok(command)
}

pub(super) fn receipt(effect: Result<Effect, Missed>) -> Receipt {
    match effect {
        Ok(Effect::Settled(Outcome(bytes))) if bytes.len() + FRAME_BYTES > MAX_ANSWER_BYTES => {
            let why = too_long(bytes.len() + FRAME_BYTES);
            Receipt::Effect(Effect::Settled(Failure::ResponseNotEncoded(why).into()))
        }
        Ok(effect) => Receipt::Effect(effect),
        Err(Missed::NotDone(why)) => Receipt::NotDone(why),
        Err(Missed::Unknown(why)) => Receipt::Unknown(why),
        Err(Missed::Final(Error::Refused(why))) => Receipt::Refused(why),
        Err(Missed::Final(Error::NeedsUpgrade(older))) => Receipt::TooOld(older),
        // This member has stopped, but another one may answer.
        Err(Missed::Final(error)) => Receipt::NotDone(error.to_string()),
    }
}

/// An outcome that an earlier answer has left out replaces the receipt of its retry.
fn pack(local: &Local, keys: &[Key], receipts: impl Iterator<Item = Receipt>) -> Bytes {
    let mut unsent = lock(&local.clients.unsent);
    let mut left_out = Vec::new();
    let mut out = Vec::with_capacity(16 * keys.len());
    for (&key, receipt) in keys.iter().zip(receipts) {
        let kept = unsent.take(key).map(Effect::Settled);
        let receipt = match kept.map_or(receipt, Receipt::Effect) {
            Receipt::Effect(Effect::Settled(outcome))
                if keys.len() > 1 && out.len() + outcome.0.len() > PAGE_BYTES =>
            {
                unsent.keep(key, outcome);
                left_out.push(key);
                Receipt::Unsent
            }
            receipt => receipt,
        };
        pack_receipt(&receipt, &mut out);
    }
    drop(unsent);
    if !left_out.is_empty() {
        let env = Arc::clone(&local.link.env);
        let unsent = Arc::clone(&local.clients.unsent);
        local.spawn(Box::pin(async move {
            env.sleep(PROTECT_UNSENT_FOR).await;
            lock(&unsent).mark_as_old(&left_out);
            env.sleep(KEEP_UNSENT_FOR - PROTECT_UNSENT_FOR).await;
            for key in left_out {
                lock(&unsent).take(key);
            }
        }));
    }
    out.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_outcome_stays_until_a_new_one_needs_its_room() {
        let half = Outcome(vec![0; MAX_UNSENT_BYTES / 2].into());
        let mut unsent = Outcomes::default();
        unsent.keep([1; 3], half.clone());
        unsent.mark_as_old(&[[1; 3]]);
        let mut kept_after = |new| {
            unsent.keep([new; 3], half.clone());
            Vec::from_iter(unsent.by_ticket.keys().map(|key| key[0]))
        };
        assert_eq!(kept_after(2), [1, 2]);
        assert_eq!(kept_after(3), [2, 3]);
        assert_eq!(kept_after(4), [2, 3]);
    }
}
