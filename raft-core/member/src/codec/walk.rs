//! Reduces serde's data model to a few calls, for the encoder and the hasher.

use rmp_serde::encode::Error;
use serde::ser::{self, Serialize, Serializer};

pub(super) type Name = &'static str;
pub(super) type Done<T = ()> = Result<T, Error>;

/// A value without parts.
#[derive(Clone, Copy, serde::Serialize)]
#[serde(untagged)]
pub(super) enum Plain<'a> {
    Nil,
    Bool(bool),
    Unsigned(u64),
    Negative(i64),
    /// An integer that needs more than 64 bits, in two's complement.
    Wide(u128),
    F32(f32),
    F64(f64),
    Text(&'a str),
    Bytes(#[serde(serialize_with = "as_bytes")] &'a [u8]),
}

fn as_bytes<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

/// A value with parts. A struct is a map. The numbers go into hashes.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Shape {
    Some = 16,
    Tuple = 17,
    List = 18,
    Map = 19,
}

impl Shape {
    /// Whether the keys of this value name fields. Serde writes a struct with `flatten` as a map
    /// that announces no length.
    pub(super) fn is_flat(self, length: usize) -> bool {
        self == Self::Map && length == 0
    }
}

pub(super) trait Sink {
    /// What the sink remembers between `open` and `close`.
    type Open;

    /// The type of the next value, which no encoding saves.
    fn type_name(&mut self, _: Name) {}
    fn plain(&mut self, value: Plain<'_>) -> Done;
    /// A variant without content, which is written as its name.
    fn unit_variant(&mut self, name: Name) -> Done {
        self.plain(Plain::Text(name))
    }
    /// The next value is the content of this variant.
    fn variant(&mut self, name: Name) -> Done;
    /// The next value is that of this field.
    fn field(&mut self, name: Name) -> Done;
    /// `length` is only a guess.
    fn open(&mut self, shape: Shape, length: usize) -> Done<Self::Open>;
    /// Follows each element, and each pair of a key and a value.
    fn end_part(&mut self, open: &mut Self::Open) -> Done;
    fn close(&mut self, open: Self::Open) -> Done;
}

pub(super) fn walk(sink: &mut impl Sink, value: &impl Serialize) -> Result<(), String> {
    value
        .serialize(Walk(sink))
        .map_err(|error| error.to_string())
}

struct Walk<'a, S>(&'a mut S);
struct Parts<'a, S: Sink>(&'a mut S, S::Open);

impl<'a, S: Sink> Walk<'a, S> {
    fn typed(self, name: Name) -> Self {
        self.0.type_name(name);
        self
    }

    fn variant(self, name: Name) -> Done<Self> {
        self.0.variant(name).map(|()| self)
    }

    fn open(self, shape: Shape, length: usize) -> Done<Parts<'a, S>> {
        self.0.open(shape, length).map(|open| Parts(self.0, open))
    }
}

fn integer<N: Copy + TryInto<u64> + TryInto<i64>>(value: N, bits: u128) -> Plain<'static> {
    (value.try_into().map(Plain::Unsigned))
        .or_else(|_| value.try_into().map(Plain::Negative))
        .unwrap_or(Plain::Wide(bits))
}

macro_rules! plain {
    ($($method:ident($type:ty))* => |$value:ident| $plain:expr) => {$(
        fn $method(self, $value: $type) -> Done {
            self.typed(stringify!($type)).0.plain($plain)
        }
    )*};
}

