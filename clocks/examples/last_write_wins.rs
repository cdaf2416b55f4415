//! Two servers write to the same key, and the later write wins on both, although the clock of one
//! server is 80 ms behind.
//!
//! `cargo run -p quorate-clocks --example last_write_wins`

use core::time::Duration;
use std::collections::BTreeMap;
use std::error::Error;

use quorate_clocks::{HybridClock, NodeId, NodeStamp, WallTime};

/// A replica of a key-value store.
struct Server {
    id: NodeId,
    clock: HybridClock,
    values: BTreeMap<&'static str, Write>,
}

#[derive(Clone, Copy)]
struct Write {
    key: &'static str,
    value: &'static str,
    stamp: NodeStamp,
}

impl Server {
    fn new(id: u64) -> Self {
        Self {
            id: NodeId(id),
            clock: HybridClock::new(Duration::from_millis(250)),
            values: BTreeMap::new(),
        }
    }

    /// Writes a value. The caller sends the result to the other servers.
    fn write(
        &mut self,
        wall: WallTime,
        key: &'static str,
        value: &'static str,
    ) -> Result<Write, Box<dyn Error>> {
        let stamp = self.clock.now(wall)?;
        let node = self.id;
        let stamp = NodeStamp { stamp, node };
        let write = Write { key, value, stamp };
        self.store(write);
        Ok(write)
    }

    fn receive(&mut self, wall: WallTime, write: Write) -> Result<(), Box<dyn Error>> {
        // Do this first: if the stamp is from the far future, it fails, and the write must not be
        // stored.
        self.clock
            .receive(write.stamp.node, write.stamp.stamp, wall)?;
        self.store(write);
        Ok(())
    }

    fn store(&mut self, write: Write) {
        let newest = self.values.get(write.key);
        if newest.is_none_or(|newest| newest.stamp < write.stamp) {
            self.values.insert(write.key, write);
        }
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut berlin = Server::new(1);
    let mut tokyo = Server::new(2);
    let berlin_time = WallTime::from_millis(1_700_000_000_080);
    let tokyo_time = WallTime::from_millis(1_700_000_000_000);

    let first = berlin.write(berlin_time, "price", "10")?;
    tokyo.receive(tokyo_time, first)?;
    let second = tokyo.write(tokyo_time, "price", "12")?;
    berlin.receive(berlin_time, second)?;

    // By wall time, the second write would be older, and lost.
    assert!(second.stamp > first.stamp);
    for server in [&berlin, &tokyo] {
        let price = server.values["price"];
        println!("{}: price {} at {}", server.id, price.value, price.stamp);
        assert_eq!(price.value, "12");
    }
    Ok(())
}

#[test]
fn it_runs() -> Result<(), Box<dyn Error>> {
    main()
}
