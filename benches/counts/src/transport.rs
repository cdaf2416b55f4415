//! Frames, and a message inside one process.

use std::hint::black_box;

use bytes::BytesMut;
use quorate_benches::inputs::frame;
use quorate_clocks::NodeId;
use quorate_transport::{FRAME_BODY_LIMIT_BYTES, FrameDecoder, Lane, Memory, Transmit, Transport};

use super::Paths;

pub(crate) fn count(paths: &mut Paths) {
    let frame = frame();
    let mut out = BytesMut::with_capacity(1 << 10);
    paths.count("transport: Frame::encode, 256 B", 1_000, || {
        out.clear();
        black_box(&frame).encode(FRAME_BODY_LIMIT_BYTES, &mut out)
    });
    let mut decoder = FrameDecoder::new(FRAME_BODY_LIMIT_BYTES);
    paths.count("transport: FrameDecoder, 256 B", 1_000, || {
        decoder.push(black_box(&out));
        decoder.next_frame()
    });
    let mut mesh = Memory::mesh([NodeId(1), NodeId(2)], 16);
    paths.count("transport: Memory, one message", 1_000, || {
        let (first, rest) = mesh.split_at_mut(1);
        let transmit = Transmit {
            to: NodeId(2),
            lane: Lane::Log,
            message: 7_u64,
        };
        first[0].send(transmit).expect("the queue has room");
        rest[0].try_recv()
    });
}
