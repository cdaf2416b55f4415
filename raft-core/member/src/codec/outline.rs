//! Finds the fields and variants of a type, without a value of it.
//!
//! A [`Probe`] follows one path through the type's `Deserialize`, notes what that asks for at the
//! end of the path, and fails. Each part of the type takes one such run.

use std::any::TypeId;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::iter::{empty, repeat_n};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;

use serde::de::value::{Error, MapDeserializer, SeqDeserializer};
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, Error as _, IntoDeserializer,
    MapAccess, SeqAccess, VariantAccess, Visitor,
};
use serde::forward_to_deserialize_any;

use super::hash;
use super::walk::Name;
use crate::lock;

/// A recursive type has no end.
const MAX_PARTS: usize = 4_096;
const MAX_DEPTH: usize = 32;

/// What a type shows of itself.
#[derive(Debug, Default)]
pub(crate) struct Outline {
    /// Changes with each field and variant, but not with the names of types or the widths of
    /// numbers. Members of different releases compare it.
    pub(super) hash: u32,
    /// For each struct, the sum of [`hash_of_field`].
    pub(super) structs: BTreeSet<u64>,
    /// Whether a value can have further structs, as under `tag`, `untagged` or `flatten`.
    pub(super) is_partial: bool,
}

impl Outline {
    /// Each type is explored once, because a host has thousands of groups.
    pub(super) fn of<T: DeserializeOwned + 'static>() -> &'static Self {
        static KNOWN: Mutex<BTreeMap<TypeId, &Outline>> = Mutex::new(BTreeMap::new());
        let read = |probe: Probe<'_>| _ = T::deserialize(probe);
        let mut known = lock(&KNOWN);
        let outline = known.entry(TypeId::of::<T>());
        outline.or_insert_with(|| Box::leak(Box::new(Self::explore(read))))
    }

    fn explore(read: fn(Probe<'_>)) -> Self {
        let mut outline = Self::default();
        let mut text = String::new();
        let mut paths = VecDeque::from([Vec::new()]);
        let mut room = MAX_PARTS;
        while let Some(path) = paths.pop_front() {
            let found = &Cell::new(None);
            // A `Deserialize` that is written by hand may not expect a `Filler`.
            let _ = catch_unwind(AssertUnwindSafe(|| read(Probe { path: &path, found })));
            let fits = |part: &Part| part.count <= room && path.len() < MAX_DEPTH;
            let Some(Part { kind, names, count }) = found.get().filter(fits) else {
                outline.is_partial = true;
                text.push_str("?;");
                continue;
            };
            text.extend([kind, " ", &count.to_string(), " ", &names.join(" "), ";"]);
            if kind == "struct" {
                let fields = names.iter().map(|name| hash_of_field(name));
                outline.structs.insert(fields.fold(0, u64::wrapping_add));
            }
            room -= count;
            paths.extend((0..count).map(|step| [&path[..], &[step]].concat()));
        }
        outline.hash = hash(&text).unwrap_or(0) as u32;
        outline
    }
}

/// Whether serde can ignore a field of `T` without the decoder, as under `tag` or `flatten`.
pub(crate) fn may_hide_fields<T: DeserializeOwned + 'static>() -> bool {
    Outline::of::<T>().is_partial
}

pub(super) fn hash_of_field(name: &str) -> u64 {
    hash(&name).unwrap_or(0)
}

/// What a type asks for at the end of a path.
#[derive(Clone, Copy)]
struct Part {
    kind: Name,
    /// Those of its fields or variants.
    names: &'static [Name],
    /// The number of the parts inside it.
    count: usize,
}

#[derive(Clone, Copy)]
struct Probe<'a> {
    /// Which inner part to enter at each level.
    path: &'a [usize],
    found: &'a Cell<Option<Part>>,
}

impl<'a> Probe<'a> {
    /// Fails at the end of the path.
    fn enter(self, kind: Name, names: &'static [Name], count: usize) -> Result<Inner<'a>, Error> {
        let Some((&step, path)) = self.path.split_first() else {
            self.found.set(Some(Part { kind, names, count }));
            return Err(end());
        };
        Ok(Inner {
            probe: Some(Self { path, ..self }),
            name: names.get(step).copied(),
            fillers: step,
        })
    }
}

fn end() -> Error {
    Error::custom("")
}

macro_rules! leaves {
    ($($kind:literal: $($method:ident)*;)*) => {$($(
        fn $method<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
            self.enter($kind, &[], 0).and_then(|_| Err(end()))
        }
    )*)*};
}

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Error;

    /// The type decides by the value, so it shows nothing.
    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(end())
    }

    forward_to_deserialize_any!(identifier ignored_any);

    leaves! {
        "bool": deserialize_bool;
        "integer": deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128;
        "integer": deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128;
        "float": deserialize_f32 deserialize_f64;
        "text": deserialize_char deserialize_str deserialize_string;
        "bytes": deserialize_bytes deserialize_byte_buf;
        "nil": deserialize_unit;
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: Name, to: V) -> Result<V::Value, Error> {
        self.deserialize_unit(to)
    }

    fn deserialize_option<V: Visitor<'de>>(self, to: V) -> Result<V::Value, Error> {
        to.visit_some(self.enter("option", &[], 1)?.take()?)
    }

    fn deserialize_newtype_struct<V>(self, _: Name, to: V) -> Result<V::Value, Error>
    where
        V: Visitor<'de>,
    {
        to.visit_newtype_struct(self.enter("newtype", &[], 1)?.take()?)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, to: V) -> Result<V::Value, Error> {
        to.visit_seq(self.enter("list", &[], 1)?)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, count: usize, to: V) -> Result<V::Value, Error> {
        to.visit_seq(self.enter("tuple", &[], count)?)
    }

    fn deserialize_tuple_struct<V>(self, _: Name, count: usize, to: V) -> Result<V::Value, Error>
    where
        V: Visitor<'de>,
    {
        self.deserialize_tuple(count, to)
    }

    fn deserialize_map<V: Visitor<'de>>(self, to: V) -> Result<V::Value, Error> {
        to.visit_map(self.enter("map", &[], 2)?)
    }

    fn deserialize_struct<V>(
        self,
        _: Name,
        names: &'static [Name],
        to: V,
    ) -> Result<V::Value, Error>
    where
        V: Visitor<'de>,
    {
        to.visit_map(self.enter("struct", names, names.len())?)
    }

    fn deserialize_enum<V>(self, _: Name, names: &'static [Name], to: V) -> Result<V::Value, Error>
    where
        V: Visitor<'de>,
    {
        to.visit_enum(self.enter("enum", names, names.len())?)
    }
}

