//! Stamps that keep growing after a crash, even if the wall clock is set back. The clock needs one
//! small file.
//!
//! `cargo run -p quorate-clocks --example durable_clock`

// The crate does no I/O. This example is its driver.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use core::time::Duration;
use std::error::Error;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use quorate_clocks::{DurableHybridClock, HybridStamp, SystemClock, WallTime};

const MAX_DRIFT: Duration = Duration::from_millis(500);
const LOOK_AHEAD: Duration = Duration::from_millis(200);

/// Opens the clock of the previous run, or a new one if the file does not exist.
fn open(path: &Path) -> Result<DurableHybridClock, Box<dyn Error>> {
    let bound = match fs::read(path) {
        Ok(bytes) => HybridStamp::from_bytes(bytes.as_slice().try_into()?),
        Err(error) if error.kind() == io::ErrorKind::NotFound => HybridStamp::ZERO,
        Err(error) => return Err(error.into()),
    };
    Ok(DurableHybridClock::restart(bound, MAX_DRIFT, LOOK_AHEAD))
}

/// Replaces the stored bound. A crash leaves either the old or the new one.
fn store(path: &Path, bound: HybridStamp) -> io::Result<()> {
    let new = path.with_extension("new");
    let mut file = File::create(&new)?;
    file.write_all(&bound.to_bytes())?;
    file.sync_all()?;
    drop(file);
    fs::rename(new, path)
}

/// Issues a stamp, and stores a new bound if one is due.
fn stamp(
    clock: &mut DurableHybridClock,
    path: &Path,
    wall: WallTime,
) -> Result<HybridStamp, Box<dyn Error>> {
    if let Some(bound) = clock.poll_write(wall) {
        store(path, bound)?;
        clock.handle_written(bound);
    }
    Ok(clock.now(wall)?)
}

fn main() -> Result<(), Box<dyn Error>> {
    let path = std::env::temp_dir().join(format!("quorate-clock-{}", std::process::id()));
    let now = SystemClock::wall();
    let before = stamp(&mut open(&path)?, &path, now)?;

    // The process crashes, and the wall clock is set back by an hour.
    let an_hour_ago = now.saturating_sub(Duration::from_secs(3_600));
    let after = stamp(&mut open(&path)?, &path, an_hour_ago)?;

    println!("before the crash: {before}\nafter the crash:  {after}");
    assert!(after > before);
    fs::remove_file(path)?;
    Ok(())
}

#[test]
fn it_runs() -> Result<(), Box<dyn Error>> {
    main()
}
