//! The initial members, as people write them in a settings file.

use alloc::vec::Vec;

use quorate_clocks::NodeId;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use super::ById;
use crate::membership::quorum::{MAX_DEPTH, Part, Who};
use crate::{Membership, MembershipError, QuorumSet};

pub(super) struct Founders(pub(super) Membership);

#[derive(Default, Deserialize, Serialize)]
#[serde(rename = "Founders", default, deny_unknown_fields)]
#[serde(expecting = "the initial members, such as {\"voters\": [1, 2, 3]}")]
struct Fields {
    voters: Vec<NodeId>,
    weights: ById<u32>,
    groups: Vec<Group<Group<Group<TooDeep>>>>,
    learners: Vec<NodeId>,
    witnesses: Vec<NodeId>,
}

const _: () = assert!(
    MAX_DEPTH == 4,
    "`Fields::groups` has one type for each level"
);

/// Each level has its own type. A recursive type would let the input overflow the stack.
#[derive(Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
struct Group<G> {
    weight: u32,
    voters: Vec<NodeId>,
    /// Only those other than 1 are written.
    weights: ById<u32>,
    groups: Vec<G>,
}

impl<G> Default for Group<G> {
    fn default() -> Self {
        Self {
            weight: 1,
            voters: Vec::new(),
            weights: ById::default(),
            groups: Vec::new(),
        }
    }
}

/// Any group below the last level.
#[derive(Deserialize, Serialize)]
struct TooDeep {}

/// A set of voters with its weight.
trait Level {
    fn of(set: &QuorumSet, weight: u32) -> Self;
    fn build<E: de::Error>(self) -> Result<(QuorumSet, u32), E>;
}

impl<G: Level> Level for Group<G> {
    fn of(set: &QuorumSet, weight: u32) -> Self {
        let mut group = Self {
            weight,
            ..Self::default()
        };
        for part in &set.parts {
            match &part.who {
                Who::Member(id) => {
                    group.voters.push(*id);
                    if part.weight != 1 {
                        group.weights.0.insert(*id, part.weight);
                    }
                }
                Who::Group(set) => group.groups.push(G::of(set, part.weight)),
            }
        }
        group
    }

    fn build<E: de::Error>(mut self) -> Result<(QuorumSet, u32), E> {
        let mut parts = Vec::new();
        for id in self.voters {
            let weight = self.weights.0.remove(&id).unwrap_or(1);
            let who = Who::Member(id);
            parts.push(Part { weight, who });
        }
        if let Some(id) = self.weights.0.keys().next() {
            return Err(E::custom(format_args!(
                "{id} is in `weights`, but not in the `voters` beside them"
            )));
        }
        for group in self.groups {
            let (set, weight) = group.build()?;
            let who = Who::Group(set);
            parts.push(Part { weight, who });
        }
        let set = QuorumSet::of(parts.into_iter()).map_err(E::custom)?;
        Ok((set, self.weight))
    }
}

impl Level for TooDeep {
    fn of(_: &QuorumSet, _: u32) -> Self {
        Self {}
    }

    fn build<E: de::Error>(self) -> Result<(QuorumSet, u32), E> {
        Err(E::custom(MembershipError::TooDeep))
    }
}

impl Serialize for Founders {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let members = &self.0;
        if members.is_joint() || !members.records().is_empty() {
            return Err(ser::Error::custom(
                "`founders` is joint, or has the records of a running cluster; build it with \
                 `Membership::new`",
            ));
        }
        let all = Group::of(members.voters(), 1);
        let fields = Fields {
            voters: all.voters,
            weights: all.weights,
            groups: all.groups,
            learners: members.learners().to_vec(),
            witnesses: members.witnesses().to_vec(),
        };
        fields.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Founders {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let fields = Fields::deserialize(deserializer)?;
        let all = Group {
            weight: 1,
            voters: fields.voters,
            weights: fields.weights,
            groups: fields.groups,
        };
        let (voters, _) = all.build()?;
        Membership::new(voters)
            .with_learners(fields.learners)
            .and_then(|members| members.with_witnesses(fields.witnesses))
            .map(Self)
            .map_err(de::Error::custom)
    }
}
