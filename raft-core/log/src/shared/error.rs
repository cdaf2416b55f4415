//! The errors of a shared log, besides those of the underlying [`Log`](crate::Log).

use std::path::PathBuf;

use bytes::TryGetError;
use quorate_clocks::NodeId;
use quorate_raft_core::Index;
use quorate_raft_core::multi::GroupId;
use thiserror::Error;

use super::HEADS_VERSION;
use crate::{ClaimError, OpenError, WriteError};

/// The log is intact, but its content is not that of a shared log.
#[derive(Debug, Error)]
pub(super) enum Malformed {
    #[error("it belongs to the single member {0}. Give the shared log its own directory")]
    SingleMember(NodeId),
    #[error(
        "entry {0} is not of a shared log. The directory may contain the log of a single member: \
         open it with `Log`"
    )]
    NoFrame(Index),
    #[error("the shared log lacks entry {0}")]
    MissingEntry(Index),
    #[error("the oldest segment is missing, and {0} needs it")]
    MissingStart(GroupId),
    #[error(
        "the shared log has version {0}, and this program reads up to version {HEADS_VERSION}. \
         Start the program that wrote it"
    )]
    UnknownVersion(u8),
    #[error("a write of {group} has unknown flags: {flags:#04x}")]
    UnknownFlags { group: GroupId, flags: u8 },
    #[error("truncated record: expected {} more bytes, found {}", .0.requested, .0.available)]
    Short(#[from] TryGetError),
    /// The error of decoding a membership or entries.
    #[error(transparent)]
    Wire(Box<dyn std::error::Error + Send + Sync>),
}

/// An error in reading the groups from an open log.
#[derive(Debug, Error)]
pub(super) enum LoadError {
    #[error(transparent)]
    Malformed(#[from] Malformed),
    #[error(transparent)]
    Claim(#[from] ClaimError),
}

impl LoadError {
    pub(super) fn in_directory(self, directory: PathBuf) -> OpenError {
        match self {
            // A failing disk says nothing about the content.
            Self::Claim(ClaimError::Write(WriteError::Io {
                doing,
                path,
                source,
            })) => OpenError::Io {
                doing,
                path,
                source,
            },
            Self::Claim(ClaimError::OtherMember { found, .. }) => {
                Self::from(Malformed::SingleMember(found)).in_directory(directory)
            }
            Self::Malformed(Malformed::MissingStart(_)) => OpenError::Corrupt {
                path: directory,
                offset: 0,
                what: self.to_string(),
                intact: Index::ZERO,
            },
            Self::Malformed(_) | Self::Claim(_) => OpenError::NotShared {
                path: directory,
                what: self.to_string(),
            },
        }
    }
}
