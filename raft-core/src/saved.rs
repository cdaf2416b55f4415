//! Encodes the state of a [`Raft`](crate::Raft): all of it for a
//! [`Recording`](crate::recording::Recording), and the small part that a sleeping group keeps in
//! memory.
//!
//! Each module names the fields of its types once, with [`saved!`]. The encoder and the decoder are
//! generated from that list, so a forgotten field does not compile.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut, TryGetError};
use quorate_clocks::codec::Reader;
use quorate_clocks::{Instant, NodeId, SplitMix64};
use quorate_transport::{Lane, Receipt, Transmit, Wire, WireError, Write};

use crate::entries::Batch;
use crate::queue::Queue;
use crate::uncompared::Uncompared;
use crate::wire::{
    decode_entries, encode_entries, encode_membership, invalid, put_varint, take_membership,
    take_varint,
};
use crate::{
    ClusterId, DiskId, Entries, Index, Membership, MembershipError, Message, ProposeTicket,
    QuorumSet, ReadTicket, Term,
};

/// A part of a state. Each takes at least one byte, so the length of the input bounds the length of
/// every list.
pub(crate) trait Saved: Sized {
    fn save(&self, out: &mut impl Target);
    fn load(from: &mut impl Source) -> Result<Self, WireError>;
}

/// Where a state is saved: a [`BytesMut`] stores a number in eight bytes, [`Packed`] in as few as
/// possible.
pub(crate) trait Target {
    fn number(&mut self, value: u64);
    fn bytes(&mut self) -> &mut BytesMut;
}

impl Target for BytesMut {
    fn number(&mut self, value: u64) {
        self.put_u64_le(value);
    }

    fn bytes(&mut self) -> &mut BytesMut {
        self
    }
}

/// Stores numbers as varints.
pub(crate) struct Packed(pub(crate) BytesMut);

impl Target for Packed {
    fn number(&mut self, value: u64) {
        put_varint(value, &mut self.0);
    }

    fn bytes(&mut self) -> &mut BytesMut {
        &mut self.0
    }
}

/// Where a state is loaded from: [`Bytes`] that were saved to a [`BytesMut`], or a [`Reader`] of
/// [`Packed`] bytes.
pub(crate) trait Source {
    fn number(&mut self) -> Result<u64, WireError>;
    fn byte(&mut self) -> Result<u8, WireError>;
    /// Takes a part that borrows nothing from the source.
    fn read<T>(
        &mut self,
        decode: impl FnOnce(&mut Reader<'_>) -> Result<T, WireError>,
    ) -> Result<T, WireError>;
    /// Takes a part that has a codec of its own.
    fn part<T>(
        &mut self,
        decode: impl FnOnce(&mut Bytes) -> Result<T, WireError>,
    ) -> Result<T, WireError>;
}

impl Source for Bytes {
    fn number(&mut self) -> Result<u64, WireError> {
        self.try_get_u64_le().map_err(truncated)
    }

    fn byte(&mut self) -> Result<u8, WireError> {
        self.try_get_u8().map_err(truncated)
    }

    fn read<T>(
        &mut self,
        decode: impl FnOnce(&mut Reader<'_>) -> Result<T, WireError>,
    ) -> Result<T, WireError> {
        let mut reader = Reader::new(self);
        let part = decode(&mut reader)?;
        let taken = reader.position();
        self.advance(taken);
        Ok(part)
    }

    fn part<T>(
        &mut self,
        decode: impl FnOnce(&mut Self) -> Result<T, WireError>,
    ) -> Result<T, WireError> {
        decode(self)
    }
}

impl Source for Reader<'_> {
    fn number(&mut self) -> Result<u64, WireError> {
        take_varint(self)
    }

    fn byte(&mut self) -> Result<u8, WireError> {
        Ok(self.u8()?)
    }

