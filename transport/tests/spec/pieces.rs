//! Frames in pieces have the same bytes as frames in one buffer, and large payloads are not copied.

use std::io::IoSlice;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use proptest::prelude::*;
use quorate_test_kit::scaled;
use quorate_transport::{EncodeError, FrameDecoder, Lane, Pieces, Wire, WireError, encode_frame};

const MAX_BODY_BYTES: usize = 64 << 10;

/// Payloads, each after its length. Version 0 has two more bytes in front.
#[derive(Clone, Debug, PartialEq)]
struct Batch(Vec<Bytes>);

impl Wire for Batch {
    const VERSION: u8 = 1;
    const OLDEST: u8 = 0;

    fn kind(&self) -> u8 {
        5
    }

    fn encoded_len(&self) -> usize {
        self.0.iter().map(|payload| 4 + payload.len()).sum()
    }

    fn encode(&self, out: &mut BytesMut) {
        for payload in &self.0 {
            out.put_u32_le(payload.len() as u32);
            out.put_slice(payload);
        }
    }

    fn encode_version(&self, version: u8, out: &mut BytesMut) {
        if version == 0 {
            out.put_u16_le(0);
        }
        self.encode(out);
    }

    fn encode_pieces(&self, version: u8, out: &mut Pieces) {
        if version == 0 {
            out.buffer().put_u16_le(0);
        }
        for payload in &self.0 {
            out.buffer().put_u32_le(payload.len() as u32);
            out.put_shared(payload);
        }
    }

    fn decode(_: u8, _: u8, mut body: Bytes) -> Result<Self, WireError> {
        let mut payloads = Vec::new();
        while body.has_remaining() {
            let length = body.get_u32_le() as usize;
            payloads.push(body.split_to(length));
        }
        Ok(Self(payloads))
    }
}

fn batch() -> impl Strategy<Value = Batch> {
    let payload = prop_oneof![
        0_usize..50,
        2_000_usize..2_100,
        Just(2_048_usize),
        5_000_usize..9_000
    ]
    .prop_map(|length| Bytes::from(vec![length as u8; length]));
    prop::collection::vec(payload, 0..6).prop_map(Batch)
}

#[test]
fn a_large_payload_is_not_copied() {
    let small = Bytes::from(vec![1; 100]);
    let large = Bytes::from(vec![2; 10_000]);
    let mut out = Pieces::new();
    let batch = Batch(vec![small.clone(), large.clone(), small]);
    let frame = out.put_frame(&batch, 1, Lane::Log, MAX_BODY_BYTES);
    assert_eq!(frame, Ok(12 + 12 + 10_200));

    let mut slices = [IoSlice::new(&[]); 8];
    assert_eq!(out.chunks_vectored(&mut slices), 3);
    assert_eq!(slices[0].len(), 12 + 4 + 100 + 4);
    assert_eq!(slices[1].as_ptr_range(), large.as_ptr_range());
    assert_eq!(slices[2].len(), 104);

    // The payload is released as soon as it is consumed.
    drop(batch);
    assert!(!large.is_unique());
    out.advance(12 + 4 + 100 + 4 + 10_000);
    assert!(large.is_unique());
    assert_eq!(out.remaining(), 104);
}

#[test]
fn a_frame_that_is_too_large_leaves_nothing_behind() {
    let mut out = Pieces::new();
    let fits = Batch(vec![Bytes::from(vec![1; MAX_BODY_BYTES - 4])]);
    out.put_frame(&fits, 1, Lane::Bulk, MAX_BODY_BYTES).unwrap();
    let before = out.clone();
    let too_large = |version: u8| EncodeError::TooLarge {
        bytes: MAX_BODY_BYTES + 2 - usize::from(version),
        limit: MAX_BODY_BYTES,
    };
    // Version 0 is longer than `encoded_len` says.
    let result = out.put_frame(&fits, 0, Lane::Bulk, MAX_BODY_BYTES);
    assert_eq!(result, Err(too_large(0)));
    let larger = Batch(vec![Bytes::from(vec![1; MAX_BODY_BYTES - 3])]);
    let result = out.put_frame(&larger, 1, Lane::Bulk, MAX_BODY_BYTES);
    assert_eq!(result, Err(too_large(1)));
    assert_eq!(out.remaining(), before.remaining());
    let rest = |mut pieces: Pieces| pieces.copy_to_bytes(pieces.remaining());
    assert_eq!(rest(out), rest(before));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(scaled(128)))]

    #[test]
    fn pieces_are_the_same_bytes_however_they_are_taken(
        batches in prop::collection::vec((batch(), 0_u8..2), 0..5),
        takes in prop::collection::vec(1_usize..7_000, 1..20),
    ) {
        let mut out = Pieces::new();
        let mut expected = BytesMut::new();
        for (batch, version) in &batches {
            let whole = out.put_frame(batch, *version, Lane::Log, MAX_BODY_BYTES);
            let copied = encode_frame(batch, *version, 0, Lane::Log, MAX_BODY_BYTES, &mut expected);
            prop_assert_eq!(whole, copied);
        }
        let mut written = BytesMut::new();
        let mut takes = takes.into_iter().cycle();
        while out.has_remaining() {
            prop_assert_eq!(out.remaining(), expected.len() - written.len());
            let mut slices = [IoSlice::new(&[]); 3];
            let filled = out.chunks_vectored(&mut slices);
            prop_assert_eq!(&*slices[0], out.chunk());
            let offered: Vec<u8> = slices[..filled].iter().flat_map(|slice| slice.iter().copied()).collect();
            let taken = takes.next().unwrap().min(offered.len());
            written.extend_from_slice(&offered[..taken]);
            out.advance(taken);
        }
        prop_assert_eq!(&written, &expected);
        let again = Batch(vec![Bytes::from_static(b"again")]);
        out.put_frame(&again, 1, Lane::Log, MAX_BODY_BYTES).unwrap();
        let mut decoder = FrameDecoder::new(MAX_BODY_BYTES);
        decoder.push(&out.copy_to_bytes(out.remaining()));
        prop_assert_eq!(decoder.next_frame().unwrap().unwrap().decode(), Ok(again));
    }
}
