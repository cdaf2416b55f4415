//! Sends a change of the members to the leader, from any member or from one that joins.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft_node::{NodeId, Role, Status};
use quorate_tcp::CallError;

use super::requests::{Content, Envelope, MemberChange, Reply, TURN};
use super::{PAUSE, Roster};
use crate::calls::{Topic, is_too_new};
use crate::{Error, lock};

/// How long a call may take in addition to the leader's work.
const MAX_RTT: Duration = Duration::from_secs(2);

impl Roster {
    /// Repeats a change until it is fulfilled or refused, or until the deadline.
    pub(super) async fn retry(
        &self,
        change: &MemberChange,
        deadline: Instant,
    ) -> Result<(), Error> {
        let env = &self.link.env;
        let mut is_in_doubt = false;
        loop {
            let why = match self.ask(change, deadline, &mut is_in_doubt).await {
                Err(Error::NotDone(why)) => why,
                Err(Error::Unknown(why)) => {
                    is_in_doubt = true;
                    why
                }
                // A refusal is not recorded, so the unanswered attempt can still run.
                Err(Error::Refused(why)) if is_in_doubt => {
                    return Err(Error::Unknown(format!(
                        "an attempt may have run; then, {why}"
                    )));
                }
                ended => return ended,
            };
            env.sleep(PAUSE).await;
            if env.now() >= deadline {
                let timeout = self.link.timeout;
                let why = format!("the change is not complete after {timeout:.1?}: {why}");
                return Err(Error::unfinished(is_in_doubt, why));
            }
        }
    }

    /// Asks each known address at most once, until a leader answers. Fails with `NotDone`,
    /// `Unknown` or `Refused`. Sets `is_in_doubt` if a call gets no answer.
    pub(super) async fn ask(
        &self,
        change: &MemberChange,
        deadline: Instant,
        is_in_doubt: &mut bool,
    ) -> Result<(), Error> {
        let addresses = self.addresses(&self.status().raft);
        self.ask_at(addresses, change, deadline, is_in_doubt).await
    }

    /// Like [`ask`](Self::ask), but begins with these addresses. An announcement can also fail
    /// with `Removed`.
    pub(super) async fn ask_at(
        &self,
        addresses: Vec<String>,
        change: &MemberChange,
        deadline: Instant,
        is_in_doubt: &mut bool,
    ) -> Result<(), Error> {
        // Even the last attempt gets the time for a commit.
        let wait = || deadline.since(self.link.env.now()).clamp(TURN / 4, TURN);
        let raft = self.status().raft;
        let mut addresses = VecDeque::from(addresses);
        let mut asked = BTreeSet::new();
        let mut search = Search::default();
        let mut reply = None;
        if raft.role == Role::Leader {
            reply = Some(self.fulfil(change, wait()).await);
        }
        loop {
            match reply.take() {
                Some(Reply::Done) => return Ok(()),
                Some(Reply::Refused(why)) => return Err(Error::Refused(why)),
                Some(Reply::Denied(cause, why)) => {
                    let _ = self.denial.set(cause);
                    return Err(Error::Refused(why));
                }
                Some(Reply::Unlisted) => return Err(Error::Removed),
                Some(Reply::Unknown(why)) => return Err(Error::Unknown(why)),
                Some(Reply::Later(why)) if search.is_unknown => return Err(Error::Unknown(why)),
                Some(Reply::Later(why)) => return Err(Error::NotDone(why)),
                Some(Reply::Role { is_read_replica }) => {
                    *lock(&self.recorded_role) = Some(is_read_replica);
                    let why =
                        "it keeps its role in the cluster, although its settings have another";
                    return Err(Error::NotDone(why.to_owned()));
                }
                Some(Reply::Elsewhere(others)) => {
                    search.may_succeed = true;
                    addresses = others.into_iter().chain(addresses).collect();
                }
                None => {}
            }
            let is_late = !asked.is_empty() && self.link.env.now() >= deadline;
            let Some(address) = addresses.pop_front().filter(|_| !is_late) else {
                search.may_succeed |= is_late || raft.is_admitted;
                return Err(search.into_error());
            };
            if asked.insert(address.clone()) {
                match self.request(&address, change, wait()).await {
                    Ok(answer) => reply = Some(answer),
                    Err(error) => search.note(error),
                }
                *is_in_doubt |= search.is_unknown;
            }
        }
    }

