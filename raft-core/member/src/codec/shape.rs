//! Reduces an encoded value to the variants and field names in it.
//!
//! The bytes decide which names a value has, because another program may have written them. The
//! type only tells names from data: both are texts in MessagePack.

use std::borrow::Cow;
use std::collections::BTreeSet;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::decode::{Head, read_with_variants, split_head};
use super::hash;
use super::walk::{Done, Name, Plain, Shape, Sink, walk};

/// Equal for two values that have the same variants and field names at the same places. Data, the
/// keys of maps, and the order and number of elements do not count. `None` if `T` cannot read the
/// bytes.
pub(crate) fn shape<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Option<u64> {
    hash(&names::<T>(bytes)?).ok()
}

/// The paths that make up a [`shape`], such as `Pay` and `Pay.tip`.
pub(crate) fn names<T: Serialize + DeserializeOwned>(mut bytes: &[u8]) -> Option<BTreeSet<String>> {
    let (value, variants) = read_with_variants::<T>(bytes)?;
    let mut texts = Texts::default();
    texts.names.extend(variants);
    walk(&mut texts, &value).ok()?;
    let mut paths = BTreeSet::new();
    texts.add_paths(&mut bytes, "", false, &mut paths)?;
    Some(paths)
}

/// What the texts in one value are.
#[derive(Default)]
struct Texts<'a> {
    /// Those of fields and variants.
    names: BTreeSet<&'a [u8]>,
    /// The keys of maps, which are data.
    keys: BTreeSet<Vec<u8>>,
    /// Whether the next value is such a key.
    is_at_key: bool,
}

impl Texts<'_> {
    /// Consumes one value below `path`, and adds the path of each name in it. Returns the path of
    /// what a key leads to.
    fn add_paths<'p>(
        &self,
        bytes: &mut &[u8],
        path: &'p str,
        is_key: bool,
        paths: &mut BTreeSet<String>,
    ) -> Option<Cow<'p, str>> {
        let (head, rest) = split_head(bytes).ok()?;
        *bytes = rest;
        match head {
            Head::Text(text)
                if self.names.contains(text) || is_key && !self.keys.contains(text) =>
            {
                // Under `flatten`, a key can be data of any length.
                let dot = if path.is_empty() { "" } else { "." };
                let path = format!("{path}{dot}{:.256}", String::from_utf8_lossy(text));
                paths.insert(path.clone());
                return Some(path.into());
            }
            Head::Mark => return self.add_paths(bytes, path, is_key, paths),
            Head::List(length) => {
                for _ in 0..length {
                    self.add_paths(bytes, path, false, paths)?;
                }
            }
            Head::Map(length) => {
                for _ in 0..length {
                    let inner = self.add_paths(bytes, path, true, paths)?;
                    self.add_paths(bytes, &inner, false, paths)?;
                }
            }
            _ => {}
        }
        Some(path.into())
    }
}

impl Sink for Texts<'_> {
    /// Whether each part can begin with a key that is data.
    type Open = bool;

    fn plain(&mut self, value: Plain<'_>) -> Done {
        if let (true, Plain::Text(key)) = (std::mem::take(&mut self.is_at_key), value) {
            self.keys.insert(key.into());
        }
        Ok(())
    }

    fn unit_variant(&mut self, name: Name) -> Done {
        self.field(name)
    }

    fn variant(&mut self, name: Name) -> Done {
        self.field(name)
    }

    fn field(&mut self, name: Name) -> Done {
        self.is_at_key = false;
        self.names.insert(name.as_bytes());
        Ok(())
    }

    fn open(&mut self, shape: Shape, length: usize) -> Done<bool> {
        self.is_at_key = shape == Shape::Map && !shape.is_flat(length);
        Ok(self.is_at_key)
    }

    fn end_part(&mut self, has_keys: &mut bool) -> Done {
        self.is_at_key = *has_keys;
        Ok(())
    }

    fn close(&mut self, _: bool) -> Done {
        self.is_at_key = false;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Deserialize;
    use serde_json::{Value, json};

    use super::*;
    use crate::codec::{Encoding, write_unchecked};

    #[derive(Deserialize, Serialize)]
    enum Command {
        Audit,
        Close,
        Pay {
            to: String,
            #[serde(default)]
            tip: Option<u32>,
        },
        Set(BTreeMap<String, Mode>),
        All(Vec<Self>),
        Tagged(Tagged),
        Flat {
            #[serde(flatten)]
            limits: Limits,
        },
    }

    #[derive(Deserialize, Serialize)]
    enum Mode {
        Fast,
        Slow,
    }

    #[derive(Deserialize, Serialize)]
    #[serde(tag = "type")]
    enum Tagged {
        Start { mode: Mode },
        Stop { mode: Mode },
    }

    #[derive(Deserialize, Serialize)]
    struct Limits {
        low: Option<u32>,
        high: Option<u32>,
    }

    fn shape_of(command: &Value) -> u64 {
        let [first, second] = [Encoding::First, Encoding::Second].map(|encoding| {
            let mut bytes = Vec::new();
            write_unchecked(encoding, &mut bytes, command).unwrap();
            shape::<Command>(&bytes).unwrap()
        });
        assert_eq!(first, second, "{command}");
        first
    }

    #[test]
    fn only_variants_and_field_names_tell_two_shapes_apart() {
        let classes = json!([
            ["Audit"],
            ["Close"],
            [{"Pay": {"to": "ann"}}, {"Pay": {"to": "bob"}}],
            [{"Pay": {"to": "ann", "tip": null}}, {"Pay": {"to": "", "tip": 70_000}}],
            [{"Set": {"a": "Fast"}}, {"Set": {"b": "Fast", "c": "Fast"}}],
            [{"Set": {"a": "Slow"}}],
            [{"All": ["Audit"]}, {"All": ["Audit", "Audit"]}],
            [{"All": ["Audit", "Close"]}, {"All": ["Close", "Audit"]}],
            [{"Tagged": {"type": "Start", "mode": "Fast"}}],
            [{"Tagged": {"type": "Start", "mode": "Slow"}}],
            [{"Tagged": {"type": "Stop", "mode": "Fast"}}],
            [{"Flat": {"low": 1}}, {"Flat": {"low": 2}}],
            [{"Flat": {"high": 1}}],
        ]);
        let mut seen = BTreeSet::new();
        for class in classes.as_array().unwrap() {
            let shapes = BTreeSet::from_iter(class.as_array().unwrap().iter().map(shape_of));
            assert_eq!(shapes.len(), 1, "{class}");
            assert!(seen.insert(shapes), "{class}");
        }
    }
}
