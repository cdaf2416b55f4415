//! Writes as values, so that a client can send the same write again.

use std::sync::Arc;

use crate::api::{CounterValue, Deleted, Written};
use crate::client::{Client, Outcome, WriteOptions};

/// A write that a client can send more than once.
pub(super) trait Request: Sync {
    type Answer: Send;

    fn send(&self, client: &mut Client) -> impl Future<Output = Outcome<Self::Answer>> + Send;
}

pub(super) struct Put<'a> {
    pub(super) key: &'a Arc<str>,
    pub(super) value: u64,
    pub(super) options: WriteOptions,
}

impl Request for Put<'_> {
    type Answer = Written;

    async fn send(&self, client: &mut Client) -> Outcome<Written> {
        client
            .put(self.key, self.value.to_string(), &self.options)
            .await
    }
}

pub(super) struct Delete<'a> {
    pub(super) key: &'a Arc<str>,
    pub(super) options: WriteOptions,
}

impl Request for Delete<'_> {
    type Answer = Deleted;

    async fn send(&self, client: &mut Client) -> Outcome<Deleted> {
        client.delete(self.key, &self.options).await
    }
}

pub(super) struct Increment<'a> {
    pub(super) counter: &'a Arc<str>,
    pub(super) amount: i64,
    pub(super) options: WriteOptions,
}

impl Request for Increment<'_> {
    type Answer = CounterValue;

    async fn send(&self, client: &mut Client) -> Outcome<CounterValue> {
        client.add(self.counter, self.amount, &self.options).await
    }
}

/// The answer to a change of a key.
pub(super) trait Changed {
    /// The revision of the change.
    fn revision(&self) -> u64;
}

impl Changed for Written {
    fn revision(&self) -> u64 {
        self.revision
    }
}

impl Changed for Deleted {
    fn revision(&self) -> u64 {
        self.revision
    }
}
