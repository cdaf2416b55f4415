//! A register with a backup, and a bug that needs a late message. The simulator finds the bug and
//! draws it.
//!
//! `cargo run --release -p quorate-sim --example primary_backup` also names the faults that the bug
//! needs, and runs a thousand seeds without the bug. Add `-- page.html` or `-- picture.svg` to
//! write the drawing to a file.
// An example prints, reads its arguments and writes a file.
#![allow(clippy::disallowed_methods)]

use std::convert::Infallible;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_sim::{Fault, Faults, Ladder, Life, Process, World, shrink};
use quorate_transport::{Lane, Machine, Receipt, Transmit, Write};

const PRIMARY: NodeId = NodeId(1);
const BACKUP: NodeId = NodeId(2);

#[derive(Clone, Copy, Debug, Hash)]
enum Message {
    Store(u64),
    Stored(u64),
}

/// One of two nodes. Clients write to the primary, which sends each value to the backup until that
/// has stored it.
#[derive(Clone, Default)]
struct Register {
    value: u64,
    /// The last value that the backup has stored. The client knows that it survives the loss of the
    /// primary.
    safe: u64,
    resend_at: Option<Instant>,
    outbox: Option<(NodeId, Message)>,
    /// The backup stores every value that arrives. It should ignore those older than its own.
    has_bug: bool,
}

impl Register {
    fn write(&mut self, now: Instant) {
        // One write at a time.
        if self.safe == self.value {
            self.value += 1;
            self.send(now);
        }
    }

    fn send(&mut self, now: Instant) {
        self.outbox = Some((BACKUP, Message::Store(self.value)));
        self.resend_at = Some(now + Duration::from_millis(50));
    }
}

impl Machine for Register {
    type Message = Message;
    type Write = Infallible;
    type Event = Infallible;

    fn handle_message(&mut self, from: NodeId, message: Message, _: Instant) {
        match message {
            Message::Store(value) => {
                if value > self.value || self.has_bug {
                    self.value = value;
                }
                self.outbox = Some((from, Message::Stored(value)));
            }
            Message::Stored(value) => self.safe = self.safe.max(value),
        }
    }
    fn handle_timeout(&mut self, now: Instant) {
        if self.poll_timeout().is_some_and(|due| due <= now) {
            self.send(now);
        }
    }
    fn handle_written(&mut self, _: Receipt, _: Instant) {}
    fn poll_transmit(&mut self) -> Option<Transmit<Message>> {
        let (to, message) = self.outbox.take()?;
        let lane = Lane::Urgent;
        Some(Transmit { to, lane, message })
    }
    fn poll_write(&mut self) -> Option<Write<Infallible>> {
        None
    }
    fn poll_event(&mut self) -> Option<Infallible> {
        None
    }
    fn poll_timeout(&self) -> Option<Instant> {
        self.resend_at.filter(|_| self.safe < self.value)
    }
}

/// Both nodes, with or without the bug. They have no disks.
struct Pair(bool);

impl Process for Pair {
    type Machine = Register;
    type Disk = ();

    fn start(&mut self, _: Life, (): &()) -> Register {
        let has_bug = self.0;
        Register {
            has_bug,
            ..Register::default()
        }
    }
    fn persist(&mut self, _: NodeId, (): &mut (), _: &Infallible) {}
    fn event(&mut self, _: NodeId, _: &mut Register, (): &mut (), _: Infallible, _: Instant) {}
    fn show(&self, _: NodeId, register: &Register) -> String {
        format!("at {}", register.value)
    }
}

/// The backup has what the client considers safe.
fn nothing_is_lost(world: &World<Pair>) -> Result<(), String> {
    let at = |id| world.machine(id).cloned().unwrap_or_default();
    let safe = at(PRIMARY).safe;
    let stored = at(BACKUP).value;
    if stored < safe {
        return Err(format!("the backup has lost value {safe}"));
    }
    Ok(())
}

/// Writes for ten seconds. Returns a drawing if a value was lost.
fn run(seed: u64, faults: Faults, has_bug: bool) -> Option<Ladder> {
    let faults = faults.without(Fault::Crashes);
    let mut world = World::new(Pair(has_bug), seed, faults, [PRIMARY, BACKUP]);
    world.record_ladder(1_000);
    for millis in (100..10_000).step_by(100) {
        world.call(PRIMARY, Register::write);
        let passed = world.run_until(Instant::from_millis(millis), nothing_is_lost);
        if let Err(failure) = passed {
            return Some(world.ladder().last(12).verdict(failure.what));
        }
    }
    None
}

/// The first seed that finds the bug, the faults that the bug needs, and the drawing.
fn find_bug() -> (u64, Faults, Ladder) {
    let fails = |seed, faults: &Faults| run(seed, *faults, true).is_some();
    let seed = (1..1_000).find(|seed| fails(*seed, &Faults::swarm(*seed)));
    let seed = seed.expect("a seed finds the bug");
    let faults = shrink(Faults::swarm(seed), |faults| fails(seed, faults));
    let ladder = run(seed, faults, true).expect("the same run fails again");
    (seed, faults, ladder)
}

fn main() -> std::io::Result<()> {
    let (seed, faults, ladder) = find_bug();
    println!("seed {seed} finds the bug, which needs these faults: {faults}\n");
    println!("{ladder}");
    match std::env::args().nth(1) {
        Some(path) if path.ends_with(".svg") => std::fs::write(path, ladder.to_svg())?,
        Some(path) => std::fs::write(path, ladder.to_html())?,
        None => {}
    }
    assert!((0..1_000).all(|seed| run(seed, Faults::swarm(seed), false).is_none()));
    println!("without the bug, 1,000 seeds pass");
    Ok(())
}

/// `UPDATE_EXPECT=1` draws the picture again.
#[test]
fn the_first_seed_finds_the_bug_that_the_picture_shows() {
    let (seed, faults, ladder) = find_bug();
    assert_eq!((seed, &faults.to_string()[..]), (1, "delays"));
    expect_test::expect_file!["../primary_backup.svg"].assert_eq(&ladder.to_svg());
    assert!(run(seed, faults, false).is_none());
}
