//! The counters of the disk that the clusters share.

use std::fs;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tokio::time::sleep;

/// Fields of a device's file `stat`, from `Documentation/block/stat.rst` of Linux.
const WRITES: usize = 4;
const DISCARDS: usize = 11;
const FLUSHES: usize = 15;

pub struct Disk {
    pub folder: PathBuf,
    stat: PathBuf,
}

impl Disk {
    pub fn of(folder: &Path) -> Result<Self> {
        let file = tempfile::tempfile_in(folder).with_context(|| {
            format!(
                "cannot write to {}; choose another --folder",
                folder.display()
            )
        })?;
        let number = file.metadata()?.dev();
        let major = number >> 8 & 0xfff;
        let minor = number & 0xff | number >> 12 & 0xf_ff00;
        let mut device = PathBuf::from(format!("/sys/dev/block/{major}:{minor}"));
        // Only a whole device counts flushes.
        if device.join("partition").exists() {
            device.push("..");
        }
        Ok(Self {
            folder: folder.to_owned(),
            stat: device.join("stat"),
        })
    }

    /// `None` if the file system is not on one device.
    fn counter(&self, field: usize) -> Option<u64> {
        let stat = fs::read_to_string(&self.stat).ok()?;
        stat.split_whitespace().nth(field)?.parse().ok()
    }

    pub fn flushes(&self) -> Option<u64> {
        self.counter(FLUSHES)
    }

    /// Waits up to 30 s until syncs have been quick for 3 s. After gigabytes of files and memory
    /// are freed, a virtual disk can stall while its counters show no work.
    pub async fn await_quick_syncs(&self) -> Result<()> {
        self.settle().await?;
        let file = tempfile::tempfile_in(&self.folder)?;
        let started = Instant::now();
        let mut quick_since = started;
        while quick_since.elapsed().as_secs() < 3 && started.elapsed().as_secs() < 30 {
            let before = Instant::now();
            file.write_all_at(&[1; 4_096], 0)?;
            file.sync_data()?;
            if before.elapsed() > Duration::from_millis(20) {
                quick_since = Instant::now();
            }
            sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    /// Waits until earlier writes and deletions no longer keep the disk busy. After the sync, it
    /// waits at most a second, because other programs may never stop writing.
    pub async fn settle(&self) -> Result<()> {
        let mut sync = Command::new("sync");
        let synced = sync.arg("--file-system").arg(&self.folder).status();
        synced.context("cannot start sync")?;
        let requests = || Some(self.counter(WRITES)? + self.counter(DISCARDS)?);
        for _ in 0..25 {
            let before = requests();
            sleep(Duration::from_millis(40)).await;
            if requests() == before {
                break;
            }
        }
        Ok(())
    }
}
