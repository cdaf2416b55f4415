//! A cell as a `Lease` object.
//!
//! Annotations contain the format, the key, the write id and the value. The version is the object's
//! `resourceVersion`. `spec.holderIdentity` is a copy for people, and is never read.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use kube::ResourceExt;
use kube::api::ObjectMeta;
use quorate_cells::{Entry, Swap, Version, WriteId};
use quorate_leases::{LeaseTable, Limits};
use sha2::{Digest, Sha256};

/// The label of all objects, and its value.
pub(crate) const LABEL: (&str, &str) = ("app.kubernetes.io/managed-by", "quorate");

const FORMAT: &str = "quorate/format";
const KEY: &str = "quorate/key";
const WRITE: &str = "quorate/write";
const VALUE: &str = "quorate/value";
const THIS_FORMAT: &str = "1";

/// The beginning of the keys of `quorate-leases-tokio`.
const LEASES: &[u8] = b"lease/";
/// The most characters of a key that the name of its object shows.
const MAX_SLUG: usize = 64;

/// The content of an object.
pub(crate) struct Cell {
    pub(crate) key: Bytes,
    pub(crate) write: WriteId,
    pub(crate) entry: Entry,
}

/// `quorate-SLUG-HASH`. The slug has the letters and digits of the key, and the hash keeps similar
/// keys apart.
pub(crate) fn name(key: &[u8]) -> String {
    let mut name = String::from("quorate-");
    for byte in key
        .strip_prefix(LEASES)
        .unwrap_or(key)
        .iter()
        .take(MAX_SLUG)
    {
        if byte.is_ascii_alphanumeric() {
            name.push(byte.to_ascii_lowercase().into());
        } else if !name.ends_with('-') {
            name.push('-');
        }
    }
    let digest = Sha256::digest(key);
    let hash = u128::from_be_bytes(std::array::from_fn(|at| digest[at]));
    format!("{}-{hash:032x}", name.trim_end_matches('-'))
}

/// The object after `swap`, without a version.
pub(crate) fn encode(swap: &Swap) -> Lease {
    let annotations = [
        (FORMAT, THIS_FORMAT.into()),
        (KEY, BASE64.encode(&swap.key)),
        (WRITE, format!("{:032x}", swap.write.0)),
        (VALUE, BASE64.encode(&swap.value)),
    ];
    Lease {
        metadata: ObjectMeta {
            name: Some(name(&swap.key)),
            labels: Some(BTreeMap::from([(LABEL.0.into(), LABEL.1.into())])),
            annotations: Some(annotations.map(|(name, text)| (name.into(), text)).into()),
            ..ObjectMeta::default()
        },
        spec: Some(LeaseSpec {
            holder_identity: holder(swap),
            ..LeaseSpec::default()
        }),
    }
}

/// The owner of the lease that `swap` writes. `None` after a release, and for other cells.
fn holder(swap: &Swap) -> Option<String> {
    if !swap.key.starts_with(LEASES) {
        return None;
    }
    let table = LeaseTable::restore_assuming(&swap.value, Limits::default()).ok()?;
    let lease = table.leases(table.now()).next()?;
    Some(lease.owner.into())
}

/// Refuses a foreign or damaged object, so that no write replaces it.
pub(crate) fn decode(object: &Lease) -> Result<Cell, String> {
    let found = object.name_any();
    let annotation = |name| object.annotations().get(name);
    let damaged = |annotation| {
        format!(
            "the Lease {found} is not a cell: its annotation {annotation} is missing or damaged. \
             Delete the object when nobody holds it"
        )
    };
    let bytes = |name| {
        let decoded = annotation(name).and_then(|text| BASE64.decode(text).ok());
        decoded.map(Bytes::from).ok_or_else(|| damaged(name))
    };
    let format = annotation(FORMAT).ok_or_else(|| damaged(FORMAT))?;
    if format != THIS_FORMAT {
        return Err(format!(
            "the Lease {found} has format {format}, and this program reads format {THIS_FORMAT}; \
             upgrade quorate-cells-kube"
        ));
    }
    let key = bytes(KEY)?;
    if name(&key) != found {
        return Err(damaged(KEY));
    }
    let write = annotation(WRITE).and_then(|text| u128::from_str_radix(text, 16).ok());
    Ok(Cell {
        key,
        write: WriteId(write.ok_or_else(|| damaged(WRITE))?),
        entry: Entry {
            version: version(object)?,
            value: bytes(VALUE)?,
        },
    })
}

pub(crate) fn version(object: &Lease) -> Result<Version, String> {
    let text = object.resource_version().unwrap_or_default();
    match text.parse::<u64>() {
        Ok(number @ 1..) => Ok(Version(number.into())),
        _ => Err(format!(
            "the Lease {} has the resourceVersion {text:?}; cells need an API server whose \
             versions are positive numbers",
            object.name_any()
        )),
    }
}

/// Whether an object can have this version. The server refuses larger numbers, and takes 0 as
/// "write in any case".
pub(crate) fn is_possible(version: Version) -> bool {
    matches!(u64::try_from(version.0), Ok(1..))
}
