//! The kinds of calls. Each write has a number, which decides its key and its value, so any node
//! can check it later.

use std::ops::Range;
use std::sync::LazyLock;

use anyhow::{Result, ensure};
use bytes::Bytes;
use quorate_clocks::SplitMix64;
use serde::{Deserialize, Serialize};

use crate::Store;

pub const KEYS: u64 = 100_000;
pub const SMALL: usize = 1_000;
const TINY: usize = 16;
pub const TINY_KEYS: u64 = 1_000;
const LARGE: usize = 64 << 10;
const LARGE_KEYS: u64 = 256;
/// The keys that one [`Call::Fill`] writes.
pub const FILL: u64 = 100;
/// The writes of [`SMALL`] values that make the log twice as large as the state. So many include a
/// snapshot of each library.
pub const WRITES_PER_SNAPSHOT: u64 = 2 * KEYS;

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
pub enum Call {
    Fill,
    Write,
    TinyWrite,
    /// For a cluster in memory, which only counts its commands.
    EmptyWrite,
    LargeWrite,
    Read,
    TinyRead,
}

impl Call {
    pub fn is_read(self) -> bool {
        matches!(self, Self::Read | Self::TinyRead)
    }

    /// The keys repeat after this many calls.
    pub(super) fn keys(self) -> u64 {
        match self {
            Self::Fill | Self::EmptyWrite => u64::MAX,
            Self::Write | Self::Read => KEYS,
            Self::TinyWrite | Self::TinyRead => TINY_KEYS,
            Self::LargeWrite => LARGE_KEYS,
        }
    }

    pub(super) fn key(self, number: u64) -> u64 {
        match self {
            Self::Fill | Self::EmptyWrite => number,
            // A prime visits all keys before it repeats one.
            Self::Write | Self::Read => number * 7_919 % KEYS,
            Self::TinyWrite | Self::TinyRead => number * 7_919 % TINY_KEYS,
            Self::LargeWrite => KEYS + number % LARGE_KEYS,
        }
    }

    fn size(self) -> usize {
        match self {
            Self::EmptyWrite => 0,
            Self::TinyWrite | Self::TinyRead => TINY,
            Self::Fill | Self::Write | Self::Read => SMALL,
            Self::LargeWrite => LARGE,
        }
    }

    pub(super) fn value(self, number: u64) -> Bytes {
        static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| {
            let mut random = SplitMix64::new(1);
            (0..LARGE).map(|_| random.below(256) as u8).collect()
        });
        match self.size() {
            0 => Bytes::new(),
            size => [&number.to_le_bytes(), &NOISE[8..size]].concat().into(),
        }
    }

    pub(super) async fn make_many(self, store: &impl Store, numbers: Range<u64>) -> Result<()> {
        let pairs = numbers.map(|number| (self.key(number), self.value(number)));
        store.put_many(pairs.collect()).await
    }

    pub(super) async fn make(self, store: &impl Store, number: u64) -> Result<()> {
        let key = self.key(number);
        match self {
            Self::Write | Self::TinyWrite | Self::EmptyWrite | Self::LargeWrite => {
                store.put(key, self.value(number)).await
            }
            Self::Fill => {
                self.make_many(store, number * FILL..(number + 1) * FILL)
                    .await
            }
            Self::Read | Self::TinyRead => {
                let size = store.get(key, true).await?.len();
                ensure!(size == self.size(), "key {key} has a wrong value");
                Ok(())
            }
        }
    }
}
