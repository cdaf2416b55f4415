//! Settings of the system's allocator, and counts of what it has allocated.

/// Runs some work, and counts its allocations. Only the program `count-memory` has a meter.
pub type Meter = fn(&mut dyn FnMut()) -> Allocated;

/// The memory that some work has allocated.
#[derive(Clone, Copy, Debug)]
pub struct Allocated {
    /// Allocated minus freed.
    pub kept_bytes: i64,
    /// The most at once.
    pub peak_bytes: u64,
}

/// Makes glibc keep freed memory.
///
/// By default, glibc returns memory to the kernel when a log is compacted, and page faults follow.
/// Whether that happens depends on what lies at the end of the heap, so it would slow some systems
/// and not others.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
const SETTINGS: [(&str, &str); 3] = [
    ("MALLOC_TRIM_THRESHOLD_", "8589934592"),
    ("MALLOC_MMAP_THRESHOLD_", "33554432"),
    ("MALLOC_TOP_PAD_", "67108864"),
];

/// Restarts this program with [`SETTINGS`], unless the environment has one of them.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
pub(crate) fn keep_memory() {
    use std::os::unix::process::CommandExt;
    use std::process::Command;

    if SETTINGS
        .iter()
        .any(|(name, _)| std::env::var_os(name).is_some())
    {
        return;
    }
    let Ok(program) = std::env::current_exe() else {
        return;
    };
    let error = Command::new(program)
        .args(std::env::args_os().skip(1))
        .envs(SETTINGS)
        .exec();
    eprintln!(
        "warning: cannot restart with allocator settings for stable times: {error}. \
         The times of large payloads will vary more"
    );
}

/// Other allocators do not have these settings.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub(crate) fn keep_memory() {}
