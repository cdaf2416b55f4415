//! The time and the memory that the check of one file may take.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use super::args::CheckArgs;

/// The memory of a search without `--memory`, in MiB.
const SEARCH_MIB: u64 = 1_024;
/// The levels that are not expected may take at least this time together, and at least a twentieth
/// of `--seconds`.
const MIN_SPARE_TIME: Duration = Duration::from_millis(500);

/// The limits for one file.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub(super) opened: Instant,
    pub(super) seconds: u64,
    memory_mib: Option<u64>,
    /// The bytes that the process held before it opened the file.
    resident: u64,
}

impl Limits {
    /// Starts the clock of a file.
    pub(super) fn start(args: &CheckArgs) -> Self {
        Self {
            opened: Instant::now(),
            seconds: args.seconds,
            memory_mib: args.memory_mib,
            resident: resident_bytes(),
        }
    }

    /// The time that is left for searching. The last twentieth of `--seconds` is for the report.
    pub(super) fn left(self) -> Duration {
        self.left_after(self.opened.elapsed())
    }

    fn left_after(self, elapsed: Duration) -> Duration {
        (Duration::from_secs(self.seconds) / 20 * 19).saturating_sub(elapsed)
    }

    /// The limit that a search names when its memory is used up.
    pub(super) fn memory_mib(self) -> u64 {
        self.memory_mib.unwrap_or(SEARCH_MIB)
    }

    /// The memory for a search that starts now. It is two thirds of what the history has left of
    /// `--memory`, because a table that grows exists twice for a moment.
    pub(super) fn search_bytes(self) -> u64 {
        let Some(mib) = self.memory_mib else {
            return SEARCH_MIB << 20;
        };
        let limit = mib.saturating_mul(1 << 20);
        let history = resident_bytes().saturating_sub(self.resident);
        // The size of the history is estimated from the growth of the process. That includes other
        // threads of a program that calls `run`.
        (limit.saturating_sub(history) / 3 * 2).max(limit / 8)
    }

    pub(super) const fn schedule(self) -> Schedule {
        Schedule {
            limits: self,
            spare_until: None,
        }
    }
}

/// Gives all the time to the expected level, and a little to the others.
pub(super) struct Schedule {
    limits: Limits,
    /// When the other levels must stop, counted from the opening of the file.
    spare_until: Option<Duration>,
}

impl Schedule {
    pub(super) fn goes_on(&mut self, is_expected: bool) -> bool {
        self.goes_on_after(is_expected, self.limits.opened.elapsed())
    }

    fn goes_on_after(&mut self, is_expected: bool, elapsed: Duration) -> bool {
        let left = self.limits.left_after(elapsed);
        if is_expected {
            return !left.is_zero();
        }
        let least = MIN_SPARE_TIME.max(Duration::from_secs(self.limits.seconds) / 20);
        // A level that stops late must not cost the verdict, so a quarter of the time stays unused.
        let spare = elapsed.max(least).min(left / 4 * 3);
        elapsed < *self.spare_until.get_or_insert(elapsed + spare)
    }
}

/// The physical memory that this process holds; 0 on a system that does not tell.
#[cfg(target_os = "linux")]
pub(super) fn resident_bytes() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let size = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = size.and_then(|size| size.trim_end_matches("kB").trim().parse::<u64>().ok());
    kib.unwrap_or(0) << 10
}

#[cfg(not(target_os = "linux"))]
pub(super) fn resident_bytes() -> u64 {
    memory_stats::memory_stats().map_or(0, |memory| memory.physical_mem as u64)
}

/// The memory limit of the container or the service that this process runs in. Only Linux has one.
pub(super) fn container_bytes() -> Option<u64> {
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    smallest_limit(&groups, Path::new("/sys/fs/cgroup"))
}

/// The smallest memory limit of these control groups and of the groups above them, in version 1
/// or 2.
fn smallest_limit(groups: &str, root: &Path) -> Option<u64> {
    let limits = groups.lines().filter_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
        let file = match controllers {
            "" => "memory.max",
            "memory" => "memory.limit_in_bytes",
            _ => return None,
        };
        let limits = Path::new(group).ancestors().filter_map(|group| {
            let limit = fs::read_to_string(root.join(controllers).join(group).join(file));
            limit.ok()?.trim().parse::<u64>().ok()
        });
        limits.min()
    });
    limits.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The millisecond at which a level stops that begins at `from`.
    fn stops(seconds: u64, is_expected: bool, from: u64) -> Option<u64> {
        let limits = Limits {
            opened: Instant::now(),
            seconds,
            memory_mib: None,
            resident: 0,
        };
        let mut schedule = limits.schedule();
        (from..).find(|&at| !schedule.goes_on_after(is_expected, Duration::from_millis(at)))
    }

    #[test]
    fn the_expected_level_gets_all_the_time_and_the_others_what_is_cheap() {
        assert_eq!(stops(60, true, 10), Some(57_000));
        assert_eq!(stops(60, false, 10), Some(3_010));
        assert_eq!(stops(5, false, 10), Some(510));
        assert_eq!(stops(60, false, 4_000), Some(8_000));
        assert_eq!(stops(60, false, 53_000), Some(56_000));
        assert_eq!(stops(60, false, 58_000), Some(58_000));
    }

    #[test]
    fn the_limit_of_a_container_is_the_smallest_one_above_the_process() {
        let root = tempfile::tempdir().unwrap();
        for (file, limit) in [
            ("pod/test/memory.max", "max\n"),
            ("pod/memory.max", "700\n"),
            ("memory/memory.limit_in_bytes", "300\n"),
        ] {
            let file = root.path().join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, limit).unwrap();
        }
        let limit = |groups| smallest_limit(groups, root.path());
        assert_eq!(limit("0::/pod/test\n"), Some(700));
        assert_eq!(limit("5:cpu:/pod\n4:memory:/docker/1\n0::/\n"), Some(300));
        assert_eq!(limit("0::/\n"), None);
    }
}
