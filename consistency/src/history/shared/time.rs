//! Measures the time since a recorder was created.
#![allow(clippy::disallowed_methods)]
// The recorded threads are ordinary code, so the recorder has to read the clock itself.

#[derive(Clone, Copy, Debug)]
pub(super) struct Stopwatch {
    #[cfg(not(any(all(test, loom), all(target_family = "wasm", target_os = "unknown"))))]
    start: std::time::Instant,
}

#[cfg(not(any(all(test, loom), all(target_family = "wasm", target_os = "unknown"))))]
impl Stopwatch {
    pub(super) fn start() -> Self {
        let start = std::time::Instant::now();
        Self { start }
    }

    pub(super) fn elapsed_ns(self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }
}

/// Browsers have no monotonic clock in `std`, and loom needs repeatable runs. There, times only
/// show the order.
#[cfg(any(all(test, loom), all(target_family = "wasm", target_os = "unknown")))]
impl Stopwatch {
    pub(super) const fn start() -> Self {
        Self {}
    }

    pub(super) const fn elapsed_ns(self) -> u64 {
        0
    }
}
