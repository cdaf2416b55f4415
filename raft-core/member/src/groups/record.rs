//! The metadata that a host saves with each copy: format u8 = 1, then a [`Record`] as MessagePack.

use bytes::Bytes;
use quorate_raft_node::NodeId;
use serde::{Deserialize, Serialize};

use crate::codec;

const FORMAT: u8 = 1;

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(super) struct Record {
    /// The host that has this copy.
    pub(super) host: NodeId,
    pub(super) birth: Birth,
    /// Only on the first host, until it has added the others.
    pub(super) is_creating: bool,
    /// Only for a copy that replaces a lost one: the addresses at which it asks for its place.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) joins_at: Vec<String>,
}

/// The call that has created a group. It tells two groups with the same id apart. A cluster id
/// cannot: it comes later, and a recovery changes it.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(super) struct Birth {
    pub(super) random: u64,
    pub(super) hosts: Vec<NodeId>,
}

impl Record {
    pub(super) fn encode(&self) -> Bytes {
        codec::write_own(vec![FORMAT], self).into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        codec::read_own(bytes.strip_prefix(&[FORMAT])?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_has_these_bytes() {
        let bytes = b"\x01\x83\xa4host\x01\xa5birth\x82\xa6random\x07\
            \xa5hosts\x92\x01\x02\xabis_creating\xc3";
        let random = 7;
        let hosts = vec![NodeId(1), NodeId(2)];
        let mut record = Record {
            host: NodeId(1),
            birth: Birth { random, hosts },
            is_creating: true,
            joins_at: Vec::new(),
        };
        assert_eq!(record.encode(), bytes[..]);
        assert_eq!(Record::decode(bytes), Some(record.clone()));
        assert_eq!(Record::decode(&[b"\x02", &bytes[1..]].concat()), None);
        record.joins_at.push("a:1".to_owned());
        let bytes = [b"\x01\x84", &bytes[2..], b"\xa8joins_at\x91\xa3a:1"].concat();
        assert_eq!(record.encode(), bytes);
    }
}
