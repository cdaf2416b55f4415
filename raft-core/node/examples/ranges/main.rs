//! A key-value store of 64 ranges on three hosts. While clients use it, one range moves to a fourth host. At the end, a checker judges
//! whether all that the clients saw is linearizable.
//!
//! `cargo run -p quorate-raft-node --example ranges`
// The example uses sockets.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod range;
mod store;

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_clocks::SplitMix64;
use quorate_consistency::{
    Budget, KeyValue, KeyValueInput, KeyValueOutput, Lane, SharedRecorder, Verdict, check,
};
use quorate_raft_node::{Bytes, GroupId, Index, Node, NodeId, ProposeFailed, ReadLevel};
use range::Range;
use store::{RANGES, Store};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;
type Recorded = Lane<KeyValueInput, KeyValueOutput>;

const HOSTS: [NodeId; 4] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4)];
const MOVED: GroupId = GroupId(17);

/// How long a client waits for an answer, and after a refusal.
const PATIENCE: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(5);

#[tokio::main]
async fn main() -> Outcome<()> {
    let directory = tempfile::tempdir()?;
    let store = Arc::new(Store::start(directory.path(), &HOSTS, &HOSTS[..3]).await?);
    let recorder = SharedRecorder::new(10_000_000);
    let is_done = Arc::new(AtomicBool::new(false));
    let mut clients = JoinSet::new();
    for seed in 0..8 {
        clients.spawn(client(
            Arc::clone(&store),
            recorder.lane(),
            seed,
            Arc::clone(&is_done),
        ));
    }

    let member = store.members(MOVED).remove(0);
    member.wait_applied(Index(300)).await?;
    // The leader is the hardest member to move.
    let (from, to) = (member.leader().await?, HOSTS[3]);
    store.move_range(MOVED, from, to).await?;
    let new = store
        .members(MOVED)
        .pop()
        .ok_or("the range has no members")?;
    let moved_at = new.status().raft.last.index;
    new.wait_applied(Index(moved_at.0 + 300)).await?;
    println!("moved {MOVED} from {from} to {to}");
    for id in HOSTS {
        println!("{id} has {} ranges", store.host(id).groups().len());
    }
    assert_eq!(store.host(to).groups(), [MOVED]);
    assert!(!store.host(from).groups().contains(&MOVED));

    is_done.store(true, Ordering::Relaxed);
    clients.join_all().await;
    store.shutdown().await;
    let history = recorder.history().history;
    match check(&KeyValue, &history, Budget::default()) {
        Verdict::Holds(_) => println!("linearizable: {} operations", history.len()),
        Verdict::Violated(violation) => Err(violation.explain(&history).to_string())?,
        Verdict::Unknown(reason) => Err(format!("undecided: {reason}"))?,
    }
    Ok(())
}

/// Reads and writes random keys on random members. Half of the keys are in the range that moves.
async fn client(store: Arc<Store>, mut lane: Recorded, seed: u64, is_done: Arc<AtomicBool>) {
    let mut random = SplitMix64::new(seed);
    while !is_done.load(Ordering::Relaxed) {
        let range = [MOVED.0, random.below(RANGES)][random.below(2) as usize];
        let key = format!("{}{}", char::from(b'0' + range as u8), random.below(4));
        let members = store.members(Store::range_of(&key));
        let member = &members[random.below(members.len() as u64) as usize];
        let has_succeeded = if random.below(2) == 0 {
            get(member, key, &mut lane).await
        } else {
            put(member, key, random.next_u64().to_string(), &mut lane).await
        };
        if !has_succeeded {
            sleep(PAUSE).await;
        }
    }
}

async fn put(member: &Node<Range>, key: String, value: String, lane: &mut Recorded) -> bool {
    let command = Range::put(&key, &value);
    let (key, value) = (key.into(), value.into());
    let call = lane.call(KeyValueInput::Put { key, value });
    let answer = timeout(PATIENCE, member.propose_anywhere(command)).await;
    match answer {
        Ok(Ok(_)) => call.ok(KeyValueOutput::Written { revision: None }),
        Ok(Err(ProposeFailed::Unknown)) | Err(_) => call.unknown(),
        Ok(Err(_)) => call.failed(),
    }
    matches!(answer, Ok(Ok(_)))
}

async fn get(member: &Node<Range>, key: String, lane: &mut Recorded) -> bool {
    let call = lane.call(KeyValueInput::Get {
        key: key.clone().into(),
    });
    let read = member.read(ReadLevel::Anywhere, move |range, _| range.get(&key));
    let Ok(Ok(value)) = timeout(PATIENCE, read).await else {
        call.failed();
        return false;
    };
    let (value, revision) = (value.map(Bytes::from), None);
    call.ok(KeyValueOutput::Got { value, revision });
    true
}

#[test]
fn a_range_moves_and_clients_notice_nothing() {
    main().unwrap();
}
