//! The first bytes that each side of a connection for calls sends.
//!
//! ```text
//!  0       8        9     10    11          12        28       29        30      52     56
//!  | magic | layout | min | max | group = 2 | cluster | client | verdict | zeros | crc32 |
//! ```
//!
//! The first 28 bytes and the checksum are those of a [`Hello`]. So a node without calls refuses
//! the unknown group, and logs that it needs an upgrade.

use bytes::{Buf, BufMut};
use quorate_transport::{HELLO_BYTES, Hello, HelloError};

use super::Origin;
use crate::handshake::HandshakeError;

const MAGIC_AND_LAYOUT: &[u8; 9] = b"quorate\n\x01";
const GROUP: u8 = 2;
/// The versions of the messages after the hello. Earlier ones have no probes.
const OLDEST: u8 = 2;
const VERSION: u8 = 2;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct CallHello {
    min_version: u8,
    max_version: u8,
    pub(super) cluster: u128,
    /// What the sender claims to be. It chooses a quota, and grants no permission.
    pub(super) claim: Origin,
    /// Only the node's hello has another verdict than `Accepted`.
    pub(super) verdict: Verdict,
}

/// Whether the node takes a connection.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Verdict {
    Accepted = 0,
    NotServing = 1,
    Full = 2,
    /// Also stands for the verdicts of later versions.
    Forbidden = 3,
}

impl CallHello {
    pub(crate) const fn new(cluster: u128, claim: Origin) -> Self {
        Self {
            min_version: OLDEST,
            max_version: VERSION,
            cluster,
            claim,
            verdict: Verdict::Accepted,
        }
    }

    /// The hello with which a node answers.
    pub(super) const fn answer(cluster: u128, verdict: Verdict) -> Self {
        let mut hello = Self::new(cluster, Origin::Node);
        hello.verdict = verdict;
        hello
    }

    pub(crate) fn encode(&self) -> [u8; HELLO_BYTES] {
        let mut hello = [0; HELLO_BYTES];
        let (covered, mut checksum) = hello.split_at_mut(HELLO_BYTES - 4);
        let mut fields = &mut *covered;
        fields.put_slice(MAGIC_AND_LAYOUT);
        fields.put_slice(&[self.min_version, self.max_version, GROUP]);
        fields.put_u128_le(self.cluster);
        fields.put_u8(match self.claim {
            Origin::Node => 0,
            Origin::Client => 1,
            Origin::Admin => 2,
        });
        fields.put_u8(self.verdict as u8);
        checksum.put_u32_le(crc32fast::hash(covered));
        hello
    }

    /// A full node answers without its runtime for calls, which may be blocked.
    pub(crate) fn has_room(&self) -> bool {
        self.verdict != Verdict::Full
    }

    /// Returns `None` for all bytes but an intact hello for calls.
    pub(crate) fn decode(bytes: &[u8; HELLO_BYTES]) -> Option<Self> {
        // `Hello` checks the group after the magic number, the layout and the checksum.
        if Hello::decode(bytes) != Err(HelloError::UnknownGroup { group: GROUP }) {
            return None;
        }
        let mut fields = bytes.get(MAGIC_AND_LAYOUT.len()..)?;
        let min = fields.get_u8();
        let max = fields.get_u8();
        let _group = fields.get_u8();
        Some(Self {
            min_version: min,
            max_version: max,
            cluster: fields.get_u128_le(),
            claim: match fields.get_u8() {
                0 => Origin::Node,
                2 => Origin::Admin,
                _ => Origin::Client,
            },
            verdict: match fields.get_u8() {
                0 => Verdict::Accepted,
                1 => Verdict::NotServing,
                2 => Verdict::Full,
                _ => Verdict::Forbidden,
            },
        })
    }

    /// Checks that the sender has the cluster of `own`, and a version in common with it.
    pub(super) fn verify(&self, own: &Self) -> Result<(), HandshakeError> {
        if self.cluster != own.cluster {
            return Err(HelloError::WrongCluster {
                expected: own.cluster,
                found: self.cluster,
            }
            .into());
        }
        if self.max_version < OLDEST {
            return Err(HandshakeError::NoProbes);
        }
        let theirs = self.min_version..=self.max_version;
        let ours = OLDEST..=VERSION;
        if !ours.clone().any(|version| theirs.contains(&version)) {
            return Err(HelloError::NoCommonVersion { ours, theirs }.into());
        }
        Ok(())
    }
}
