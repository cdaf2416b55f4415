//! The serde forms that are not derived. [`wire`](crate::wire#serde) documents them.

mod encoded;
mod founders;
mod settings;

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use quorate_clocks::NodeId;
use serde::de::{Error, Unexpected};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{Contact, Membership, QuorumSet};

/// Writes a membership inside a status, where people read it.
pub(crate) fn readable<S: Serializer>(
    members: &Membership,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Members<'a> {
        voters: Vec<NodeId>,
        outgoing: Option<Vec<NodeId>>,
        learners: &'a [NodeId],
        witnesses: &'a [NodeId],
        contacts: ById<&'a Contact>,
    }

    let contacts = members.contacts().iter();
    let members = Members {
        voters: members.voters().members(),
        outgoing: members.outgoing().map(QuorumSet::members),
        learners: members.learners(),
        witnesses: members.witnesses(),
        contacts: ById(contacts.map(|(id, contact)| (*id, contact)).collect()),
    };
    members.serialize(serializer)
}

/// A map whose keys are ids as text. Numeric keys fail in TOML, and in JSON inside a tagged enum.
#[derive(Default)]
struct ById<T>(BTreeMap<NodeId, T>);

impl<T: Serialize> Serialize for ById<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(id, value)| (id.0.to_string(), value)))
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for ById<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let parse = |(key, value): (String, T)| match key.parse() {
            Ok(id) => Ok((NodeId(id), value)),
            Err(_) => Err(Error::invalid_value(
                Unexpected::Str(&key),
                &"a node id, such as \"3\"",
            )),
        };
        let map = BTreeMap::deserialize(deserializer)?;
        map.into_iter()
            .map(parse)
            .collect::<Result<_, _>>()
            .map(Self)
    }
}
