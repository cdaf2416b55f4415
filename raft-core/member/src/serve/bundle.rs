//! Answers the writes that a client has sent in one request.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::internal::panic_message;
use quorate_raft_node::ReadLevel;
use quorate_tcp::CallError;
use tokio::sync::Semaphore;

use super::{MAX_ANSWER_BYTES, Reply, call_error, check_stall, too_long};
use crate::answer::{Effect, Failure, Outcome};
use crate::any_node::on_node;
use crate::audience::Audience;
use crate::entry::{Command, Purpose, Ticket};
use crate::local::Local;
use crate::packed::{Receipt, pack_receipt, unpack_writes};
use crate::writer::{Effects, MAX_BUNDLE_WRITES, Missed};
use crate::{Error, lock};

/// The outcomes in one answer have at most this size, unless the request has only one write.
const PAGE_BYTES: usize = 8 << 20;
/// The rest of an answer with one outcome, without the address of the leader.
const FRAME_BYTES: usize = 40;
const MAX_UNSENT_BYTES: usize = 256 << 20;
const KEEP_UNSENT_FOR: Duration = Duration::from_secs(30);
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
}

/// A ticket without the part that changes between attempts.
type Key = [u64; 3];

const fn key(ticket: &Ticket) -> Key {
    [ticket.session.id, ticket.session.key, ticket.sequence]
}

impl Outcomes {
    fn take(&mut self, key: Key) -> Option<Outcome> {
        let outcome = self.by_ticket.remove(&key)?;
        self.bytes -= outcome.0.len();
        Some(outcome)
    }

    /// Without room, the retry depends on the session, as after a lost answer.
    fn keep(&mut self, key: Key, outcome: Outcome) {
        if self.bytes + outcome.0.len() <= MAX_UNSENT_BYTES {
            self.bytes += outcome.0.len();
            self.by_ticket.insert(key, outcome);
        }
    }
}

pub(super) async fn answer(local: &Local, packed: &Bytes) -> Result<Reply, CallError> {
    let Some(writes) = unpack_writes(packed) else {
        return Ok(Reply::Refused(format!(
            "the request is damaged, or has more than {MAX_BUNDLE_WRITES} commands"
        )));
    };
    check_stall(local).map_err(call_error)?;
    if !local.may_answer(Audience::User) {
        return Err(call_error(local.refusal().await));
    }
    let Ok(_room) = (local.clients.open_writes).try_acquire_many(writes.len() as u32) else {
        return Err(CallError::NotSent(format!(
            "its clients have about {MAX_WRITES} open writes, which is the limit. Retry later"
        )));
    };
    let keys = Vec::from_iter(writes.iter().map(|(ticket, ..)| key(ticket)));
    let effects = propose(local, writes).await;
    let receipts = pack(local, &keys, effects.into_iter().map(receipt));
    let names_leader = if keys.is_empty() {
        // The client may move its writes here, and would leave again if the first one failed.
        let ready = Box::pin(local.await_stamp()).await;
        ready.map_err(|error| CallError::NotSent(error.to_string()))?;
        let sessions = local.read_once(ReadLevel::Local, |it, _| it.control.sessions());
        (Box::pin(sessions).await).is_ok_and(|count| count <= MAX_SESSIONS_AT_LEADER)
    } else {
        receipts.len() <= PAGE_BYTES
    };
    let statuses = on_node!(&local.node, |node| node.subscribe());
    let raft = &statuses.borrow().raft;
    let leader = raft.leader.filter(|id| *id != raft.id && names_leader);
    let address = leader.and_then(|id| Some(raft.membership.contact(id)?.address.clone()));
    let address = address.filter(|it| !it.is_empty());
    let cluster = raft.cluster.map(|id| id.0);
    Ok(Reply::Bundle(cluster, address, receipts))
}

/// Leaves out the writes that this member refuses, and those whose outcomes wait here.
async fn propose(local: &Local, writes: Vec<(Ticket, u32, Bytes)>) -> Effects {
    let unsent = || lock(&local.clients.unsent);
    let has_unsent = !unsent().by_ticket.is_empty();
    let mut admitted = Vec::with_capacity(writes.len());
    let checks = Vec::from_iter(writes.into_iter().map(|(ticket, since, command)| {
        if has_unsent && unsent().by_ticket.contains_key(&key(&ticket)) {
            // `pack` replaces this, unless the outcome expires meanwhile.
            return Err(Missed::Unknown("it has dropped the response".to_owned()));
        }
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

fn receipt(effect: Result<Effect, Missed>) -> Receipt {
    match effect {
        Ok(Effect::Settled(Outcome(bytes))) if bytes.len() + FRAME_BYTES > MAX_ANSWER_BYTES => {
            let why = too_long(bytes.len() + FRAME_BYTES, MAX_ANSWER_BYTES);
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
            env.sleep(KEEP_UNSENT_FOR).await;
            for key in left_out {
                lock(&unsent).take(key);
            }
        }));
    }
    out.into()
}
