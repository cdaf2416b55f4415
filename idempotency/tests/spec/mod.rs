//! What must hold of keys, sessions and windows.

mod clock;
mod keys;
mod sessions;
#[cfg(feature = "shared")]
mod shared;
mod windows;
