//! Keys and their values as JSON.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A key in a list.
///
/// In JSON, the value is the text `value`, or `value_base64` if it is not UTF-8.
///
/// ```
/// use quorate_client::api::KeyEntry;
///
/// let entry = KeyEntry { key: "a".into(), revision: 7, value: Some(vec![0, 255].into()) };
/// let json = serde_json::to_string(&entry)?;
/// assert_eq!(json, r#"{"key":"a","revision":7,"value_base64":"AP8="}"#);
/// assert_eq!(serde_json::from_str::<KeyEntry>(&json)?, entry);
/// # Ok::<(), serde_json::Error>(())
/// ```
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(try_from = "Text", into = "Text")]
#[allow(missing_docs)]
pub struct KeyEntry {
    pub key: String,
    /// The index of the write in the log.
    pub revision: u64,
    /// `None` if the request has `values=false`.
    pub value: Option<Bytes>,
}

/// A write or a deletion that a watcher sees.
///
/// In JSON, the value is as in [`KeyEntry`], and a deletion has `"deleted":true` instead.
///
/// ```
/// use quorate_client::api::KeyChange;
///
/// let deletion = r#"{"key":"a","revision":8,"deleted":true}"#;
/// let change: KeyChange = serde_json::from_str(deletion)?;
/// assert_eq!(change, KeyChange::new("a", 8, None));
/// assert_eq!(serde_json::to_string(&change)?, deletion);
/// # Ok::<(), serde_json::Error>(())
/// ```
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(try_from = "Text", into = "Text")]
#[non_exhaustive]
#[allow(missing_docs)]
pub struct KeyChange {
    pub key: String,
    /// The index of the write or deletion in the log.
    pub revision: u64,
    /// The new value. `None` if the key was deleted.
    pub value: Option<Bytes>,
}

impl KeyChange {
    /// A write of `value`, or with `None` a deletion.
    pub fn new(key: impl Into<String>, revision: u64, value: Option<Bytes>) -> Self {
        Self {
            key: key.into(),
            revision,
            value,
        }
    }
}

/// The JSON form of [`KeyEntry`] and [`KeyChange`].
#[derive(Deserialize, Serialize)]
struct Text {
    key: String,
    revision: u64,
    #[serde(flatten)]
    content: Option<Content>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
enum Content {
    Value(String),
    ValueBase64(String),
    Deleted(bool),
}

impl From<Bytes> for Content {
    fn from(value: Bytes) -> Self {
        match std::str::from_utf8(&value) {
            Ok(text) => Self::Value(text.to_owned()),
            Err(_) => Self::ValueBase64(BASE64_STANDARD.encode(&value)),
        }
    }
}

impl Text {
    fn value(content: Option<Content>) -> Result<Option<Bytes>, base64::DecodeError> {
        Ok(match content {
            Some(Content::Value(text)) => Some(text.into()),
            Some(Content::ValueBase64(encoded)) => Some(BASE64_STANDARD.decode(encoded)?.into()),
            Some(Content::Deleted(_)) | None => None,
        })
    }
}

impl From<KeyEntry> for Text {
    fn from(entry: KeyEntry) -> Self {
        Self {
            key: entry.key,
            revision: entry.revision,
            content: entry.value.map(Content::from),
        }
    }
}

impl TryFrom<Text> for KeyEntry {
    type Error = base64::DecodeError;

    fn try_from(text: Text) -> Result<Self, Self::Error> {
        Ok(Self {
            key: text.key,
            revision: text.revision,
            value: Text::value(text.content)?,
        })
    }
}

impl From<KeyChange> for Text {
    fn from(change: KeyChange) -> Self {
        Self {
            key: change.key,
            revision: change.revision,
            content: Some(change.value.map_or(Content::Deleted(true), Content::from)),
        }
    }
}

impl TryFrom<Text> for KeyChange {
    type Error = base64::DecodeError;

    fn try_from(text: Text) -> Result<Self, Self::Error> {
        Ok(Self {
            key: text.key,
            revision: text.revision,
            value: Text::value(text.content)?,
        })
    }
}