impl<'de> VariantAccess<'de> for Probe<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        self.enter("unit", &[], 0).and_then(|_| Err(end()))
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, count: usize, to: V) -> Result<V::Value, Error> {
        self.deserialize_tuple(count, to)
    }

    fn struct_variant<V>(self, names: &'static [Name], to: V) -> Result<V::Value, Error>
    where
        V: Visitor<'de>,
    {
        self.deserialize_struct("", names, to)
    }
}

/// Leads to one inner part: by its name, or past the parts before it.
struct Inner<'a> {
    /// `None` after its use, so that a type that ignores errors comes to an end.
    probe: Option<Probe<'a>>,
    name: Option<Name>,
    fillers: usize,
}

impl<'a> Inner<'a> {
    fn take(&mut self) -> Result<Probe<'a>, Error> {
        self.probe.take().ok_or_else(end)
    }
}

impl<'de> SeqAccess<'de> for Inner<'_> {
    type Error = Error;

    fn next_element_seed<S>(&mut self, seed: S) -> Result<Option<S::Value>, Error>
    where
        S: DeserializeSeed<'de>,
    {
        if self.fillers > 0 {
            self.fillers -= 1;
            return seed.deserialize(Filler).map(Some);
        }
        self.probe.take().map(|it| seed.deserialize(it)).transpose()
    }
}

impl<'de> MapAccess<'de> for Inner<'_> {
    type Error = Error;

    fn next_key_seed<S>(&mut self, seed: S) -> Result<Option<S::Value>, Error>
    where
        S: DeserializeSeed<'de>,
    {
        match self.name {
            Some(_) if self.probe.is_none() => Ok(None),
            Some(name) => seed.deserialize(name.into_deserializer()).map(Some),
            None => self.next_element_seed(seed),
        }
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self.take()?)
    }
}

impl<'de, 'a> EnumAccess<'de> for Inner<'a> {
    type Error = Error;
    type Variant = Probe<'a>;

    fn variant_seed<S>(mut self, seed: S) -> Result<(S::Value, Probe<'a>), Error>
    where
        S: DeserializeSeed<'de>,
    {
        let name = self.name.ok_or_else(end)?;
        let variant = seed.deserialize(IntoDeserializer::<Error>::into_deserializer(name))?;
        Ok((variant, self.take()?))
    }
}

/// A simple value, for the key of a map and for the earlier elements of a tuple. If a type refuses
/// it, the outline is partial.
#[derive(Clone, Copy)]
struct Filler;

impl IntoDeserializer<'_> for Filler {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

macro_rules! fillers {
    ($($method:ident($($argument:pat => $type:ty),*) $visit:ident($($value:expr)?);)*) => {$(
        fn $method<V: Visitor<'de>>(self, $($argument: $type,)* to: V) -> Result<V::Value, Error> {
            to.$visit($($value)?)
        }
    )*};
}

impl<'de> Deserializer<'de> for Filler {
    type Error = Error;

    forward_to_deserialize_any!(i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 ignored_any);

    fillers! {
        deserialize_any() visit_u64(1);
        deserialize_bool() visit_bool(false);
        deserialize_char() visit_char('a');
        deserialize_str() visit_str("a");
        deserialize_string() visit_str("a");
        deserialize_identifier() visit_str("a");
        deserialize_bytes() visit_bytes(&[]);
        deserialize_byte_buf() visit_bytes(&[]);
        deserialize_option() visit_none();
        deserialize_unit() visit_unit();
        deserialize_unit_struct(_ => Name) visit_unit();
        deserialize_newtype_struct(_ => Name) visit_newtype_struct(Filler);
        deserialize_seq() visit_seq(fillers(0));
        deserialize_tuple(count => usize) visit_seq(fillers(count));
        deserialize_tuple_struct(_ => Name, count => usize) visit_seq(fillers(count));
        deserialize_struct(_ => Name, names => &'static [Name]) visit_seq(fillers(names.len()));
        deserialize_map() visit_map(MapDeserializer::new(empty::<(Filler, Filler)>()));
        deserialize_enum(_ => Name, names => &'static [Name])
            visit_enum(names.first().copied().unwrap_or("").into_deserializer());
    }
}

fn fillers(count: usize) -> SeqDeserializer<impl Iterator<Item = Filler>, Error> {
    SeqDeserializer::new(repeat_n(Filler, count))
}
