//! Waits for a query without running it twice.
//!
//! A timeout cannot tell a slow query from a failed member. So each side watches what it can see.
//! The member drops a query that has not begun within the client's patience, and says so. The
//! client pings the member, and waits for as long as the member answers.

use std::time::Duration;

use quorate_clocks::Instant;
use quorate_tcp::CallError;

use super::Remote;
use crate::calls::{Limit, Topic};
use crate::serve::{Ask, Reply};

impl Remote {
    /// Sends a pinned request with a query. Fails if the member does not begin the query within
    /// `start_timeout`, or misses a ping for that long.
    pub(super) async fn query(
        &self,
        address: &str,
        pinned: &Ask,
        start_timeout: Duration,
        deadline: Instant,
    ) -> Result<Reply, CallError> {
        let link = &self.link;
        let limited = Ask::BeginWithin(start_timeout, Box::new(pinned.clone()));
        let left = deadline.since(link.env.now());
        tokio::select! {
            biased;
            reply = link.ask(address, Topic::Commands, &limited, left) => reply,
            missed = self.miss_ping(address, start_timeout) => Err(missed),
        }
    }

    /// Pings in the middle of each `period`. Returns at the end of the first period without a pong.
    async fn miss_ping(&self, address: &str, period: Duration) -> CallError {
        let link = &self.link;
        let half = period / 2;
        loop {
            link.env.sleep(half).await;
            // On a slow link, the pong waits behind a large answer.
            let limit = Limit::Silence(half);
            let ping = link.ask_within::<_, Reply>(address, Topic::Commands, &Ask::Ping, limit);
            let (pong, ()) = tokio::join!(ping, link.env.sleep(half));
            if let Err(error) = pong {
                return CallError::Unanswered(format!("a ping has failed during a read: {error}"));
            }
        }
    }
}
