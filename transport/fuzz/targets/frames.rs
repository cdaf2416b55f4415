//! Splits a stream of frames in different ways. The result must be the same, and damage must be
//! detected.

use bytes::BytesMut;
use quorate_transport::{Frame, FrameDecoder, FrameError, Lane};

const MAX_BODY_BYTES: usize = 64;

/// Returns all frames before the first error, and the error.
fn frames<'a>(pieces: impl Iterator<Item = &'a [u8]>) -> (Vec<Frame>, Option<FrameError>) {
    let mut decoder = FrameDecoder::new(MAX_BODY_BYTES);
    let mut frames = Vec::new();
    for piece in pieces {
        decoder.push(piece);
        loop {
            match decoder.next_frame() {
                Ok(Some(frame)) => frames.push(frame),
                Ok(None) => break,
                Err(error) => return (frames, Some(error)),
            }
        }
    }
    (frames, None)
}

pub fn run(bytes: &[u8]) {
    let Some((&piece, stream)) = bytes.split_first() else {
        return;
    };
    let piece = usize::from(piece % 32) + 1;
    let (whole, error) = frames([stream].into_iter());
    assert_eq!(frames(stream.chunks(piece)), (whole, error));

    // Valid frames, then the same with one changed bit.
    let mut sent = Vec::new();
    let mut out = BytesMut::new();
    for body in stream.chunks(MAX_BODY_BYTES / 2) {
        let frame = Frame {
            version: body[0],
            channel: piece as u8,
            lane: Lane::from_byte(body[0] % 3).expect("a lane"),
            kind: body[body.len() - 1],
            body: body.to_vec().into(),
        };
        frame.encode(MAX_BODY_BYTES, &mut out).expect("it is short");
        sent.push(frame);
    }
    assert_eq!(frames(out.chunks(piece)), (sent.clone(), None));
    if let Some(byte) = out.get_mut(usize::from(bytes[0]) * 3) {
        *byte ^= 1 << (piece % 8);
        let (read, _) = frames(out.chunks(piece));
        assert!(
            read.len() < sent.len() && sent.starts_with(&read),
            "damage is noticed"
        );
    }
}
