//! The value of `"result"`.

use core::fmt;
use core::marker::PhantomData;

use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, MapAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Told<Answer> {
    Ok(Answer),
    Failed,
    Unknown,
}

#[derive(Deserialize)]
#[serde(remote = "Told", rename_all = "lowercase")]
enum Tagged<Answer> {
    Ok(Answer),
    Failed,
    Unknown,
}

/// The errors of the derived parser name Rust's kinds of variants. These show the right form.
impl<'de, Answer: Deserialize<'de>> Deserialize<'de> for Told<Answer> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Forms(PhantomData))
    }
}

struct Forms<Answer>(PhantomData<Answer>);

impl<'de, Answer: Deserialize<'de>> Visitor<'de> for Forms<Answer> {
    type Value = Told<Answer>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(r#""result":{"ok":{...}} with the answer, "failed" or "unknown""#)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
        match text {
            "failed" => Ok(Told::Failed),
            "unknown" => Ok(Told::Unknown),
            _ => Err(E::invalid_value(Unexpected::Str(text), &self)),
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
        Tagged::deserialize(MapAccessDeserializer::new(map))
    }
}