    /// Sends a change to one address. A leader may work on it for `wait`.
    async fn request(
        &self,
        address: &str,
        change: &MemberChange,
        wait: Duration,
    ) -> Result<Reply, CallError> {
        let wait_ms = wait.as_millis() as u64;
        let typed = Content::Change {
            change: change.clone(),
            wait_ms,
        };
        let reply = self.call(address, typed, wait + MAX_RTT).await;
        if !reply.as_ref().is_err_and(is_too_new) {
            return reply;
        }
        let plain = Content::PlainChange {
            change: change.clone(),
            wait_ms,
        };
        Ok(match self.call(address, plain, wait + MAX_RTT).await? {
            Reply::Refused(why) if let Some(cause) = change.cause_in(&why) => {
                Reply::Denied(cause, why)
            }
            reply => reply,
        })
    }

    /// Returns when a learner has served a current read. It acknowledges entries before it applies
    /// them, and may stop at one of them.
    pub(super) async fn await_read(
        &self,
        id: NodeId,
        address: &str,
        deadline: Instant,
    ) -> Result<(), Error> {
        while !self.status().raft.membership.is_voter(id) {
            match self.call(address, Content::Read, TURN + MAX_RTT).await {
                Ok(Reply::Done) => break,
                _ if self.link.env.now() < deadline => self.link.env.sleep(PAUSE).await,
                _ => Err(Error::NotDone("it has not applied the log yet".to_owned()))?,
            }
        }
        Ok(())
    }

    pub(super) async fn call(
        &self,
        address: &str,
        content: Content,
        patience: Duration,
    ) -> Result<Reply, CallError> {
        let cluster = self.status().raft.cluster.map(|id| id.0);
        let envelope = Envelope { cluster, content };
        let answer = self.link.ask(address, Topic::Members, &envelope, patience);
        answer.await
    }

    /// The addresses at which the leader may be, the most likely one first.
    pub(crate) fn addresses(&self, raft: &Status) -> Vec<String> {
        let mut members = Vec::from_iter(raft.membership.contacts());
        members.retain(|(id, contact)| *id != raft.id && !contact.address.is_empty());
        members.sort_by_key(|(id, _)| Some(*id) != raft.leader);
        let recorded = members.into_iter().map(|(_, contact)| &contact.address);
        recorded.cloned().chain(self.contacts()).collect()
    }
}

/// The calls that found no leader.
#[derive(Default)]
struct Search {
    failures: Vec<String>,
    /// A leader may have handled one of the calls.
    is_unknown: bool,
    /// False while all calls were refused, for example for their certificate.
    may_succeed: bool,
}

impl Search {
    fn note(&mut self, error: CallError) {
        let is_refused = matches!(error, CallError::Refused(_) | CallError::Unsupported(_));
        self.may_succeed |= !is_refused;
        self.is_unknown |= !is_refused && !matches!(error, CallError::NotSent(_));
        self.failures.push(error.to_string());
    }

    fn into_error(self) -> Error {
        debug_assert!(self.may_succeed || !self.is_unknown);
        let failures = self.failures.join("; ");
        if !self.may_succeed && !failures.is_empty() {
            return Error::Refused(failures);
        }
        let mut why = "no leader answers. A majority of the voters must run and reach each other. \
                       If it is lost for good, call `recover` on a survivor"
            .to_owned();
        if !failures.is_empty() {
            why = format!("{why} ({failures})");
        }
        Error::unfinished(self.is_unknown, why)
    }
}
