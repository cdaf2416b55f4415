//! The serde forms that are not derived. Reading applies the checks of the constructors.

use alloc::string::String;
use alloc::vec::Vec;
use core::convert::Infallible;
use core::time::Duration;

use quorate_clocks::internal::{as_bytes, serde_as_bytes};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{Drift, Fence, FenceSet, HolderConfig, LeaseTable, Raised, StrictFence};

serde_as_bytes!(Fence);
serde_as_bytes!(StrictFence);
serde_as_bytes!(Raised; |raised| raised.to_bytes(), |bytes| Self::from_bytes(&bytes));

/// The limits, and a snapshot without them. Every release reads this form.
#[derive(Deserialize, Serialize)]
struct Saved<L> {
    limits: L,
    #[serde(serialize_with = "as_bytes::serialize", deserialize_with = "bytes")]
    snapshot: Vec<u8>,
}

fn bytes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    as_bytes::deserialize(deserializer, Ok::<_, Infallible>)
}

/// Serialised as `limits` and the bytes of its `snapshot_without_limits`.
impl Serialize for LeaseTable {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let saved = Saved {
            limits: self.limits(),
            snapshot: self.snapshot_without_limits(),
        };
        saved.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for LeaseTable {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let saved = Saved::deserialize(deserializer)?;
        Self::restore_assuming(&saved.snapshot, saved.limits).map_err(Error::custom)
    }
}

/// Serialised as `limits` and the bytes of its `snapshot_without_limits`.
impl Serialize for FenceSet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let saved = Saved {
            limits: self.limits(),
            snapshot: self.snapshot_without_limits(),
        };
        saved.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for FenceSet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let saved = Saved::deserialize(deserializer)?;
        Self::restore_assuming(&saved.snapshot, saved.limits).map_err(Error::custom)
    }
}

impl<'de> Deserialize<'de> for HolderConfig {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(remote = "HolderConfig", rename = "HolderConfig", deny_unknown_fields)]
        struct Fields {
            ttl: Duration,
            drift: Drift,
            margin: Duration,
            renew_percent: u8,
            min_pause: Duration,
            max_pause: Duration,
            clock_tolerance: Duration,
            progress_within: Option<Duration>,
        }
        let config = Fields::deserialize(deserializer)?;
        config.check().map_err(Error::custom)?;
        Ok(config)
    }
}

impl<'de> Deserialize<'de> for Drift {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(rename = "Drift", deny_unknown_fields)]
        struct Fields {
            ppm: u32,
        }
        let Fields { ppm } = Fields::deserialize(deserializer)?;
        Self::from_ppm(ppm).ok_or_else(|| {
            Error::custom(format_args!(
                "the drift is {ppm} ppm: use less than 1000000"
            ))
        })
    }
}

/// The number of a request as decimal text, because tagged enums and `serde_json::Value` cannot
/// hold a `u128`.
pub(crate) mod number {
    use super::{Deserialize, Deserializer, Error, Serializer, String};

    pub(crate) fn serialize<S: Serializer>(number: &u128, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(number)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<u128, D::Error> {
        String::deserialize(from)?.parse().map_err(Error::custom)
    }
}

pub(crate) mod optional_number {
    use super::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Deserialize, Serialize)]
    #[serde(transparent)]
    struct Number(#[serde(with = "super::number")] u128);

    pub(crate) fn serialize<S: Serializer>(
        number: &Option<u128>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        number.map(Number).serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<u128>, D::Error> {
        Ok(Option::deserialize(from)?.map(|Number(number)| number))
    }
}