    fn read<T>(
        &mut self,
        decode: impl FnOnce(&mut Reader<'_>) -> Result<T, WireError>,
    ) -> Result<T, WireError> {
        decode(self)
    }

    fn part<T>(
        &mut self,
        decode: impl FnOnce(&mut Bytes) -> Result<T, WireError>,
    ) -> Result<T, WireError> {
        let mut rest = Bytes::copy_from_slice(self.rest());
        let part = decode(&mut rest)?;
        self.bytes((self.rest().len() - rest.len()) as u64)?;
        Ok(part)
    }
}

fn truncated(error: TryGetError) -> WireError {
    WireError::Truncated {
        needed: error.requested,
        left: error.available,
    }
}

/// Names the fields of a type, or its variants with a number for each.
macro_rules! saved {
    (struct $name:ident { $($field:ident),* $(,)? }) => {
        impl $crate::saved::Saved for $name {
            fn save(&self, out: &mut impl $crate::saved::Target) {
                $($crate::saved::Saved::save(&self.$field, out);)*
            }

            fn load(
                from: &mut impl $crate::saved::Source,
            ) -> Result<Self, quorate_transport::WireError> {
                Ok(Self { $($field: $crate::saved::Saved::load(from)?),* })
            }
        }
    };
    (enum $name:ident { $(
        $number:literal => $variant:ident $({ $($field:ident),* })? $(( $($part:ident),* ))?
    ),* $(,)? }) => {
        impl $crate::saved::Saved for $name {
            fn save(&self, out: &mut impl $crate::saved::Target) {
                match self {
                    $(Self::$variant $({ $($field),* })? $(( $($part),* ))? => {
                        <u8 as $crate::saved::Saved>::save(&$number, out);
                        $($($crate::saved::Saved::save($field, out);)*)?
                        $($($crate::saved::Saved::save($part, out);)*)?
                    })*
                }
            }

            fn load(
                from: &mut impl $crate::saved::Source,
            ) -> Result<Self, quorate_transport::WireError> {
                match <u8 as $crate::saved::Saved>::load(from)? {
                    $($number => {
                        $($(let $field = $crate::saved::Saved::load(from)?;)*)?
                        $($(let $part = $crate::saved::Saved::load(from)?;)*)?
                        Ok(Self::$variant $({ $($field),* })? $(( $($part),* ))?)
                    })*
                    other => Err($crate::saved::unknown(stringify!($name), other)),
                }
            }
        }
    };
}
pub(crate) use saved;

pub(crate) fn unknown(name: &str, number: u8) -> WireError {
    let what = format!("{name} has no variant {number}");
    WireError::Invalid { what }
}

impl Saved for u8 {
    fn save(&self, out: &mut impl Target) {
        out.bytes().put_u8(*self);
    }

    fn load(from: &mut impl Source) -> Result<Self, WireError> {
        from.byte()
    }
}

impl Saved for u32 {
    fn save(&self, out: &mut impl Target) {
        out.bytes().put_u32_le(*self);
    }

    fn load(from: &mut impl Source) -> Result<Self, WireError> {
        from.read(|from| Ok(from.u32()?))
    }
}

/// Types that are a number.
macro_rules! numbers {
    ($($type:ty: $save:expr, $load:expr;)*) => {$(
        impl Saved for $type {
            fn save(&self, out: &mut impl Target) {
                let save: fn(&Self) -> u64 = $save;
                out.number(save(self));
            }

            fn load(from: &mut impl Source) -> Result<Self, WireError> {
                from.number().map($load)
            }
        }
    )*};
}

numbers! {
    u64: |number| *number, |number| number;
    usize: |size| *size as u64, |size| Self::try_from(size).unwrap_or(Self::MAX);
    Index: |index| index.0, Index;
    Term: |term| term.0, Term;
    NodeId: |id| id.0, NodeId;
    Receipt: |receipt| receipt.0, Receipt;
    ReadTicket: |ticket| ticket.0, ReadTicket;
    ProposeTicket: |ticket| ticket.0, ProposeTicket;
    Instant: |at| at.as_nanos(), Self::from_nanos;
    Duration: |span| u64::try_from(span.as_nanos()).unwrap_or(u64::MAX), Self::from_nanos;
    SplitMix64: SplitMix64::seed, Self::new;
}

impl Saved for bool {
    fn save(&self, out: &mut impl Target) {
        u8::from(*self).save(out);
    }

