use quorate_paxos::{Config, DiskRecord, Event, Expected, Instant, NodeId, Outcome, Paxos, Recovered, Save};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut disks = Default::default(); // Stands for your storage.
    assert!(matches!(create(&mut disks, "lease/db")?, Outcome::Applied(_)));
    assert!(matches!(create(&mut disks, "lease/db")?, Outcome::Differs(_)), "a restart loses no write");
    Ok(())
}

/// Starts three nodes, and creates a key unless it exists. A real process runs one node.
fn create(disks: &mut [(Recovered, Option<DiskRecord>); 3], key: &'static str) -> Result<Outcome, Box<dyn std::error::Error>> {
    let ids = [0, 1, 2].map(NodeId);
    let start = |(id, (data, record))| Paxos::start(Config::new(id, ids), data, record, Instant::ORIGIN);
    let mut nodes = ids.into_iter().zip(disks.clone()).map(start).collect::<Result<Vec<_>, _>>()?;
    nodes[0].swap(key.into(), Expected::Missing, "ann".into(), Instant::ORIGIN)?;
    for now in (0..10_000).map(Instant::from_millis) {
        for (at, (data, record)) in disks.iter_mut().enumerate() {
            nodes[at].handle_timeout(now); // A real process sleeps until `poll_timeout` or the next message.
            while let Some(write) = nodes[at].poll_write() {
                match write.what {
                    Save::Data(change) => data.apply(change),
                    Save::Disk(newest) => *record = Some(*newest),
                }
                nodes[at].handle_written(write.receipt, now); // Only after the fsync.
            }
            while let Some(transmit) = nodes[at].poll_transmit() {
                nodes[transmit.to.0 as usize].handle_message(ids[at], transmit.message, now);
            }
            while let Some(event) = nodes[at].poll_event() {
                match event {
                    Event::Done { outcome, .. } => return Ok(outcome),
                    Event::Rejected(why) => return Err(why.into()), // This node has lost its disk.
                    _ => {}
                }
            }
        }
    }
    Err("no quorum answers".into())
}
