//! Reads both encodings.
//!
//! For the first one, a visitor gets the same calls as from `rmp-serde`. So all releases read the
//! commands in a log alike.
//!
//! With `IS_OWN`, the type belongs to this crate. Then a struct must be a map, a name must be text,
//! and a list must be a list, as every release has written them. That spares the compiler most of
//! serde's derived code.

use std::borrow::Cow;

use bytes::Bytes;
use quorate_clocks::codec::{Reader, Truncated};
use quorate_raft_node::env::Draft;
use serde::de::value::{BorrowedBytesDeserializer, Error, SeqAccessDeserializer, SeqDeserializer};
use serde::de::{self, DeserializeSeed, Deserializer, Error as _, IntoDeserializer, Visitor};

use super::stream::Stream;
use super::walk::Name;
use super::{Encoding, MARK, NIL};
use crate::app::Unknown;

type Read<T> = Result<T, Error>;

pub(super) fn read<T: de::DeserializeOwned, const IS_OWN: bool>(
    bytes: &[u8],
    max_depth: usize,
    unknown: Unknown,
) -> Result<T, String> {
    let mut decoder = Decoder::<IS_OWN>::of(bytes, max_depth, unknown);
    match T::deserialize(&mut decoder) {
        Ok(value) if decoder.is_done() => Ok(value),
        failed => Err(decoder.explain(failed.err(), max_depth)),
    }
}

/// Also returns the texts that `T` has read as names of variants, and some names of fields. Only
/// reading tells the `tag` of an enum from data.
pub(super) fn read_with_variants<T: de::DeserializeOwned>(bytes: &[u8]) -> Option<(T, Vec<&[u8]>)> {
    let mut decoder = Decoder::<false>::of(bytes, super::MAX_DEPTH, Unknown::Skip);
    decoder.variants = Some(Vec::new());
    Some((T::deserialize(&mut decoder).ok()?, decoder.variants?))
}

/// Like a strict [`read`] of `source` from `start` on. It also fails for a type that borrows
/// from the bytes, and for an extension.
pub(crate) fn read_stream<T: de::DeserializeOwned>(
    source: &mut dyn Draft,
    start: u64,
    buffer: &mut Vec<u8>,
    max_depth: usize,
) -> Option<T> {
    let mut stream = Stream::new(source, start, buffer);
    let mut decoder = Decoder::<false> {
        is_second: stream.take(MARK),
        stream: Some(stream),
        is_strict: true,
        levels_left: max_depth,
        ..Decoder::default()
    };
    let value = T::deserialize(&mut decoder).ok()?;
    (decoder.is_done() && decoder.stream?.is_done()).then_some(value)
}

/// Turns bytes of the second encoding into those of [`Marks::Omit`](super::Marks::Omit).
pub(crate) fn without_marks(mut bytes: &[u8]) -> Vec<u8> {
    let mut out = vec![MARK];
    while let Ok((head, rest)) = split_head(bytes) {
        if !matches!(head, Head::Mark) {
            out.extend(&bytes[..bytes.len() - rest.len()]);
        }
        bytes = rest;
    }
    out
}

#[derive(Default)]
struct Decoder<'de, const IS_OWN: bool> {
    /// Empty if there is a stream.
    rest: &'de [u8],
    stream: Option<Stream<'de>>,
    is_second: bool,
    is_strict: bool,
    levels_left: usize,
    /// The name of the struct that began last, which is the value of its `tag`.
    tag: Option<Name>,
    /// The fields of that struct that have not been read.
    fields: &'static [Name],
    /// Stays set if a type ignores the error.
    refusal: Option<Refusal>,
    /// The keys that an error has passed, from the inside out.
    path: Vec<String>,
    /// Collects the names for [`read_with_variants`].
    variants: Option<Vec<&'de [u8]>>,
}

enum Refusal {
    TooDeep,
    UnknownField,
}