    fn load(from: &mut impl Source) -> Result<Self, WireError> {
        match u8::load(from)? {
            0 => Ok(false),
            1 => Ok(true),
            other => Err(unknown("bool", other)),
        }
    }
}

impl Saved for Lane {
    fn save(&self, out: &mut impl Target) {
        self.to_byte().save(out);
    }

    fn load(from: &mut impl Source) -> Result<Self, WireError> {
        let byte = u8::load(from)?;
        Self::from_byte(byte).ok_or_else(|| unknown("Lane", byte))
    }
}

impl Saved for u128 {
    fn save(&self, out: &mut impl Target) {
        out.bytes().put_u128_le(*self);
    }

    fn load(from: &mut impl Source) -> Result<Self, WireError> {
        from.read(|from| Ok(from.u128()?))
    }
}

impl Saved for DiskId {
    fn save(&self, out: &mut impl Target) {
        self.0.save(out);
    }

    fn load(from: &mut impl Source) -> Result<Self, WireError> {
        u128::load(from).map(Self)
    }
}

impl Saved for ClusterId {
    fn save(&self, out: &mut impl Target) {
        self.0.save(out);
    }

    fn load(from: &mut impl Source) -> Result<Self, WireError> {
        u128::load(from).map(Self)
    }
}

impl Saved for String {
    fn save(&self, out: &mut impl Target) {
        self.len().save(out);
        out.bytes().put_slice(self.as_bytes());
    }

    fn load(from: &mut impl Source) -> Result<Self, WireError> {
        let len = from.number()?;
        let text = from.read(|from| Ok(from.bytes(len)?.to_vec()))?;
        Self::from_utf8(text).map_err(|_| invalid("a text is not UTF-8".into()))
    }
}

impl Saved for Bytes {
    fn save(&self, out: &mut impl Target) {
        self.len().save(out);
        out.bytes().put_slice(self);
    }

    fn load(from: &mut impl Source) -> Result<Self, WireError> {
        let needed = usize::load(from)?;
        from.part(|bytes| match bytes.remaining() {
            left if left < needed => Err(WireError::Truncated { needed, left }),
            _ => Ok(bytes.split_to(needed)),
        })
    }
}

impl<T: Saved> Saved for Option<T> {
    fn save(&self, out: &mut impl Target) {
        self.is_some().save(out);
        if let Some(some) = self {
            some.save(out);
        }
    }

    fn load(from: &mut impl Source) -> Result<Self, WireError> {
        bool::load(from)?.then(|| T::load(from)).transpose()
    }
}

impl<T: Saved> Saved for Box<T> {
    fn save(&self, out: &mut impl Target) {
        T::save(self, out);
    }

    fn load(from: &mut impl Source) -> Result<Self, WireError> {
        T::load(from).map(Self::new)
    }
}

/// The length, then each item. Loading allocates as it goes, since the length may be wrong.
macro_rules! list {
    ($($list:ident),*) => {$(
        impl<T: Saved> Saved for $list<T> {
            fn save(&self, out: &mut impl Target) {
                self.len().save(out);
                for one in self.iter() {
                    one.save(out);
                }
            }

            fn load(from: &mut impl Source) -> Result<Self, WireError> {
                (0..usize::load(from)?).map(|_| T::load(from)).collect()
            }
        }
    )*};
}

list!(Vec, VecDeque, Queue);

impl<T: Saved + Ord> Saved for BTreeSet<T> {
    fn save(&self, out: &mut impl Target) {
        self.len().save(out);
        self.iter().for_each(|one| one.save(out));
    }

