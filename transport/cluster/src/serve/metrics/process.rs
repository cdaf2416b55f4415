//! File descriptors and memory of this process, under the names that all Prometheus clients use.

use std::fs;

use rustix::process::{Resource, getrlimit};

use crate::serve::prometheus::Text;

pub(super) fn render(text: &mut Text) {
    if let Ok(open) = fs::read_dir("/dev/fd") {
        // Listing the directory opens one descriptor itself.
        let open = open.count().saturating_sub(1);
        text.single("process_open_fds", "gauge", "Open file descriptors.", open);
    }
    if let Some(limit) = getrlimit(Resource::Nofile).current {
        let help = "Maximum number of open file descriptors.";
        text.single("process_max_fds", "gauge", help, limit);
    }
    if let Some(bytes) = resident_bytes() {
        let help = "Resident memory in bytes.";
        text.single("process_resident_memory_bytes", "gauge", help, bytes);
    }
}

/// `None` on other systems than Linux.
fn resident_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kilobytes: u64 = line.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kilobytes * 1_024)
}