/// A value without parts, or the start of one with parts.
#[derive(Clone, Copy)]
pub(super) enum Head<'de> {
    /// Nil, a bool or a number: its marker and its bits.
    Scalar(u8, u64),
    Text(&'de [u8]),
    Bytes(&'de [u8]),
    /// Text, bytes or an extension that is still in the stream.
    InStream,
    Extension(&'de [u8]),
    List(u64),
    Map(u64),
    Mark,
}

#[inline]
pub(super) fn split_head(bytes: &[u8]) -> Result<(Head<'_>, &[u8]), Truncated> {
    let mut reader = Reader::new(bytes);
    let marker = reader.u8()?;
    let mut digits = |count: u64| {
        let digits = reader.bytes(count)?.iter();
        Ok(digits.fold(0, |number, digit| number << 8 | u64::from(*digit)))
    };
    // The value of a scalar, or a length.
    let number = match marker {
        0x80..=0x9f => u64::from(marker & 15),
        0xa0..=0xbf => u64::from(marker & 31),
        0xc4..=0xc6 | 0xca..=0xd3 => digits(1 << (marker & 3))?,
        0xc7..=0xc9 => digits(1 << (marker - 0xc7))?,
        0xd4..=0xd8 => 1 << (marker - 0xd4),
        0xd9..=0xdb => digits(1 << (marker - 0xd9))?,
        0xdc..=0xdf => digits(2 << (marker & 1))?,
        _ => u64::from(marker),
    };
    let head = match marker {
        0x80..=0x8f | 0xde..=0xdf => Head::Map(number),
        0x90..=0x9f | 0xdc..=0xdd => Head::List(number),
        0xa0..=0xbf | 0xd9..=0xdb => Head::Text(reader.bytes(number)?),
        0xc4..=0xc6 => Head::Bytes(reader.bytes(number)?),
        0xc7..=0xc9 | 0xd4..=0xd8 => Head::Extension(reader.bytes(1 + number)?),
        MARK => Head::Mark,
        _ => Head::Scalar(marker, number),
    };
    Ok((head, reader.rest()))
}

fn visit_scalar<'de, V: Visitor<'de>>(head: Head<'_>, visitor: V) -> Read<V::Value> {
    let Head::Scalar(marker, bits) = head else {
        let found = de::Unexpected::Other("text or a value with parts");
        return Err(Error::invalid_type(found, &visitor));
    };
    match marker {
        NIL => visitor.visit_unit(),
        0xc2 | 0xc3 => visitor.visit_bool(marker == 0xc3),
        0xca => visitor.visit_f32(f32::from_bits(bits as u32)),
        0xcb => visitor.visit_f64(f64::from_bits(bits)),
        0..=0x7f | 0xcc => visitor.visit_u8(bits as u8),
        0xcd => visitor.visit_u16(bits as u16),
        0xce => visitor.visit_u32(bits as u32),
        0xcf => visitor.visit_u64(bits),
        0xd1 => visitor.visit_i16(bits as i16),
        0xd2 => visitor.visit_i32(bits as i32),
        0xd3 => visitor.visit_i64(bits as i64),
        _ => visitor.visit_i8(bits as i8),
    }
}

impl<'de, const IS_OWN: bool> Decoder<'de, IS_OWN> {
    #[inline]
    fn of(bytes: &'de [u8], max_depth: usize, unknown: Unknown) -> Self {
        Self {
            rest: bytes.strip_prefix(&[MARK]).unwrap_or(bytes),
            is_second: Encoding::of(bytes) == Encoding::Second,
            is_strict: matches!(unknown, Unknown::Refuse),
            levels_left: max_depth,
            ..Self::default()
        }
    }

    /// Small numbers, names, structs, tuples and bytes take the short way.
    #[inline]
    fn head(&mut self) -> Read<Head<'de>> {
        let (head, rest) = match *self.rest {
            [marker @ 0..=0x7f, ref rest @ ..] => (Head::Scalar(marker, marker.into()), rest),
            [marker @ 0xa0..=0xbf, ref rest @ ..] if rest.len() >= usize::from(marker & 31) => {
                let (text, rest) = rest.split_at(usize::from(marker & 31));
                (Head::Text(text), rest)
            }
            [marker @ 0x80..=0x8f, ref rest @ ..] => (Head::Map((marker & 15).into()), rest),
            [marker @ 0x90..=0x9f, ref rest @ ..] => (Head::List((marker & 15).into()), rest),
            [0xcd, high, low, ref rest @ ..] => (
                Head::Scalar(0xcd, u16::from_be_bytes([high, low]).into()),
                rest,
            ),
            [0xc4, length, ref rest @ ..] if rest.len() >= usize::from(length) => {
                let (bytes, rest) = rest.split_at(length.into());
                (Head::Bytes(bytes), rest)
            }
            _ => return self.any_head(),
        };
        self.rest = rest;
        Ok(head)
    }

    #[inline]
    fn ahead(&self) -> &[u8] {
        self.stream.as_ref().map_or(self.rest, Stream::ahead)
    }

    fn any_head(&mut self) -> Read<Head<'de>> {
        if let Some(stream) = &mut self.stream {
            return Ok(stream.head());
        }
        let (head, rest) =
            split_head(self.rest).map_err(|_| Error::custom("the bytes end early"))?;
        self.rest = rest;
        Ok(head)
    }

    /// Consumes the next byte if it is `marker`.
    #[inline]
    fn take(&mut self, marker: u8) -> bool {
        if let Some(stream) = &mut self.stream {
            return stream.take(marker);
        }
        let rest = self.rest.strip_prefix(&[marker]);
        rest.inspect(|rest| self.rest = rest).is_some()
    }

    fn bytes(&mut self) -> Read<Cow<'de, [u8]>> {
        Ok(match self.stream {
            Some(_) => Cow::Owned(<Bytes as de::Deserialize>::deserialize(self)?.into()),
            None => Cow::Borrowed(de::Deserialize::deserialize(self)?),
        })
    }

    /// Consumes the name of the next field of the struct, which needs no check of its UTF-8.
    #[inline]
    fn expected_name(&mut self) -> Option<Name> {
        let ([name, fields @ ..], [marker @ 0xa0..=0xbf, rest @ ..]) = (self.fields, self.rest)
        else {
            return None;
        };
        let has_its_length = name.len() == usize::from(marker & 31);
        self.rest = has_its_length.then(|| rest.strip_prefix(name.as_bytes()))??;
        self.fields = fields;
        Some(name)
    }

    fn name(&mut self) -> Read<&'de str> {
        match self.head()? {
            Head::Text(text) => str::from_utf8(text).map_err(Error::custom),
            _ => Err(Error::custom("expected a name")),
        }
    }

    fn struct_content<V: Visitor<'de>>(&mut self, visitor: V) -> Read<V::Value> {
        if IS_OWN {
            self.deserialize_map(visitor)
        } else {
            self.deserialize_seq(visitor)
        }
    }

    fn wide(&mut self) -> Read<i128> {
        match self.ahead() {
            [0xc4, 16, ..] => {
                let digits = self.bytes()?;
                Ok((digits.iter()).fold(0, |number, digit| number << 8 | i128::from(*digit)))
            }
            [0xcf, ..] => <u64 as de::Deserialize>::deserialize(self).map(i128::from),
            _ => <i64 as de::Deserialize>::deserialize(self).map(i128::from),
        }
    }

    /// Lets `visit` read exactly `length` parts, one level deeper.
    fn parts<T>(
        &mut self,
        length: u64,
        visit: impl FnOnce(&mut Parts<'_, 'de, IS_OWN>) -> Read<T>,
    ) -> Read<T> {
        let levels_left = self.levels_left;
        if levels_left == 0 && length > 0 {
            return Err(self.refuse(Refusal::TooDeep));
        }
        self.levels_left = levels_left.saturating_sub(1);
        let mut parts = Parts {
            key: self.rest,
            decoder: self,
            left: length,
        };
        let value = visit(&mut parts);
        parts.decoder.levels_left = levels_left;
        if value.is_ok() && parts.left > 0 {
            return Err(Error::invalid_length(length as usize, &"fewer elements"));
        }
        value
    }

    /// Reads a value that has a single part, without a key.
    fn nested<T>(&mut self, visit: impl FnOnce(&mut Self) -> Read<T>) -> Read<T> {
        self.parts(1, |parts| {
            parts.left = 0;
            visit(parts.decoder)
        })
    }

    fn is_done(&self) -> bool {
        self.refusal.is_none() && (self.rest.is_empty() || !self.is_strict)
    }

    fn refuse(&mut self, refusal: Refusal) -> Error {
        self.refusal = Some(refusal);
        Error::custom("the value is refused")
    }

    #[cold]
    fn add_to_path(&mut self, key: &[u8]) {
        self.path.push(match split_head(key) {
            Ok((Head::Text(text), _)) => format!("{:.64}", String::from_utf8_lossy(text)),
            Ok((Head::Scalar(0..=0x7f | 0xcc..=0xcf, number), _)) => number.to_string(),
            _ => "?".to_owned(),
        });
    }

    #[cold]
    fn explain(mut self, error: Option<Error>, max_depth: usize) -> String {
        self.path.reverse();
        let path = self.path.join(".");
        match (self.refusal, error) {
            (Some(Refusal::TooDeep), _) => {
                format!("it is nested more than {max_depth} levels deep")
            }
            (Some(Refusal::UnknownField), _) => format!("unknown field `{path}`"),
            (None, Some(error)) if path.is_empty() => error.to_string(),
            (None, Some(error)) => format!("{error}, in `{path}`"),
            (None, None) => "further bytes follow the value".to_owned(),
        }
    }
}

