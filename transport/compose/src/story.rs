//! What the clients do, and what goes wrong for them.

use quorate_clocks::NodeId;
use quorate_consistency::session::Session;
use quorate_raft_core::Message;
use quorate_transport::Transport;

use crate::Result;
use crate::cluster::{Cluster, IDS};
use crate::history::Histories;
use crate::replica::{MAX_DRIFT, SHARD};
use crate::state::{Action, Answer, LOCK_TTL, Request};

#[derive(Clone, Copy, Debug)]
enum Client {
    Ann,
    Bob,
}
use Client::{Ann, Bob};

pub(crate) struct Story<T> {
    pub(crate) lines: Vec<String>,
    pub(crate) histories: Histories,
    cluster: Cluster<T>,
    sessions: [Session; 2],
    /// The number of requests so far. Each idempotency key contains it.
    requests: u32,
}

impl<T: Transport<Message = Message>> Story<T> {
    pub(crate) fn new(cluster: Cluster<T>) -> Self {
        Self {
            lines: Vec::new(),
            histories: Histories::default(),
            cluster,
            sessions: Default::default(),
            requests: 0,
        }
    }

    pub(crate) fn run(&mut self) -> Result<()> {
        self.retried_payment()?;
        self.paused_holder()?;
        self.read_after_failover()?;
        self.histories.judge()?;
        self.heading(
            "The payments and the lock are linearizable, and the session guarantees hold.",
        );
        Ok(())
    }

    fn retried_payment(&mut self) -> Result<()> {
        self.heading("A retried payment runs once.");
        self.request(Ann, Action::Pay { amount: 30 }, Some(IDS[0]), IDS[1])?;
        Ok(())
    }

    fn paused_holder(&mut self) -> Result<()> {
        self.heading("A paused lock holder is fenced off.");
        let anns_write = self.lock_report(Ann, IDS[0])?;
        self.say("Ann is paused until her lease has expired".into());
        self.cluster.wait(LOCK_TTL + MAX_DRIFT)?;
        let bobs_write = self.lock_report(Bob, IDS[2])?;
        self.request(Bob, bobs_write, None, IDS[2])?;
        self.request(Ann, anns_write, None, IDS[0])?;
        Ok(())
    }

    /// Returns the write that the lock permits.
    fn lock_report(&mut self, client: Client, at: NodeId) -> Result<Action> {
        let Answer::Locked { token } = self.request(client, Action::Lock, None, at)? else {
            return Err("the lock is not free".into());
        };
        let text = format!("by {client:?}");
        Ok(Action::WriteReport { token, text })
    }

    fn read_after_failover(&mut self) -> Result<()> {
        self.heading("A client reads its own write after a failover.");
        let leader = self.cluster.leader()?;
        let follower = if leader == IDS[0] { IDS[1] } else { IDS[0] };
        self.cluster.offline = Some(follower);
        self.say(format!("the follower {follower} goes offline"));
        self.request(Bob, Action::Pay { amount: 12 }, None, leader)?;

        let leader = self.cluster.leader()?;
        self.cluster.crash(leader);
        self.cluster.offline = None;
        self.say(format!(
            "the leader {leader} crashes, and {follower} returns"
        ));

        let began = self.cluster.now;
        let token = self.sessions[Bob as usize].token().clone();
        if self.cluster.replica(follower).read(token.clone()).is_none() {
            self.say(format!(
                "{follower} is behind Bob's session token, so his read waits"
            ));
        }
        let (state, index) = loop {
            match self.cluster.replica(follower).read(token.clone()) {
                Some(found) => break found,
                None => self.cluster.tick()?,
            };
        };
        self.sessions[Bob as usize].observe_read(SHARD, index);
        self.histories
            .read(Bob as u64, state.total, began..self.cluster.now);
        let seen = format!("total {}, report {}", state.total, state.report);
        let leader = self.cluster.leader()?;
        self.say(format!(
            "{leader} leads, and Bob reads on {follower}: {seen}"
        ));
        Ok(())
    }

    /// Sends a request to the replica `at`. With `lost_at`, the client first sends it there, and
    /// never gets that answer.
    fn request(
        &mut self,
        client: Client,
        action: Action,
        lost_at: Option<NodeId>,
        at: NodeId,
    ) -> Result<Answer> {
        // The history must show that this request began after the last one.
        self.cluster.tick()?;
        let began = self.cluster.now;
        self.requests += 1;
        let request = Request {
            client: format!("{client:?}"),
            key: format!("request-{}", self.requests),
            action: action.clone(),
        };
        if let Some(first) = lost_at {
            let lost = self.cluster.call(first, &request)?;
            self.tell(&request, first, &lost.answer);
            self.say(format!(
                "that answer is lost, so {client:?} retries with the same key"
            ));
        }
        let reply = self.cluster.call(at, &request)?;
        self.tell(&request, at, &reply.answer);
        self.sessions[client as usize].observe_write(SHARD, reply.index);
        let span = began..self.cluster.now;
        self.histories
            .wrote(client as u64, action, &reply.answer, span);
        Ok(reply.answer)
    }

    fn tell(&mut self, request: &Request, at: NodeId, answer: &Answer) {
        let action = match &request.action {
            Action::Pay { amount } => format!("pays {amount}"),
            Action::Lock => "locks the report".into(),
            Action::WriteReport { token, .. } => format!("writes it with token {token}"),
        };
        let answer = match answer {
            Answer::Paid { total } => format!("total {total}"),
            Answer::Locked { token } => format!("fencing token {token}"),
            Answer::Written => "written".into(),
            Answer::Refused(reason) => format!("refused, {reason}"),
        };
        self.say(format!("{} {action} on {at}: {answer}", request.client));
    }

    fn say(&mut self, line: String) {
        let millis = self.cluster.now.as_millis();
        self.lines.push(format!("{millis:>7} ms  {line}"));
    }

    fn heading(&mut self, line: &str) {
        self.lines.push(line.into());
    }
}
