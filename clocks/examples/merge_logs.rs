//! Merges the logs of three services, so that each line comes after its causes, although the clocks
//! of the services disagree.
//!
//! Each line begins with a stamp instead of a time, and each request carries the stamp of the line
//! that it follows.
//!
//! `cargo run -p quorate-clocks --example merge_logs`

use core::time::Duration;
use std::error::Error;

use quorate_clocks::{HybridClock, HybridStamp, NodeId, WallTime};

struct Service {
    id: NodeId,
    clock: HybridClock,
    log: String,
}

impl Service {
    fn new(id: u64) -> Self {
        Self {
            id: NodeId(id),
            clock: HybridClock::new(Duration::from_millis(250)),
            log: String::new(),
        }
    }

    /// Writes a line. Send its stamp in a header of the requests and answers that follow.
    fn log(&mut self, wall: WallTime, text: &str) -> Result<HybridStamp, Box<dyn Error>> {
        let stamp = self.clock.now(wall)?;
        self.log.push_str(&format!("{stamp} {}: {text}\n", self.id));
        Ok(stamp)
    }

    /// Call this for every request and answer that arrives. An error says that the clock of one
    /// service is wrong.
    fn receive(
        &mut self,
        wall: WallTime,
        from: &Self,
        stamp: HybridStamp,
    ) -> Result<(), Box<dyn Error>> {
        self.clock.receive(from.id, stamp, wall)?;
        Ok(())
    }
}

fn merge(logs: &[&str]) -> String {
    let mut lines = Vec::new();
    for (service, log) in logs.iter().enumerate() {
        let mut stamp = HybridStamp::ZERO;
        for line in log.lines() {
            let word = line.split(' ').next().unwrap_or_default();
            // A line without a stamp belongs to the line before, as in a stack trace.
            stamp = word.parse().unwrap_or(stamp);
            lines.push((stamp, service, line));
        }
    }
    lines.sort_by_key(|&(stamp, service, _)| (stamp, service));
    lines.iter().map(|(.., line)| format!("{line}\n")).collect()
}

fn main() -> Result<(), Box<dyn Error>> {
    // The clock of the shop is 80 ms ahead of the others.
    let shop_time = |ms: u64| WallTime::from_millis(1_700_000_000_080 + ms);
    let time = |ms: u64| WallTime::from_millis(1_700_000_000_000 + ms);
    let mut shop = Service::new(1);
    let mut stock = Service::new(2);
    let mut bank = Service::new(3);

    bank.log(time(0), "ready")?;
    let ordered = shop.log(shop_time(1), "order 17: 3 chairs")?;
    stock.receive(time(2), &shop, ordered)?;
    let reserved = stock.log(time(3), "order 17: reserved\n  2 in Bremen\n  1 in Kiel")?;
    bank.receive(time(4), &stock, reserved)?;
    let paid = bank.log(time(5), "order 17: paid")?;
    shop.receive(shop_time(6), &bank, paid)?;
    shop.log(shop_time(7), "order 17: done")?;

    let merged = merge(&[&shop.log, &stock.log, &bank.log]);
    print!("{merged}");
    // By the time of the services, the chairs were paid before anybody ordered them.
    let texts = merged.lines().map(|line| line.rsplit(": ").next());
    let expected = [
        "ready",
        "3 chairs",
        "reserved",
        "  2 in Bremen",
        "  1 in Kiel",
        "paid",
        "done",
    ];
    assert!(texts.eq(expected.map(Some)));
    Ok(())
}

#[test]
fn it_runs() -> Result<(), Box<dyn Error>> {
    main()
}
