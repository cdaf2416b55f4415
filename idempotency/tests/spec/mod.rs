//! What must hold of keys, sessions and windows.

mod clock;
mod formats;
mod keys;
mod restarts;
#[cfg(feature = "serde")]
mod serde_forms;
mod sessions;
#[cfg(feature = "shared")]
mod shared;
mod ticks;
mod windows;
