/// The memory of this process that is not backed by files, in bytes. 0 except on Linux.
#[allow(clippy::disallowed_methods, reason = "reads a file of the kernel")]
pub fn memory_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find(|line| line.starts_with("RssAnon"));
    let kib = line.and_then(|line| line.split_whitespace().nth(1)?.parse::<u64>().ok());
    kib.unwrap_or(0) << 10
}
