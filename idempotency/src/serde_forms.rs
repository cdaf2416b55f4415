//! The serde forms that are not derived. Reading applies the checks of the constructors.

use alloc::string::String;
use core::time::Duration;

use quorate_clocks::internal::{as_bytes, serde_as_bytes};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{
    ClientSessions, FrozenKeys, Key, KeyStore, Policy, Pressure, Remember, SequenceWindow,
};

serde_as_bytes!(KeyStore; Self::snapshot, |bytes| Self::restore(&bytes.into()));
serde_as_bytes!(ClientSessions; Self::snapshot, |bytes| Self::restore(&bytes));
serde_as_bytes!(SequenceWindow<WORDS>, const WORDS);

/// Deserialise it as a [`KeyStore`].
impl Serialize for FrozenKeys {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        as_bytes::serialize(&self.snapshot(), serializer)
    }
}

#[derive(Deserialize, Serialize)]
#[serde(rename = "Key")]
struct KeyParts<T> {
    scope: T,
    name: T,
}

/// Serialised as `scope` and `name`. Do not trust a scope that a client sends.
impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let parts = KeyParts {
            scope: self.scope(),
            name: self.name(),
        };
        parts.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let parts = KeyParts::<String>::deserialize(deserializer)?;
        Self::new(&parts.scope, &parts.name).map_err(Error::custom)
    }
}

impl<'de> Deserialize<'de> for Policy {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(remote = "Policy", rename = "Policy", deny_unknown_fields)]
        #[serde(default = "Policy::default")]
        struct Fields {
            success: Remember,
            rejection: Remember,
            transient: Remember,
            indeterminate: Remember,
            lease: Duration,
            abandoned: Duration,
            key_age: Duration,
            key_skew: Duration,
            pressure: Pressure,
        }
        let policy = Fields::deserialize(deserializer)?;
        policy.checked().map_err(Error::custom)?;
        Ok(policy)
    }
}

#[cfg(feature = "shared")]
impl<'de> Deserialize<'de> for crate::SharedOptions {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(
            remote = "crate::SharedOptions",
            rename = "SharedOptions",
            deny_unknown_fields
        )]
        #[serde(default = "crate::SharedOptions::default")]
        struct Fields {
            shards: usize,
            waiting: u64,
            first_token: crate::AttemptToken,
            hash_secret: Option<[u64; 2]>,
        }
        let options = Fields::deserialize(deserializer)?;
        options.check().map_err(Error::custom)?;
        Ok(options)
    }
}
