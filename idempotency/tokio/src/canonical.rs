//! Writes a value as a text that is the same in every process. The text is never parsed.
//!
//! JSON would not do: it writes a `HashMap` in any order, has only strings as keys, and has one
//! `null` for `None`, `Some(None)` and NaN. Stored fingerprints depend on this format:
//!
//! | value | text |
//! |---|---|
//! | integer, `bool` | `-7`, `true` |
//! | float | `f` and the bits of the `f64` in hex, or `nan` |
//! | string, `char`, unit variant | the length in bytes, `"` and the string |
//! | bytes | `b` and their fingerprint, as the field `bytes` |
//! | unit, `None`, `Some(7)` | `()`, `none`, `?7` |
//! | sequence, tuple | `[7,8,]`; sorted for a `HashSet` |
//! | map, struct | `m[key:value,]`, sorted, and without the fields that are `None` |
//! | other variant | its name as a string, and its content; named fields have no `m` |

use std::any::type_name;

use quorate_idempotency::Fingerprint;
use serde::ser::{self, Serialize, Serializer};
use serde_json::{Error, Result};

pub(crate) const UNIT: &str = "()";
const NONE: &str = "none";

pub(crate) fn text(value: &(impl Serialize + ?Sized)) -> Result<String> {
    value.serialize(Canonical)
}

struct Canonical;

/// The parts of a sequence, a map or a struct.
#[derive(Default)]
struct Parts {
    prefix: String,
    ordered: String,
    unordered: Vec<String>,
    key: String,
}

/// Defines the methods of [`Serializer`] that have one type of result.
macro_rules! methods {
    ($result:ty: $($name:ident($($argument:tt: $type:ty),*) => $body:expr;)*) => {$(
        fn $name(self, $($argument: $type),*) -> Result<$result> {
            Ok($body)
        }
    )*};
}

impl Serializer for Canonical {
    type Ok = String;
    type Error = Error;
    type SerializeSeq = Parts;
    type SerializeTuple = Parts;
    type SerializeTupleStruct = Parts;
    type SerializeTupleVariant = Parts;
    type SerializeMap = Parts;
    type SerializeStruct = Parts;
    type SerializeStructVariant = Parts;

    methods! { String:
        serialize_bool(value: bool) => value.to_string();
        serialize_i8(value: i8) => value.to_string();
        serialize_i16(value: i16) => value.to_string();
        serialize_i32(value: i32) => value.to_string();
        serialize_i64(value: i64) => value.to_string();
        serialize_i128(value: i128) => value.to_string();
        serialize_u8(value: u8) => value.to_string();
        serialize_u16(value: u16) => value.to_string();
        serialize_u32(value: u32) => value.to_string();
        serialize_u64(value: u64) => value.to_string();
        serialize_u128(value: u128) => value.to_string();
        serialize_f32(value: f32) => float(value.into());
        serialize_f64(value: f64) => float(value);
        serialize_char(value: char) => text(&value.to_string())?;
        serialize_str(value: &str) => format!("{}\"{value}", value.len());
        serialize_bytes(value: &[u8]) => format!("b{}", Fingerprint::of([("bytes", value)]));
        serialize_none() => NONE.into();
        serialize_unit() => UNIT.into();
        serialize_unit_struct(_: &str) => UNIT.into();
        serialize_unit_variant(_: &str, _: u32, variant: &str) => text(variant)?;
    }

    methods! { Parts:
        serialize_seq(_: Option<usize>) => Parts::default();
        serialize_tuple(_: usize) => Parts::default();
        serialize_tuple_struct(_: &str, _: usize) => Parts::default();
        serialize_tuple_variant(_: &str, _: u32, name: &str, _: usize) => Parts::after(text(name)?);
        serialize_map(_: Option<usize>) => Parts::after("m".into());
        serialize_struct(_: &str, _: usize) => Parts::after("m".into());
        serialize_struct_variant(_: &str, _: u32, name: &str, _: usize) => Parts::after(text(name)?);
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<String> {
        Ok(format!("?{}", text(value)?))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Result<String> {
        text(value)
    }

    fn serialize_newtype_variant<T>(self, _: &str, _: u32, name: &str, value: &T) -> Result<String>
    where
        T: Serialize + ?Sized,
    {
        Ok(text(name)? + &text(value)?)
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<String> {
        // Serde has no sets, so only the name of the type tells that the order means nothing.
        let collection = type_name::<I>().split('<').next();
        let is_set = collection.is_some_and(|name| name.ends_with("HashSet"));
        let mut parts = Parts::default();
        for item in items {
            if is_set {
                parts.unordered.push(text(&item)? + ",");
            } else {
                parts.element(&item)?;
            }
        }
        Ok(parts.finish())
    }
}

fn float(value: f64) -> String {
    // The bits of NaN differ between processors.
    if value.is_nan() {
        return "nan".into();
    }
    format!("f{:x}", value.to_bits())
}

impl Parts {
    fn after(prefix: String) -> Self {
        Self {
            prefix,
            ..Self::default()
        }
    }

    fn element(&mut self, value: impl Serialize) -> Result<()> {
        self.ordered.extend([&text(&value)?, ","]);
        Ok(())
    }

    fn key(&mut self, key: impl Serialize) -> Result<()> {
        self.key = text(&key)?;
        Ok(())
    }

    fn value(&mut self, value: impl Serialize) -> Result<()> {
        let entry = format!("{}:{},", self.key, text(&value)?);
        self.unordered.push(entry);
        Ok(())
    }

    fn field(&mut self, name: &str, value: impl Serialize) -> Result<()> {
        let value = text(&value)?;
        if value != NONE {
            self.unordered.push(format!("{}:{value},", text(name)?));
        }
        Ok(())
    }

    fn finish(mut self) -> String {
        self.unordered.sort_unstable();
        self.ordered.extend(self.unordered);
        format!("{}[{}]", self.prefix, self.ordered)
    }
}

/// Implements serde's traits for compound values with the methods of [`Parts`].
macro_rules! compounds {
    ($($trait:ident: $($method:ident($($name:ident)?) => $own:ident),+;)*) => {$(
        impl ser::$trait for Parts {
            type Ok = String;
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $($name: &str,)? part: &T) -> Result<()> {
                self.$own($($name,)? part)
            })+

            fn end(self) -> Result<String> {
                Ok(self.finish())
            }
        }
    )*};
}

compounds! {
    SerializeSeq: serialize_element() => element;
    SerializeTuple: serialize_element() => element;
    SerializeTupleStruct: serialize_field() => element;
    SerializeTupleVariant: serialize_field() => element;
    SerializeMap: serialize_key() => key, serialize_value() => value;
    SerializeStruct: serialize_field(name) => field;
    SerializeStructVariant: serialize_field(name) => field;
}
