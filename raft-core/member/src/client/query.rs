//! Waits for a query without running it twice.
//!
//! A timeout cannot tell a slow query from a failed member. So each side watches what it can see.
//! The member drops a query that has not begun within the client's patience, and says so. The
//! client pings the member, and waits for as long as the member answers.

use std::time::Duration;

use quorate_clocks::Instant;
use quorate_tcp::CallError;

use super::{Release, Remote};
use crate::calls::{Limit, Topic, is_too_new};
use crate::lock;
use crate::serve::{Ask, Reply};

impl Remote {
    /// Sends a pinned request with a query. An older member must answer within `patience`.
    pub(super) async fn query(
        &self,
        address: &str,
        pinned: &Ask,
        patience: Duration,
        deadline: Instant,
    ) -> Result<Reply, CallError> {
        let link = &self.link;
        if lock(&self.known).release_at(address) >= Release::WithPings {
            let limited = Ask::BeginWithin(patience, Box::new(pinned.clone()));
            let left = deadline.since(link.env.now());
            let reply = tokio::select! {
                biased;
                reply = link.ask(address, Topic::Commands, &limited, left) => reply,
                missed = self.miss_ping(address, patience) => return Err(missed),
            };
            if !reply.as_ref().is_err_and(is_too_new) {
                return reply;
            }
            lock(&self.known).note_release(address, Release::WithPins);
        }
        link.ask(address, Topic::Commands, pinned, patience).await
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
