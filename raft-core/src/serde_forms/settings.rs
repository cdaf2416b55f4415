//! Settings as named fields, with defaults.

use core::time::Duration;

use quorate_clocks::NodeId;
use serde::ser::SerializeStruct;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::ById;
use super::founders::Founders;
use crate::multi::MultiConfig;
use crate::{Config, Founding, LogRegression};

/// Implements both traits. The constructor takes the one required field, and supplies the defaults
/// of the others. Each field has the type of its serde form, and `as` names a wrapper around its
/// value. A forgotten field does not compile.
macro_rules! settings {
    (
        $type:ident::$new:ident($required:ident: $required_form:ty) as $name:literal
        $(without $omitted:ident)? { $($field:ident: $form:ty $(as $wrap:ident)?,)* }
    ) => {
        impl Serialize for $type {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                let Self { $required, $($field,)* $($omitted: _)? } = self.clone();
                let count = 1 + [$(stringify!($field)),*].len();
                let mut fields = serializer.serialize_struct($name, count)?;
                fields.serialize_field(stringify!($required), &$required)?;
                $(fields.serialize_field(stringify!($field), &$($wrap)?($field))?;)*
                fields.end()
            }
        }

        /// Missing fields get their defaults. Unknown fields and invalid settings are errors.
        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                #[derive(Deserialize)]
                #[serde(rename = $name, expecting = "a map of settings", deny_unknown_fields)]
                struct Fields {
                    $required: $required_form,
                    $(#[serde(default, deserialize_with = "present")] $field: Option<$form>,)*
                }

                let fields = Fields::deserialize(deserializer)?;
                let mut settings = Self::$new(fields.$required);
                $(if let Some(value) = fields.$field {
                    $(let $wrap(value) = value;)?
                    settings.$field = value;
                })*
                settings.check().map_err(de::Error::custom)?;
                Ok(settings)
            }
        }
    };
}

settings!(Config::joining(id: NodeId) as "Config" without waits_for_seat {
    founders: Founders as Founders,
    election_timeout: Duration,
    heartbeat_interval: Duration,
    stall_timeout: Duration,
    founding: Founding,
    strict_founding: bool,
    election_delay: Duration,
    leases: bool,
    clock_drift_ppm: u32,
    zones: ById<u32> as ById,
    log_regression: LogRegression,
    max_command_bytes: usize,
    max_append_bytes: usize,
    max_appends_in_flight: usize,
    max_bytes_in_flight: usize,
    max_uncommitted_bytes: usize,
    window_bytes: usize,
    max_committed_bytes: usize,
    max_reads: usize,
    max_outbox: usize,
    max_promotion_lag: u64,
    max_snapshot_bytes: usize,
    snapshot_chunk_bytes: usize,
});

settings!(MultiConfig::new(groups: Config) as "MultiConfig" {
    hibernate_after: Option<Duration>,
    max_groups: u32,
    max_beats: usize,
    max_unknown: usize,
    max_removed: usize,
});

fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<Option<T>, D::Error> {
    T::deserialize(from).map(Some)
}