impl<'a, S: Sink> Serializer for Walk<'a, S> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Parts<'a, S>;
    type SerializeTuple = Parts<'a, S>;
    type SerializeTupleStruct = Parts<'a, S>;
    type SerializeTupleVariant = Parts<'a, S>;
    type SerializeMap = Parts<'a, S>;
    type SerializeStruct = Parts<'a, S>;
    type SerializeStructVariant = Parts<'a, S>;

    plain! {
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64)
        serialize_i128(i128) serialize_u128(u128) => |value| integer(value, value as u128)
    }
    plain!(serialize_bool(bool) => |value| Plain::Bool(value));
    plain!(serialize_f32(f32) => |value| Plain::F32(value));
    plain!(serialize_f64(f64) => |value| Plain::F64(value));
    plain!(serialize_char(char) => |value| Plain::Text(value.encode_utf8(&mut [0; 4])));
    plain!(serialize_str(&str) => |value| Plain::Text(value));
    plain!(serialize_bytes(&[u8]) => |value| Plain::Bytes(value));

    fn serialize_unit(self) -> Done {
        self.0.plain(Plain::Nil)
    }

    fn serialize_none(self) -> Done {
        self.typed("Option").serialize_unit()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Done {
        let mut parts = self.open(Shape::Some, 1)?;
        ser::SerializeSeq::serialize_element(&mut parts, value)?;
        ser::SerializeSeq::end(parts)
    }

    fn serialize_unit_struct(self, name: Name) -> Done {
        self.typed(name).serialize_unit()
    }

    fn serialize_unit_variant(self, name: Name, _: u32, variant: Name) -> Done {
        self.typed(name).0.unit_variant(variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, name: Name, value: &T) -> Done {
        value.serialize(self.typed(name))
    }

    fn serialize_newtype_variant<T>(self, name: Name, _: u32, variant: Name, value: &T) -> Done
    where
        T: Serialize + ?Sized,
    {
        value.serialize(self.typed(name).variant(variant)?)
    }

    fn serialize_seq(self, length: Option<usize>) -> Done<Parts<'a, S>> {
        self.open(Shape::List, length.unwrap_or(0))
    }

    fn serialize_tuple(self, length: usize) -> Done<Parts<'a, S>> {
        self.open(Shape::Tuple, length)
    }

    fn serialize_tuple_struct(self, name: Name, length: usize) -> Done<Parts<'a, S>> {
        self.typed(name).open(Shape::Tuple, length)
    }

    fn serialize_tuple_variant(
        self,
        name: Name,
        _: u32,
        variant: Name,
        length: usize,
    ) -> Done<Parts<'a, S>> {
        self.variant(variant)?.serialize_tuple_struct(name, length)
    }

    fn serialize_map(self, length: Option<usize>) -> Done<Parts<'a, S>> {
        self.open(Shape::Map, length.unwrap_or(0))
    }

    fn serialize_struct(self, name: Name, length: usize) -> Done<Parts<'a, S>> {
        self.typed(name).open(Shape::Map, length)
    }

    fn serialize_struct_variant(
        self,
        name: Name,
        _: u32,
        variant: Name,
        length: usize,
    ) -> Done<Parts<'a, S>> {
        self.variant(variant)?.serialize_struct(name, length)
    }
}

macro_rules! parts {
    ($trait:ident::$method:ident($($field:ident)?) $(, $key_method:ident)?) => {
        impl<S: Sink> ser::$trait for Parts<'_, S> {
            type Ok = ();
            type Error = Error;

            $(fn $key_method<T: Serialize + ?Sized>(&mut self, key: &T) -> Done {
                key.serialize(Walk(self.0))
            })?

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, $($field: Name,)? value: &T) -> Done {
                $(self.0.field($field)?;)?
                value.serialize(Walk(self.0))?;
                self.0.end_part(&mut self.1)
            }

            fn end(self) -> Done {
                self.0.close(self.1)
            }
        }
    };
}

parts!(SerializeSeq::serialize_element());
parts!(SerializeTuple::serialize_element());
parts!(SerializeTupleStruct::serialize_field());
parts!(SerializeTupleVariant::serialize_field());
parts!(SerializeMap::serialize_value(), serialize_key);
parts!(SerializeStruct::serialize_field(name));
parts!(SerializeStructVariant::serialize_field(name));
