//! A value in a file: its length, a checksum, and the value in MessagePack.
//!
//! The checksum begins with a salt above 0. So zeros and frames with another salt are invalid.

use std::io;

use bytes::Buf;
use serde::Serialize;
use serde::de::DeserializeOwned;

const HEAD_BYTES: usize = 8;

/// Replaces the content of `frame`.
pub fn encode(salt: u32, value: &impl Serialize, frame: &mut Vec<u8>) -> io::Result<()> {
    frame.resize(HEAD_BYTES, 0);
    rmp_serde::encode::write(frame, value).map_err(io::Error::other)?;
    let (head, body) = frame.split_at_mut(HEAD_BYTES);
    let fields = [body.len() as u32, checksum(salt, body)];
    head.copy_from_slice(fields.map(u32::to_be_bytes).as_flattened());
    Ok(())
}

/// Takes the next frame from `rest`. Returns `None` if that frame is incomplete or invalid.
pub fn decode<T: DeserializeOwned>(salt: u32, rest: &mut &[u8]) -> io::Result<Option<T>> {
    let (Ok(length), Ok(sum)) = (rest.try_get_u32(), rest.try_get_u32()) else {
        return Ok(None);
    };
    rest.split_off(..length as usize)
        .filter(|body| checksum(salt, body) == sum)
        .map(|body| rmp_serde::from_slice(body).map_err(io::Error::other))
        .transpose()
}

fn checksum(salt: u32, body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(salt);
    hasher.update(body);
    hasher.finalize()
}
