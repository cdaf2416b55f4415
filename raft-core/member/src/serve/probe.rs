//! Asks another member for the version of its program, and whether it accepts commands.
//!
//! A probe is a bundle of a session that cannot exist, so nothing in it runs. It has this form
//! because 0.1.4 answers it: that release checks each write as if a client had sent it.
//!
//! | write | needs the version | has | 0.1.4 answers |
//! |---|---|---|---|
//! | first | `u32::MAX` | the [`News`] of the caller | too old, with its id |
//! | second | after the cluster's | no bytes | too old, if it has the cluster's version |
//! | each further one | of its command | the command | a refusal, or what came of proposing it |
//!
//! Later releases propose nothing, and answer the first write with their own news.

use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::Instant;
use quorate_raft_node::NodeId;

use super::bundle::{check, receipt};
use super::{Ask, Reply};
use crate::answer::Effect;
use crate::calls::{Limit, Link, Topic};
use crate::codec;
use crate::entry::{Command, Session, Ticket};
use crate::local::{Local, News, Programs};
use crate::packed::{Receipt, pack_receipt, pack_writes, unpack_receipts};
use crate::writer::MAX_BUNDLE_WRITES;

/// The sessions never hand out this id.
pub(super) const SESSION: Session = Session {
    id: u64::MAX,
    key: 0,
};
/// The writes before the commands.
const HEAD: usize = 2;
/// A client leaves a member after 2 s without progress.
const MAX_SILENCE: Duration = Duration::from_secs(1);
/// A member of 0.1.4 answers only when it has caught up.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The side that asks. It does not keep its member alive.
#[derive(Clone)]
pub(crate) struct Prober {
    link: Link,
    programs: Programs,
    cluster: Option<u128>,
    cluster_version: u32,
    me: NodeId,
    own_version: u32,
}

impl Prober {
    pub(crate) fn of(local: &Local, cluster_version: u32) -> Self {
        Self {
            link: local.link.clone(),
            programs: local.programs.clone(),
            cluster: local.roster.clusters()[0],
            cluster_version,
            me: local.roster.id(),
            own_version: local.program.version,
        }
    }

    pub(crate) fn now(&self) -> Instant {
        self.link.env.now()
    }

    /// Exchanges news, and returns who has answered. A member of 0.1.4 that lags answers only
    /// without a `sample`.
    pub(crate) async fn greet(&self, address: &str, sample: Option<Command>) -> Option<NodeId> {
        Some(self.probe(address, sample.as_slice()).await?.0.from)
    }

    /// Whether a member accepts each command. `None` unless it answers, and has the cluster's
    /// version.
    pub(crate) async fn show(
        &self,
        id: NodeId,
        address: &str,
        commands: &[Command],
    ) -> Option<Vec<Result<(), String>>> {
        let mut results = Vec::with_capacity(commands.len());
        for commands in commands.chunks(MAX_BUNDLE_WRITES - HEAD) {
            let (news, receipts) = self.probe(address, commands).await?;
            if news.from != id || news.version > self.cluster_version {
                return None;
            }
            for receipt in receipts {
                results.push(match receipt {
                    Receipt::Refused(why) => Err(why),
                    // A member proposes only what has passed its check.
                    Receipt::Effect(_) | Receipt::NotDone(_) | Receipt::Unknown(_) => Ok(()),
                    Receipt::Unsent | Receipt::TooOld(_) | Receipt::News(_) => return None,
                });
            }
        }
        Some(results)
    }

    /// Also returns a receipt for each command.
    async fn probe(&self, address: &str, commands: &[Command]) -> Option<(News, Vec<Receipt>)> {
        let link = &self.link;
        let ask = Ask::Pinned(self.cluster, Box::new(Ask::Bundle(self.pack(commands))));
        let reply = link.ask_within(address, Topic::Commands, &ask, Limit::Silence(MAX_SILENCE));
        let Ok(Ok(Reply::Bundle(_, _, packed))) = link.env.timeout(TIMEOUT, reply).await else {
            return None;
        };
        let mut receipts = unpack_receipts(&packed, HEAD + commands.len())?.into_iter();
        let news = match (receipts.next()?, receipts.next()?) {
            (Receipt::News(news), _) => *news,
            (Receipt::TooOld(ids), second) => {
                let is_newer = !matches!(second, Receipt::TooOld(_));
                News::of(*ids.first()?, self.cluster_version + u32::from(is_newer))
            }
            _ => return None,
        };
        self.programs.hear(&news, self.now());
        Some((news, receipts.collect()))
    }

    /// Only a probe without commands carries news about others.
    fn own_news(&self, has_commands: bool) -> News {
        let own = News::of(self.me, self.own_version);
        if has_commands {
            return own;
        }
        self.programs.tell(own, self.now())
    }

    fn pack(&self, commands: &[Command]) -> Bytes {
        let news = codec::write_own(Vec::new(), &self.own_news(!commands.is_empty()));
        let head: [_; HEAD] = [(u32::MAX, news), (self.cluster_version + 1, Vec::new())];
        let head = head.map(|(since, bytes)| Command {
            since,
            bytes: bytes.into(),
            ..Command::never_run()
        });
        let tickets = (0..).map(|sequence| Ticket {
            session: SESSION,
            sequence,
            first_open: 0,
        });
        let commands = head.iter().chain(commands).cloned();
        pack_writes(&Vec::from_iter(tickets.zip(commands)))
    }
}

/// Needs neither the state nor a leader, so a member answers even if it lags, stalls or has
/// diverged.
pub(super) fn answer(local: &Local, writes: Vec<(Ticket, u32, Bytes)>) -> Reply {
    let has_commands = writes.len() > HEAD;
    let mut writes = writes.into_iter();
    if let Some(Ok(news)) = writes.next().map(|(.., bytes)| codec::read_own(&bytes)) {
        local.programs.hear(&news, local.link.env.now());
    }
    let own = Prober::of(local, local.program.version);
    let mut out = Vec::new();
    pack_receipt(&Receipt::News(own.own_news(has_commands).into()), &mut out);
    for (_, since, command) in writes {
        let checked = check(local, since, command).map(|_| Effect::NoSession);
        pack_receipt(&receipt(checked), &mut out);
    }
    Reply::Bundle(own.cluster, None, out.into())
}
