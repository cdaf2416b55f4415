//! The ends of a stream of changes.

use quorate_raft_node::StateMachine;
use quorate_test_kit::soon;

use super::*;
use crate::Index;
use crate::changes::Subscribers;
use crate::replica::Replica;

struct Blobs;

impl App for Blobs {
    type Command = u64;
    type Response = Bytes;

    fn apply(&mut self, _: u64) -> Result<Bytes, StoreError> {
        Ok(vec![0; 1 << 20].into())
    }
}

#[tokio::test]
async fn a_slow_subscriber_gets_an_end_instead_of_a_gap() {
    let mut subscribers = Subscribers::default();
    let [mut slow, mut fast] = [(); 2].map(|()| subscribers.add::<Blobs>().unwrap());
    let outcome = outcome(&Blobs.apply(0).unwrap());
    for index in (1..=20).map(Index) {
        subscribers.publish(index, &plain().bytes, &outcome);
        assert_eq!(fast.next().await.unwrap().index, index);
    }
    for index in (1..=15).map(Index) {
        assert_eq!(slow.next().await.unwrap().index, index);
    }
    subscribers.publish(Index(21), &plain().bytes, &outcome);
    assert!(soon("the end", slow.next()).await.is_none());
}

#[tokio::test]
async fn a_snapshot_ends_the_changes() {
    let mut replica = Replica::first(Counter::default());
    let mut changes = replica.subscribers.add::<Counter>().unwrap();
    replica.restore(&replica.snapshot()).unwrap();
    assert!(soon("the end", changes.next()).await.is_none());
}
