//! Which outcomes a store remembers, and for how long.

use core::time::Duration;

use thiserror::Error;

use super::limits::cut;

/// The outcome of an attempt, as the caller judges it.
///
/// | Class | Example | Had an effect? | Can a retry succeed? |
/// |---|---|---|---|
/// | [`Success`](Self::Success) | HTTP 200, 201 | yes | it must not run |
/// | [`Rejection`](Self::Rejection) | HTTP 400, 404, 422; not enough money | no | no |
/// | [`Transient`](Self::Transient) | HTTP 429, 503 before the work began | no | yes |
/// | [`Indeterminate`](Self::Indeterminate) | HTTP 500, a timeout of another service | maybe | maybe |
///
/// The [`Policy`] says what the store remembers of each class.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Class {
    /// The work is done.
    Success,
    /// The request was refused for good and had no effect.
    Rejection,
    /// The request was refused for the moment. It had no effect besides its recorded
    /// [steps](crate::KeyStore::step).
    Transient,
    /// The request may have had an effect. This ends the lease at once, so a retry need not wait
    /// for it to expire.
    Indeterminate,
}

/// What a store remembers of an outcome.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Remember {
    /// The response. Retries get [`Claim::Replay`](crate::Claim::Replay).
    Replay {
        /// Time from the completion on. It must be longer than clients retry.
        retain: Duration,
    },
    /// Only that the request ran. Retries get
    /// [`Claim::AlreadyApplied`](crate::Claim::AlreadyApplied). For responses that are large or
    /// secret.
    Applied {
        /// Time from the completion on. It must be longer than clients retry.
        retain: Duration,
    },
    /// The recorded [steps](crate::KeyStore::step). A retry runs at once and continues after them.
    Resume,
    /// Nothing: the key is free, also for another request.
    ///
    /// The key stays known, as with [`Resume`](Self::Resume), if the attempt recorded a step, if an
    /// earlier attempt is in doubt, or if the key is too old to run as a new one.
    Free,
    /// That the request is in doubt. Retries get [`Claim::TakeOver`](crate::Claim::TakeOver) at
    /// once.
    InDoubt,
}

/// What a store remembers, and for how long.
///
/// All replicas must have the same policy. A snapshot contains it.
///
/// ```
/// use core::time::Duration;
/// use quorate_idempotency::{KeyStore, Limits, Policy, Remember};
///
/// let day = Duration::from_secs(86_400);
/// let mut store = KeyStore::new(Limits::default());
/// // Replay every response, server errors too, as Stripe does.
/// store.set_policy(Policy {
///     indeterminate: Remember::Replay { retain: day },
///     ..Policy::default()
/// })?;
/// # Ok::<(), quorate_idempotency::PolicyError>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Policy {
    /// For [`Class::Success`]. Default: replay for 24 hours.
    pub success: Remember,
    /// For [`Class::Rejection`]. Default: replay for 24 hours.
    pub rejection: Remember,
    /// For [`Class::Transient`]. Default: resume.
    pub transient: Remember,
    /// For [`Class::Indeterminate`]. Default: in doubt.
    pub indeterminate: Remember,
    /// The lease of requests that do not [set one](crate::Request::lease). Default: 30 seconds.
    pub lease: Duration,
    /// How long the store knows a key whose last attempt did not complete, from the end of its
    /// lease on. During this time a retry learns that the request may have run. Default: 24 hours.
    pub abandoned: Duration,
    /// For keys that carry their [creation time](crate::Request::born_at): the age from which on an
    /// unknown key is refused as [`TooOld`](crate::Claim::TooOld). Younger keys are always
    /// remembered. Default: 24 hours.
    pub key_age: Duration,
    /// How far in the future the creation time of a key may be, because clocks are wrong.
    /// Default: 5 minutes.
    pub key_skew: Duration,
    /// What a full store does. Default: drop responses.
    pub pressure: Pressure,
}

/// What a store does when it is full and nothing in it has expired.
///
/// It never forgets a request that runs or is in doubt.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Pressure {
    /// Refuse new keys.
    Refuse,
    /// Forget responses of the same scope, the oldest and the acknowledged ones first, and remember
    /// only that their requests ran. If that is not enough, refuse new keys.
    ///
    /// The order is described in the module [`store`](crate::store#a-full-store).
    DropResponses,
}

impl Default for Policy {
    fn default() -> Self {
        const DAY: Duration = Duration::from_secs(24 * 60 * 60);
        Self {
            success: Remember::Replay { retain: DAY },
            rejection: Remember::Replay { retain: DAY },
            transient: Remember::Resume,
            indeterminate: Remember::InDoubt,
            lease: Duration::from_secs(30),
            abandoned: DAY,
            key_age: DAY,
            key_skew: Duration::from_secs(5 * 60),
            pressure: Pressure::DropResponses,
        }
    }
}

impl Policy {
    /// What the store remembers of this class.
    pub const fn of(&self, class: Class) -> Remember {
        match class {
            Class::Success => self.success,
            Class::Rejection => self.rejection,
            Class::Transient => self.transient,
            Class::Indeterminate => self.indeterminate,
        }
    }

    /// Checks the policy, and cuts each duration to the longest that fits a snapshot.
    pub(crate) fn checked(self) -> Result<Self, PolicyError> {
        let checked = Self {
            success: self.success.checked(Class::Success)?,
            rejection: self.rejection.checked(Class::Rejection)?,
            transient: self.transient.checked(Class::Transient)?,
            indeterminate: self.indeterminate.checked(Class::Indeterminate)?,
            lease: cut(self.lease),
            abandoned: cut(self.abandoned),
            key_age: cut(self.key_age),
            key_skew: cut(self.key_skew),
            pressure: self.pressure,
        };
        if let Remember::Resume | Remember::Free | Remember::InDoubt = self.success {
            return Err(PolicyError::SuccessRunsAgain);
        }
        if self.lease.is_zero() {
            return Err(PolicyError::ZeroLease);
        }
        Ok(checked)
    }
}

impl Remember {
    fn checked(self, class: Class) -> Result<Self, PolicyError> {
        Ok(match self {
            Self::Replay { retain } | Self::Applied { retain } if retain.is_zero() => {
                return Err(PolicyError::ZeroRetain { class });
            }
            Self::Replay { retain } => Self::Replay {
                retain: cut(retain),
            },
            Self::Applied { retain } => Self::Applied {
                retain: cut(retain),
            },
            Self::Resume | Self::Free | Self::InDoubt => self,
        })
    }
}

/// Why [`KeyStore::set_policy`](crate::KeyStore::set_policy) refused a policy. The earlier policy
/// stays.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum PolicyError {
    /// The next retry would run the request again.
    #[error(
        "`retain` is zero for `Class::{class:?}`; set it to the longest time that clients retry"
    )]
    ZeroRetain { class: Class },
    #[error("`Policy::success` would run a successful request again; use `Replay` or `Applied`")]
    SuccessRunsAgain,
    #[error("`Policy::lease` is zero; set the time after which another request may take over")]
    ZeroLease,
}
