//! The fencing tokens of leases that have ended.

use std::collections::BTreeMap;

use imbl::{OrdMap, OrdSet};
use quorate_leases::FencingToken;

use super::digest::{Hash, Sum};

/// The last token of each lease that has ended and was not granted again.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct EndedLeases {
    by_name: OrdMap<String, FencingToken>,
    by_token: OrdSet<(FencingToken, String)>,
    sum: Sum,
}

impl EndedLeases {
    pub(super) fn restore(by_name: BTreeMap<String, FencingToken>) -> Self {
        let by_token = by_name.iter().map(|(name, token)| (*token, name.clone()));
        let hashes = by_name.iter();
        let hashes = hashes.map(|(name, token)| Hash::of_ended_lease(name, *token));
        Self {
            sum: hashes.collect(),
            by_token: by_token.collect(),
            by_name: by_name.into(),
        }
    }

    /// Forgets the oldest token if there are more than `max`.
    pub(super) fn insert(&mut self, name: String, token: FencingToken, max: usize) {
        self.remove(&name);
        self.sum
            .replace(None, Some(Hash::of_ended_lease(&name, token)));
        self.by_token.insert((token, name.clone()));
        self.by_name.insert(name, token);
        if self.by_name.len() > max
            && let Some((_, oldest)) = self.by_token.get_min().cloned()
        {
            self.remove(&oldest);
        }
    }

    pub(super) fn remove(&mut self, name: &str) {
        if let Some((name, token)) = self.by_name.remove_with_key(name) {
            self.sum
                .replace(Some(Hash::of_ended_lease(&name, token)), None);
            self.by_token.remove(&(token, name));
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<FencingToken> {
        self.by_name.get(name).copied()
    }

    /// The lease whose last token this is.
    pub(super) fn name_of(&self, token: FencingToken) -> Option<&String> {
        let (found, name) = self.by_token.range((token, String::new())..).next()?;
        (*found == token).then_some(name)
    }

    pub(super) fn sum(&self) -> Sum {
        self.sum
    }

    pub(super) fn by_name(&self) -> &OrdMap<String, FencingToken> {
        &self.by_name
    }
}
