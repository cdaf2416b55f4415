//! Encodes and decodes simulated messages.

use alloc::string::String;
use alloc::{format, string::ToString};
use core::fmt::Debug;

use quorate_transport::{
    EncodeError, FRAME_HEADER_BYTES, Frame, FrameDecoder, Lane, Wire, encode_frame,
};

use crate::Damage;

/// Sends each message through its real encoding. Use it in
/// [`Process::carry`](crate::Process::carry) and [`Process::damaged`](crate::Process::damaged).
///
/// Without it, a simulation does not test the code that encodes, frames and decodes messages.
///
/// ```
/// use bytes::{Buf, BufMut, Bytes, BytesMut};
/// use quorate_sim::{Codec, Damage};
/// use quorate_transport::{Wire, WireError};
///
/// #[derive(Clone, Debug, PartialEq)]
/// struct Count(u32);
///
/// impl Wire for Count {
///     const VERSION: u8 = 1;
///     fn kind(&self) -> u8 { 0 }
///     fn encoded_len(&self) -> usize { 4 }
///     fn encode(&self, out: &mut BytesMut) { out.put_u32_le(self.0) }
///     fn decode(_: u8, _: u8, mut body: Bytes) -> Result<Self, WireError> {
///         match body.len() {
///             4 => Ok(Self(body.get_u32_le())),
///             left => Err(WireError::Trailing { left }),
///         }
///     }
/// }
///
/// let mut codec = Codec::new(1 << 20);
/// assert_eq!(codec.carry(&Count(7), Count::VERSION), Ok(Count(7)));
/// // The checksum of the frame detects the damage.
/// assert_eq!(codec.damaged(&Count(7), Count::VERSION, Damage::new(1)), None);
/// ```
#[derive(Clone, Debug)]
pub struct Codec {
    max_body_bytes: usize,
    /// Reuses its buffer for every message.
    decoder: FrameDecoder,
}

impl Codec {
    /// A codec for messages whose encoded body has at most `max_body_bytes` bytes.
    pub fn new(max_body_bytes: usize) -> Self {
        Self {
            max_body_bytes,
            decoder: FrameDecoder::new(max_body_bytes),
        }
    }

    /// Encodes the message in this version, frames it, decodes it, and returns the result.
    ///
    /// # Errors
    ///
    /// Describes the problem if the message is too large or cannot be decoded, if `encoded_len` is
    /// wrong, or if the newest version decodes to a different message.
    pub fn carry<M: Wire + Debug + PartialEq>(
        &mut self,
        message: &M,
        version: u8,
    ) -> Result<M, String> {
        let buffer = self.decoder.read_buffer();
        let sent = encode(message, version, self.max_body_bytes, buffer);
        let len = sent.map_err(|error| format!("cannot encode {message:?}: {error}"))?;
        let expected = FRAME_HEADER_BYTES + message.encoded_len();
        if version == M::VERSION && len != expected {
            return Err(format!(
                "the frame of {message:?} has {len} bytes, but `encoded_len` promises {expected}"
            ));
        }
        let frame = self.decoder.next_frame();
        let arrived = frame.map_err(|error| error.to_string()).and_then(read);
        match arrived {
            Ok(Some(arrived)) if version != M::VERSION || arrived == *message => Ok(arrived),
            Ok(Some(other)) => Err(format!("{message:?} was decoded as {other:?}")),
            Ok(None) => Err(format!("the frame of {message:?} is incomplete")),
            Err(error) => Err(format!("cannot decode {message:?}: {error}")),
        }
    }

    /// The message that the receiver decodes from damaged bytes. `None` if the codec detects the
    /// damage.
    pub fn damaged<M: Wire>(&self, message: &M, version: u8, damage: Damage) -> Option<M> {
        let mut decoder = FrameDecoder::new(self.max_body_bytes);
        let buffer = decoder.read_buffer();
        encode(message, version, self.max_body_bytes, buffer).ok()?;
        damage.apply(buffer);
        decoder.next_frame().ok()??.decode().ok()
    }
}

fn encode<M: Wire>(
    message: &M,
    version: u8,
    max_body_bytes: usize,
    out: &mut bytes::BytesMut,
) -> Result<usize, EncodeError> {
    // The lane does not change the encoding of the message.
    let channel = message.channel();
    let lane = Lane::Log;
    encode_frame(message, version, channel, lane, max_body_bytes, out)
}

fn read<M: Wire>(frame: Option<Frame>) -> Result<Option<M>, String> {
    let message = frame.map(Frame::decode);
    message.transpose().map_err(|error| error.to_string())
}
