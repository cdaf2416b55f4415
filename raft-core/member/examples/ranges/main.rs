//! A key-value store on three hosts. While clients use it, its range is split, and the new range
//! moves to a fourth host. At the end, a checker judges whether all that the clients saw is
//! linearizable.
//!
//! All hosts are in this process. In yours, each process has one, and ends with
//! `Groups::try_run_until`.
//!
//! `cargo run -p quorate-raft --example ranges`

mod range;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_clocks::SplitMix64;
use quorate_consistency::{
    Budget, KeyValue, KeyValueInput, KeyValueOutput, Lane, SharedRecorder, Verdict, check,
};
use quorate_raft::{
    Client, ClientSettings, Error, GroupId, Groups, Member, NodeId, ReadLevel, Settings,
};
use range::{Child, Command, Range, Response};
use tokio::sync::watch;
use tokio::task::JoinSet;

type Outcome = Result<(), Box<dyn std::error::Error>>;

const ROOT: GroupId = GroupId(1);
const CANCELLED: GroupId = GroupId(2);
const CHILD: GroupId = GroupId(3);

#[tokio::main]
async fn main() -> Outcome {
    let directory = tempfile::tempdir()?;
    let ids = [1, 2, 3, 4].map(NodeId);
    let addresses =
        BTreeMap::from(ids.map(|id| (id, quorate_test_kit::free_address().to_string())));
    let mut hosts = Vec::new();
    for (&id, address) in &addresses {
        let mut settings = Settings::new(id, directory.path().join(id.to_string()), address);
        settings.founders = addresses.clone();
        hosts.push(Groups::<Range>::open(settings).await?);
    }
    let root = hosts[0].create(ROOT, &ids[..3], Range::default()).await?;

    let store = Client::<Range>::new(ClientSettings::new(addresses.values()))?;
    let recorder = SharedRecorder::new(10_000_000);
    let mut clients = JoinSet::new();
    let (count, mut counted) = watch::channel(0);
    let count = Arc::new(count);
    for seed in 0..8 {
        clients.spawn(client(
            store.clone(),
            recorder.lane(),
            seed,
            Arc::clone(&count),
        ));
    }
    let mut some_load = async || {
        let goal = *counted.borrow() + 300;
        counted.wait_for(|count| *count >= goal).await.map(drop)
    };

    some_load().await?;
    let child = |id| Child {
        id,
        hosts: ids[..3].to_vec(),
        is_created: false,
    };
    // Anybody can cancel a split whose first host does not go on. A late step then changes nothing.
    root.write(Command::Freeze("m".into(), child(CANCELLED)))
        .await?;
    store.group(ROOT).write(Command::Cancel(CANCELLED)).await?;
    root.write(Command::Freeze("m".into(), child(CHILD)))
        .await?;
    let late = root.write(Command::Drop(CANCELLED)).await?;
    assert!(matches!(late, Response::Done(_)));
    finish_split(&hosts[0], &root).await?;
    println!("split {CHILD} from {ROOT}");

    some_load().await?;
    // The first host leads the new range, and a leader is the hardest member to move.
    let member = hosts[1]
        .get(CHILD)
        .ok_or("the second host lacks the new range")?;
    member
        .change(Some((ids[3], &addresses[&ids[3]])), Some(ids[0]))
        .await?;
    while let Some(event) = hosts[0].next_event().await {
        if let (CHILD, Err(Error::Removed)) = event {
            break;
        }
    }
    println!("moved {CHILD} from {} to {}", ids[0], ids[3]);
    assert_eq!([hosts[0].ids(), hosts[3].ids()], [[ROOT], [CHILD]]);

    some_load().await?;
    drop(counted);
    clients.join_all().await;
    for host in hosts {
        // This shuts down, and reports a failed log.
        host.try_run_until(async {}).await?;
    }
    let history = recorder.history().history;
    match check(&KeyValue, &history, Budget::default()) {
        Verdict::Holds(_) => println!("linearizable: {} operations", history.len()),
        Verdict::Violated(violation) => Err(violation.explain(&history).to_string())?,
        Verdict::Unknown(reason) => Err(format!("undecided: {reason}"))?,
    }
    Ok(())
}

/// Creates the child of a frozen range, if this is its first host or has a copy of it. Also call it
/// now and then for each range.
async fn finish_split(host: &Groups<Range>, parent: &Member<Range>) -> Result<(), Error> {
    let frozen = parent.read(ReadLevel::Linearizable, |range, _| {
        let (from, child) = range.children.iter().find(|(_, child)| !child.is_created)?;
        let values = range.values.clone().split_off(from);
        let first = Range {
            values,
            ..Range::default()
        };
        Some((child.clone(), first))
    });
    if let Some((child, first)) = frozen.await?
        && (child.hosts.first() == Some(&host.id()) || host.get(child.id).is_some())
    {
        host.create(child.id, &child.hosts, first).await?;
        if let Response::Done(_) = parent.write(Command::Drop(child.id)).await? {
            // The split was cancelled meanwhile.
            host.delete(child.id).await?;
        }
    }
    Ok(())
}

/// Reads and writes random keys, and counts the answers until nobody waits for the count.
async fn client(
    store: Client<Range>,
    mut lane: Lane<KeyValueInput, KeyValueOutput>,
    seed: u64,
    count: Arc<watch::Sender<u64>>,
) {
    let mut random = SplitMix64::new(seed);
    let mut ranges = BTreeMap::new();
    let mut routes = BTreeMap::new();
    while !count.is_closed() {
        let key = char::from(b'a' + random.below(26) as u8).to_string();
        let put = (random.below(2) == 0).then(|| random.next_u64().to_string());
        let call = lane.call(match put.clone() {
            Some(value) => KeyValueInput::Put {
                key: key.clone().into(),
                value: value.into(),
            },
            None => KeyValueInput::Get {
                key: key.clone().into(),
            },
        });
        let id = routes.entry(key.clone()).or_insert(ROOT);
        let answer = loop {
            let range = ranges.entry(*id).or_insert_with(|| store.group(*id));
            let answer = match put.clone() {
                Some(value) => range.write(Command::Put(key.clone(), value)).await,
                None => range.read(Command::Get(key.clone())).await,
            };
            // Only these two answers show that the command has not run, so only they allow another
            // attempt.
            match answer {
                Ok(Response::Wait) => tokio::time::sleep(Duration::from_millis(5)).await,
                Ok(Response::Moved(child)) => *id = child,
                Ok(Response::Done(value)) => break Ok(value.map(Into::into)),
                Err(error) => break Err(error),
            }
        };
        match answer {
            Ok(_) if put.is_some() => call.ok(KeyValueOutput::Written { revision: None }),
            Ok(value) => call.ok(KeyValueOutput::Got {
                value,
                revision: None,
            }),
            Err(Error::Unknown(_) | Error::ResponseLost(_)) => call.unknown(),
            Err(_) => call.failed(),
        }
        count.send_modify(|count| *count += 1);
    }
}

#[test]
fn a_range_splits_and_moves_and_clients_notice_nothing() {
    main().unwrap();
}
