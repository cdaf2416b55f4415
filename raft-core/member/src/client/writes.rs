//! Sends a bundle of writes as one request, to the leader if possible.

use std::sync::Arc;
use std::time::Duration;

use quorate_raft_node::NodeId;
use quorate_tcp::CallError;

use super::{Known, OTHER_ANSWER, REFRESH, REFRESH_TIMEOUT, Remote, Wait};
use crate::answer::Effect;
use crate::calls::Link;
use crate::entry::{Command, Ticket};
use crate::packed::{Receipt, pack_writes, unpack_receipts};
use crate::serve::{Ask, Reply};
use crate::writer::{Effects, Missed, Retries, Route, Writer};
use crate::{Error, lock};

impl Known {
    fn address_for_writes(&self) -> String {
        self.leader.as_ref().unwrap_or(&self.addresses[0]).clone()
    }
}

impl Route for Remote {
    fn writer(&self) -> &Writer {
        &self.writer
    }

    fn link(&self) -> &Link {
        &self.link
    }

    fn retries(&self, timeout: Duration) -> Retries<'_> {
        Retries::within(&self.link, timeout)
    }

    /// The member lets the requests of all its clients wait for each other.
    fn is_near(&self) -> bool {
        false
    }

    async fn open_session(&self, key: u64, patience: Duration) -> Result<Effect, Missed> {
        let address = lock(&self.known).address_for_writes();
        match self
            .ask(&address, &Ask::Open { key }, patience, Wait::Fixed)
            .await?
        {
            Reply::Answer(answer) => Ok(answer),
            _ => Err(other_answer()),
        }
    }

    async fn attempt(
        self: &Arc<Self>,
        writes: Vec<(Ticket, Command)>,
        retries: &Retries<'_>,
    ) -> Result<Effects, Missed> {
        let patience = retries.patience();
        let address = lock(&self.known).address_for_writes();
        let ask = Ask::Bundle(pack_writes(&writes));
        let wait = Wait::ForProgress(retries.deadline());
        let Reply::Bundle(_, leader, receipts) = self.ask(&address, &ask, patience, wait).await?
        else {
            return Err(other_answer());
        };
        let mut receipts = unpack_receipts(&receipts, writes.len()).ok_or_else(other_answer)?;
        if receipts.contains(&Receipt::Unsent) {
            Box::pin(self.fetch(&address, &writes, &mut receipts, retries)).await;
        }
        if let Some(leader) = leader {
            self.probe(&address, leader);
        }
        let effects = receipts.into_iter().map(|it| self.effect_of(it, &address));
        Ok(effects.collect())
    }
}

impl Remote {
    /// Acknowledges the responses of all writes that have returned.
    pub(super) async fn acknowledge(&self, timeout: Duration) -> Result<(), Error> {
        let Some(ticket) = self.writer.unused_ticket() else {
            return Ok(());
        };
        let attempt = |patience| async move {
            let address = lock(&self.known).address_for_writes();
            let ask = Ask::Acknowledge(ticket);
            let why = match self.call(&address, &ask, patience, Wait::Fixed).await {
                Ok(Reply::Answer(_)) => return Ok(()),
                Err(CallError::Unsupported(why)) => return Err(Missed::Final(Error::Refused(why))),
                Ok(_) => OTHER_ANSWER.to_owned(),
                Err(error) => error.to_string(),
            };
            lock(&self.known).leave(&address);
            Err(Missed::NotDone(why))
        };
        self.retries(timeout).repeat(attempt).await
    }

    /// Asks the same member for the outcomes that did not fit into its answer. `None` if some stay
    /// [unsent](Receipt::Unsent). Each page has the time of an attempt.
    async fn fetch(
        &self,
        address: &str,
        writes: &[(Ticket, Command)],
        receipts: &mut [Receipt],
        retries: &Retries<'_>,
    ) -> Option<()> {
        let session = writes.first()?.0.session;
        let all = writes.iter().map(|(it, _)| it.sequence).zip(receipts);
        let (mut sequences, mut places): (Vec<_>, Vec<_>) =
            all.filter(|(_, it)| **it == Receipt::Unsent).unzip();
        let wait = Wait::ForProgress(retries.deadline());
        while !sequences.is_empty() {
            let left = Some(retries.patience()).filter(|it| !it.is_zero())?;
            let ask = Ask::Outcomes(session, sequences.clone());
            let (count, page) = match self.call(address, &ask, left, wait).await {
                Ok(Reply::Outcomes(count @ 1.., page)) if count <= places.len() => (count, page),
                _ => return None,
            };
            sequences.drain(..count);
            for (place, receipt) in places.drain(..count).zip(unpack_receipts(&page, count)?) {
                *place = receipt;
            }
        }
        Some(())
    }

    /// After a failure that another member may not have, the next attempt asks another one.
    fn effect_of(&self, receipt: Receipt, address: &str) -> Result<Effect, Missed> {
        let missed = match receipt {
            Receipt::Effect(effect) => return Ok(effect),
            Receipt::Refused(why) => return Err(Missed::Final(Error::Refused(why))),
            Receipt::Unsent => {
                let why = format!("{address} had more responses than fit into one answer");
                return Err(Missed::Unknown(why));
            }
            Receipt::NotDone(why) => Missed::NotDone(format!("{address}: {why}")),
            Receipt::Unknown(why) => Missed::Unknown(format!("{address}: {why}")),
            Receipt::News(_) => other_answer(),
            Receipt::TooOld(older) => Missed::Final(Error::NeedsUpgrade(older)),
        };
        lock(&self.known).leave(address);
        Err(missed)
    }

    /// A client may be unable to reach the address that the members use. So no write goes there
    /// before the leader has answered, and none waits for that. The follower is asked first,
    /// because even that call takes one of the leader's connections.
    fn probe(self: &Arc<Self>, follower: &str, leader: NodeId) {
        let now = self.link.env.now();
        {
            let probed = &mut lock(&self.known).probed;
            if probed.is_some_and(|(last, at)| last == leader && now.since(at) < REFRESH) {
                return;
            }
            *probed = Some((leader, now));
        }
        let follower = follower.to_owned();
        let remote = Arc::clone(self);
        self.standby().spawn(Box::pin(async move {
            let ask = async |at: &str| {
                remote
                    .call(at, &Ask::Leader, REFRESH_TIMEOUT, Wait::Fixed)
                    .await
            };
            if let Ok(Reply::Leader(Some(leader))) = ask(&follower).await
                && let Ok(Reply::Leader(_)) = ask(&leader).await
            {
                lock(&remote.known).leader = Some(leader);
            }
        }));
    }
}

fn other_answer() -> Missed {
    Missed::Unknown(OTHER_ANSWER.to_owned())
}