/// Defines methods of `Deserializer` that have the same body.
macro_rules! methods {
    ($($method:ident($($type:ty),*))* => |$self:ident, $visitor:ident| $body:expr) => {$(
        fn $method<V: Visitor<'de>>($self, $(_: $type,)* $visitor: V) -> Read<V::Value> {
            $body
        }
    )*};
}

impl<'de, const IS_OWN: bool> Deserializer<'de> for &mut Decoder<'de, IS_OWN> {
    type Error = Error;

    fn is_human_readable(&self) -> bool {
        self.is_second
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Read<V::Value> {
        match self.head()? {
            Head::Text(bytes) => match str::from_utf8(bytes) {
                Ok(text) => visitor.visit_borrowed_str(text),
                Err(_) => visitor.visit_borrowed_bytes(bytes),
            },
            Head::Bytes(bytes) => visitor.visit_borrowed_bytes(bytes),
            Head::InStream => self.stream.as_mut().expect("it has a head").visit(visitor),
            Head::List(length) => self.parts(length, |parts| visitor.visit_seq(parts)),
            Head::Map(length) => self.parts(length, |parts| visitor.visit_map(parts)),
            Head::Mark if self.is_second => self.nested(|content| visitor.visit_some(content)),
            // Serde's buffer does not accept a `u16` or a `u32` as a key under `flatten`.
            Head::Scalar(0xcd | 0xce, number) if self.is_second => visitor.visit_u64(number),
            Head::Extension(bytes) => {
                let extension = Extension(Some(bytes[0] as i8), Some(&bytes[1..]));
                visitor.visit_newtype_struct(SeqAccessDeserializer::new(extension))
            }
            head => visit_scalar(head, visitor),
        }
    }

    serde::forward_to_deserialize_any!(bytes byte_buf unit str string char);

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Read<V::Value> {
        if !IS_OWN {
            return self.deserialize_any(visitor);
        }
        match self.head()? {
            Head::Map(length) => self.parts(length, |parts| visitor.visit_map(parts)),
            _ => Err(Error::custom("expected a map")),
        }
    }

    #[inline]
    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Read<V::Value> {
        let expected = self.expected_name();
        if IS_OWN {
            return visitor.visit_borrowed_str(expected.map_or_else(|| self.name(), Ok)?);
        }
        if let Some(name) = expected {
            return visitor.visit_borrowed_str(name);
        }
        if let Some(variants) = &mut self.variants
            && let Ok((Head::Text(name), _)) = split_head(self.rest)
        {
            variants.push(name);
        }
        self.deserialize_any(visitor)
    }

    methods! {
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_f32()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_f64()
        deserialize_bool() => |self, visitor| visit_scalar(self.head()?, visitor)
    }
    methods!(deserialize_i128() => |self, visitor| visitor.visit_i128(self.wide()?));
    methods!(deserialize_u128() => |self, visitor| visitor.visit_u128(self.wide()? as u128));
    methods! {
        deserialize_tuple(usize) deserialize_tuple_struct(Name, usize)
        => |self, visitor| self.deserialize_seq(visitor)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Read<V::Value> {
        if IS_OWN {
            return match self.head()? {
                Head::List(length) => self.parts(length, |parts| visitor.visit_seq(parts)),
                _ => Err(Error::custom("expected a list")),
            };
        }
        if let [0xc4..=0xc6, ..] = self.ahead() {
            let bytes = self.bytes()?;
            return visitor.visit_seq(SeqDeserializer::new(bytes.iter().copied()));
        }
        self.deserialize_any(visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: Name,
        fields: &'static [Name],
        visitor: V,
    ) -> Read<V::Value> {
        self.fields = fields;
        self.tag = self.is_second.then_some(name);
        self.struct_content(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Read<V::Value> {
        if self.take(NIL) {
            visitor.visit_none()
        } else if self.is_second && self.take(MARK) {
            self.nested(|content| visitor.visit_some(content))
        } else {
            visitor.visit_some(self)
        }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: Name, visitor: V) -> Read<V::Value> {
        // The first encoding writes an empty list.
        if self.take(0x90) {
            return visitor.visit_unit();
        }
        self.deserialize_any(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: Name, visitor: V) -> Read<V::Value> {
        if !IS_OWN && name == rmp_serde::MSGPACK_EXT_STRUCT_NAME && !self.is_second {
            return self.deserialize_any(visitor);
        }
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: Name, _: &[Name], visitor: V) -> Read<V::Value> {
        // A variant with content is a map with one entry. Any other is only its name.
        let length = self.take(0x81).into();
        self.parts(length, |parts| visitor.visit_enum(parts))
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Read<V::Value> {
        let tag = self.tag.take().map(str::as_bytes);
        let is_tag =
            matches!(split_head(self.ahead()), Ok((Head::Text(text), _)) if Some(text) == tag);
        if self.is_strict && !is_tag {
            return Err(self.refuse(Refusal::UnknownField));
        }
        self.deserialize_any(visitor)
    }
}

/// The inside of a list, a map or a variant.
struct Parts<'a, 'de, const IS_OWN: bool> {
    decoder: &'a mut Decoder<'de, IS_OWN>,
    left: u64,
    /// Begins with the current key.
    key: &'de [u8],
}

impl<'de, const IS_OWN: bool> Parts<'_, 'de, IS_OWN> {
    fn value<T>(&mut self, read: impl FnOnce(&mut Decoder<'de, IS_OWN>) -> Read<T>) -> Read<T> {
        let value = read(self.decoder);
        // Only the first field can be a tag.
        self.decoder.tag = None;
        value.inspect_err(|_| self.decoder.add_to_path(self.key))
    }

    fn content<T>(&mut self, read: impl FnOnce(&mut Decoder<'de, IS_OWN>) -> Read<T>) -> Read<T> {
        match std::mem::take(&mut self.left) {
            0 => self.value(|_| Err(Error::custom("the variant has no content"))),
            _ => self.value(read),
        }
    }
}

impl<'de, const IS_OWN: bool> de::SeqAccess<'de> for Parts<'_, 'de, IS_OWN> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Read<Option<S::Value>> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        seed.deserialize(&mut *self.decoder).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.decoder.rest.len().min(self.left as usize))
    }
}

impl<'de, const IS_OWN: bool> de::MapAccess<'de> for Parts<'_, 'de, IS_OWN> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Read<Option<S::Value>> {
        self.key = self.decoder.rest;
        de::SeqAccess::next_element_seed(self, seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Read<S::Value> {
        self.value(|value| seed.deserialize(value))
    }

    fn size_hint(&self) -> Option<usize> {
        de::SeqAccess::size_hint(self)
    }
}

impl<'de, const IS_OWN: bool> de::EnumAccess<'de> for &mut Parts<'_, 'de, IS_OWN> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Read<(S::Value, Self)> {
        Ok((seed.deserialize(&mut *self.decoder)?, self))
    }
}

impl<'de, const IS_OWN: bool> de::VariantAccess<'de> for &mut Parts<'_, 'de, IS_OWN> {
    type Error = Error;

    fn unit_variant(self) -> Read<()> {
        match self.left {
            0 => Ok(()),
            _ => self.newtype_variant(),
        }
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Read<S::Value> {
        self.content(|content| seed.deserialize(content))
    }

    methods! {
        tuple_variant(usize)
        => |self, visitor| self.content(|content| content.deserialize_seq(visitor))
    }
    methods! {
        struct_variant(&[Name])
        => |self, visitor| self.content(|content| content.struct_content(visitor))
    }
}

/// The type and the data of a MessagePack extension, each until it is read.
struct Extension<'de>(Option<i8>, Option<&'de [u8]>);

impl<'de> de::SeqAccess<'de> for Extension<'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Read<Option<S::Value>> {
        if let Some(kind) = self.0.take() {
            return seed.deserialize(kind.into_deserializer()).map(Some);
        }
        let data = self.1.take().map(BorrowedBytesDeserializer::new);
        data.map(|data| seed.deserialize(data)).transpose()
    }
}