    fn load(from: &mut impl Source) -> Result<Self, WireError> {
        (0..usize::load(from)?).map(|_| T::load(from)).collect()
    }
}

impl<K: Saved + Ord, V: Saved> Saved for BTreeMap<K, V> {
    fn save(&self, out: &mut impl Target) {
        self.len().save(out);
        for (key, value) in self {
            key.save(out);
            value.save(out);
        }
    }

    fn load(from: &mut impl Source) -> Result<Self, WireError> {
        let pairs = 0..usize::load(from)?;
        pairs.map(|_| <(K, V)>::load(from)).collect()
    }
}

macro_rules! tuple {
    ($($name:ident)*) => {
        #[allow(non_snake_case)]
        impl<$($name: Saved),*> Saved for ($($name,)*) {
            fn save(&self, out: &mut impl Target) {
                let ($($name,)*) = self;
                $($name.save(out);)*
            }

            fn load(from: &mut impl Source) -> Result<Self, WireError> {
                Ok(($($name::load(from)?,)*))
            }
        }
    };
}

tuple!(A B);
tuple!(A B C);

impl<T: Saved> Saved for Uncompared<T> {
    fn save(&self, out: &mut impl Target) {
        self.0.save(out);
    }

    fn load(from: &mut impl Source) -> Result<Self, WireError> {
        T::load(from).map(Self)
    }
}

impl Saved for Membership {
    fn save(&self, out: &mut impl Target) {
        encode_membership(self, out.bytes());
    }

    fn load(from: &mut impl Source) -> Result<Self, WireError> {
        from.read(take_membership)
    }
}

impl Saved for QuorumSet {
    fn save(&self, out: &mut impl Target) {
        Membership::new(self.clone()).save(out);
    }

    fn load(from: &mut impl Source) -> Result<Self, WireError> {
        Membership::load(from).map(|membership| membership.voters().clone())
    }
}

/// Adding or removing a voter has only one error.
impl Saved for Result<QuorumSet, MembershipError> {
    fn save(&self, out: &mut impl Target) {
        self.as_ref().ok().cloned().save(out);
    }

    fn load(from: &mut impl Source) -> Result<Self, WireError> {
        Option::load(from).map(|voters| voters.ok_or(MembershipError::TooMany))
    }
}

impl Saved for Entries {
    fn save(&self, out: &mut impl Target) {
        encode_entries(self, out.bytes());
    }

    fn load(from: &mut impl Source) -> Result<Self, WireError> {
        from.part(decode_entries)
    }
}

impl Saved for Batch {
    fn save(&self, out: &mut impl Target) {
        Entries::of_batch(self.clone()).save(out);
    }

    fn load(from: &mut impl Source) -> Result<Self, WireError> {
        let mut batches = Entries::load(from)?.into_batches();
        match (batches.next(), batches.next()) {
            (Some(batch), None) => Ok(batch),
            _ => {
                let what = "the entries of a batch are not consecutive".into();
                Err(WireError::Invalid { what })
            }
        }
    }
}

impl Saved for Message {
    fn save(&self, out: &mut impl Target) {
        self.kind().save(out);
        self.encoded_len().save(out);
        self.encode(out.bytes());
    }

    fn load(from: &mut impl Source) -> Result<Self, WireError> {
        let kind = u8::load(from)?;
        Self::decode(Self::VERSION, kind, Bytes::load(from)?)
    }
}

impl<M: Saved> Saved for Transmit<M> {
    fn save(&self, out: &mut impl Target) {
        self.to.save(out);
        self.lane.save(out);
        self.message.save(out);
    }

    fn load(from: &mut impl Source) -> Result<Self, WireError> {
        Ok(Self {
            to: Saved::load(from)?,
            lane: Saved::load(from)?,
            message: Saved::load(from)?,
        })
    }
}

impl<W: Saved> Saved for Write<W> {
    fn save(&self, out: &mut impl Target) {
        self.receipt.save(out);
        self.what.save(out);
    }

    fn load(from: &mut impl Source) -> Result<Self, WireError> {
        Ok(Self {
            receipt: Saved::load(from)?,
            what: Saved::load(from)?,
        })
    }
}
