//! A seeded test of the service: what two clients do, and what goes wrong for them.

pub mod cluster;
pub mod history;

use std::time::Duration;

use quorate_transport::Transport;

use crate::service::Result;
use crate::service::app::{Action, Answer, LOCK_TTL};
use crate::service::protocol::{Call, Packet, Request};
use cluster::{Cluster, IDS};

#[derive(Clone, Copy, Debug)]
enum Client {
    Ann,
    Bob,
}
use Client::{Ann, Bob};

pub struct Story<T> {
    pub lines: Vec<String>,
    pub cluster: Cluster<T>,
}

impl<T: Transport<Message = Packet>> Story<T> {
    pub const fn new(cluster: Cluster<T>) -> Self {
        let lines = Vec::new();
        Self { lines, cluster }
    }

    pub fn run(&mut self) -> Result<()> {
        self.retried_payment()?;
        self.paused_holder()?;
        self.read_after_failover()?;
        history::judge(&self.cluster.history)?;
        self.heading(
            "The payments and the lock are linearizable, and the session guarantees hold.",
        );
        Ok(())
    }

    fn retried_payment(&mut self) -> Result<()> {
        self.heading("A retried payment runs once.");
        self.request(Ann, "rent", Action::Pay { amount: 30 })?;
        self.cluster.wrong_days = IDS.map(|id| (id, 1)).into();
        self.cluster.restart_all()?;
        self.say("all members lose power, and restart with wall clocks that are a day ahead");
        self.say("Ann has lost the answer, so she retries with the same key");
        self.request(Ann, "rent", Action::Pay { amount: 30 })?;
        Ok(())
    }

    fn paused_holder(&mut self) -> Result<()> {
        self.heading("A paused lock holder is fenced off.");
        let anns_write = self.lock_report(Ann)?;
        self.say("Ann is paused until her lease has expired");
        let bobs_write = self.lock_report(Bob)?;
        self.request(Ann, "write", anns_write)?;
        self.request(Bob, "write", bobs_write)?;
        Ok(())
    }

    /// Waits for the lock, and returns the write that it permits.
    fn lock_report(&mut self, client: Client) -> Result<Action> {
        for key in ["lock-1", "lock-2", "lock-3", "lock-4"] {
            if let Answer::Locked(token, _) = self.request(client, key, Action::Lock)? {
                let text = format!("by {client:?}");
                return Ok(Action::WriteReport { token, text });
            }
            self.cluster.wait(LOCK_TTL)?;
        }
        Err("the lease does not end".into())
    }

    fn read_after_failover(&mut self) -> Result<()> {
        self.heading("A client reads its own write after a failover.");
        let leader = self.cluster.leader()?;
        let follower = if leader == IDS[0] { IDS[1] } else { IDS[0] };
        self.cluster.lose_power(follower);
        self.say(&format!("the follower {follower} crashes"));
        self.request(Bob, "lunch", Action::Pay { amount: 12 })?;

        let leader = self.cluster.leader()?;
        self.cluster.lose_power(leader);
        self.cluster.start(follower)?;
        self.say(&format!(
            "the leader {leader} crashes, and {follower} restarts"
        ));

        let read = history::read_after(&self.cluster.history, Bob as u64);
        self.cluster.begin(Bob as u64, read, &[follower]);
        self.cluster.wait(Duration::from_millis(100))?;
        if self.cluster.is_waiting(Bob as u64) {
            self.say(&format!(
                "{follower} is behind Bob's session token, so his read waits"
            ));
        }
        let seen = self.cluster.finish()?;
        self.say(&format!("Bob reads on {follower}: {seen}"));
        Ok(())
    }

    fn request(&mut self, client: Client, key: &str, action: Action) -> Result<Answer> {
        let does = match &action {
            Action::Pay { amount } => format!("pays {amount}"),
            Action::Lock => "locks the report".into(),
            Action::WriteReport { token, .. } => format!("writes it with token {token}"),
        };
        let request = Request {
            client: format!("{client:?}"),
            key: key.into(),
            action,
        };
        let answer = self.cluster.call(client as u64, Call::Run(request))?;
        self.say(&format!("{client:?} {does}: {answer}"));
        Ok(answer)
    }

    fn say(&mut self, line: &str) {
        let millis = self.cluster.now.as_millis();
        self.lines.push(format!("{millis:>7} ms  {line}"));
    }

    fn heading(&mut self, line: &str) {
        self.lines.push(line.into());
    }
}
