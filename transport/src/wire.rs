//! Messages as bytes.

use alloc::string::String;

use bytes::{Bytes, BytesMut};
use quorate_clocks::codec::Truncated;

use crate::Pieces;

/// The [`Wire::UPGRADE_ADVICE`] of Quorate's own protocols.
#[doc(hidden)]
pub const OLD_RELEASE_ADVICE: &str = "it runs a release of Quorate before 0.1.4. Upgrade all nodes \
    to 0.1.4 first, or stop all nodes and upgrade them together";

/// A message that can be written as bytes and read back.
///
/// The message defines its encoding: versioned, little-endian, and with one form for each value.
/// The transport adds frames, checksums and lengths. `decode` reads data from a peer: it must not
/// panic, and it must check every length against the bytes that are left before it allocates.
///
/// During a rolling upgrade, new nodes must speak the old version with old nodes. Such a message
/// sets [`OLDEST`](Self::OLDEST) and writes older versions in
/// [`encode_version`](Self::encode_version). The handshake picks the newest version that both nodes
/// support. A message with a single version needs neither.
///
/// [`encode`](Self::encode) writes only the body, and the receiver also needs the version and the
/// kind. [`encode_frame`](crate::encode_frame) sends all three. Without frames, use `to_bytes` and
/// `from_bytes`, which the messages of Raft and of bulk transfers have.
///
/// ```
/// use bytes::{Buf, BufMut, Bytes, BytesMut};
/// use quorate_transport::{Wire, WireError};
///
/// #[derive(Debug, PartialEq)]
/// struct Count(u32);
///
/// impl Wire for Count {
///     const VERSION: u8 = 1;
///
///     fn kind(&self) -> u8 {
///         0
///     }
///
///     fn encoded_len(&self) -> usize {
///         4
///     }
///
///     fn encode(&self, out: &mut BytesMut) {
///         out.put_u32_le(self.0);
///     }
///
///     fn decode(version: u8, kind: u8, mut body: Bytes) -> Result<Self, WireError> {
///         match (version, kind, body.remaining()) {
///             (1, 0, 4) => Ok(Self(body.get_u32_le())),
///             (1, 0, 5..) => Err(WireError::Trailing { left: body.remaining() - 4 }),
///             (1, 0, left) => Err(WireError::Truncated { needed: 4, left }),
///             (1, _, _) => Err(WireError::UnknownKind { kind, version }),
///             _ => Err(WireError::UnknownVersion { version, newest: 1 }),
///         }
///     }
/// }
///
/// let mut bytes = BytesMut::new();
/// Count(7).encode(&mut bytes);
/// assert_eq!(Count::decode(1, 0, bytes.freeze()), Ok(Count(7)));
/// ```
pub trait Wire: Sized {
    /// The version that [`encode`](Self::encode) writes. Sent in every frame.
    const VERSION: u8;

    /// The oldest version that this node offers in a handshake. It must read and write all
    /// versions from this one on.
    const OLDEST: u8 = Self::VERSION;

    /// What an operator should do about a peer that speaks only versions before
    /// [`OLDEST`](Self::OLDEST). A transport adds it to its refusal of that peer.
    const UPGRADE_ADVICE: &'static str = "upgrade the peer";

    /// The number of the message's kind. Sent in every frame.
    fn kind(&self) -> u8;

    /// The oldest version that has this message. Transports refuse to send it to a node with an
    /// older one: [`Refused::Unsupported`](crate::Refused::Unsupported). `OLDEST` by default.
    fn since(&self) -> u8 {
        Self::OLDEST
    }

    /// The number of bytes that [`encode`](Self::encode) appends.
    fn encoded_len(&self) -> usize;

    /// Appends the body to `out`.
    fn encode(&self, out: &mut BytesMut);

    /// Appends the body to `out` in `version`, which is one of `OLDEST..=VERSION`. Override it if
    /// there are several versions.
    fn encode_version(&self, version: u8, out: &mut BytesMut) {
        let _ = version;
        self.encode(out);
    }

    /// Appends the same bytes as [`encode_version`](Self::encode_version), but may share large
    /// payloads in place of copying them. Override it if there are such payloads, and pass them to
    /// [`Pieces::put_shared`].
    fn encode_pieces(&self, version: u8, out: &mut Pieces) {
        self.encode_version(version, out.buffer());
    }

    /// Reads a body. Payloads should be slices of `body`, not copies.
    fn decode(version: u8, kind: u8, body: Bytes) -> Result<Self, WireError>;

    /// The machine that the message is for, if several share a connection: see
    /// [`Tagged`](crate::Tagged). Sent in every frame. `0` by default.
    fn channel(&self) -> u8 {
        0
    }

    /// Reads the body of a frame for `channel`. Override it together with
    /// [`channel`](Self::channel).
    ///
    /// # Errors
    ///
    /// Those of [`decode`](Self::decode), and [`WireError::UnknownChannel`].
    fn decode_on(channel: u8, version: u8, kind: u8, body: Bytes) -> Result<Self, WireError> {
        match channel {
            0 => Self::decode(version, kind, body),
            _ => Err(WireError::UnknownChannel { channel }),
        }
    }
}

/// Why bytes are not a valid message.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum WireError {
    /// The bytes end within the message.
    #[error("the message ends early: the next field needs {needed} bytes, {left} are left")]
    Truncated { needed: usize, left: usize },
    /// More bytes follow the message.
    #[error("{left} bytes follow the end of the message")]
    Trailing { left: usize },
    /// That version has no message of that kind.
    #[error("version {version} has no message of kind {kind}")]
    UnknownKind { kind: u8, version: u8 },
    /// This node does not support the version.
    #[error(
        "version {version} is not supported, the newest here is {newest}; upgrade the older node"
    )]
    UnknownVersion { version: u8, newest: u8 },
    /// This node has no machine for that channel.
    #[error("this node has no machine for channel {channel}")]
    UnknownChannel { channel: u8 },
    /// A field has a value that is not allowed.
    #[error("{what}")]
    Invalid {
        /// The field, and its allowed values.
        what: String,
    },
}

#[doc(hidden)]
impl From<Truncated> for WireError {
    fn from(Truncated { needed, left, .. }: Truncated) -> Self {
        let needed = usize::try_from(needed).unwrap_or(usize::MAX);
        Self::Truncated { needed, left }
    }
}
