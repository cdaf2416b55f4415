//! What is in the file.
//!
//! | table | key | value |
//! |---|---|---|
//! | `cells` | the key | `keep_until` (8 bytes), write id (16 bytes), value |
//! | `expiry` | `keep_until` (8 bytes), the key | nothing |
//! | `about` | `format` | 1 |
//!
//! Times are nanoseconds since 1970. All numbers are big-endian, so that keys are sorted by time.
//! Cells that are kept forever have the largest `keep_until`, and are not in `expiry`.

use std::io;

use bytes::Bytes;
use quorate_cells::{Entry, Page, Seen, Swap, Swapped, Version};
use quorate_clocks::WallTime;
use redb::{
    Database, Error, ReadTransaction, ReadableTable, Table, TableDefinition, WriteTransaction,
};

type Definition = TableDefinition<'static, &'static [u8], &'static [u8]>;

const CELLS: Definition = Definition::new("cells");
const EXPIRY: Definition = Definition::new("expiry");
const ABOUT: Definition = Definition::new("about");

const FORMAT: &[u8] = &[1];
const FOREVER: u64 = u64::MAX;

/// Creates the tables in an empty database. Any other one must have cells in this format.
pub(crate) fn create(database: &Database) -> Result<(), Error> {
    let transaction = database.begin_write()?;
    let is_empty = transaction.list_tables()?.next().is_none()
        && transaction.list_multimap_tables()?.next().is_none();
    let mut about = transaction.open_table(ABOUT)?;
    if is_empty {
        about.insert(&b"format"[..], FORMAT)?;
    }
    let refusal = match about.get(&b"format"[..])? {
        Some(format) if format.value() == FORMAT => None,
        Some(format) => Some(format!(
            "format {:?} of cells is unknown; update quorate-cells-redb",
            format.value()
        )),
        None => {
            Some("it is the database of another program; give the cells a file of their own".into())
        }
    };
    if let Some(refusal) = refusal {
        return Err(io::Error::new(io::ErrorKind::InvalidData, refusal).into());
    }
    drop(about);
    Tables::open(&transaction)?;
    transaction.commit()?;
    Ok(())
}

pub(crate) fn load(
    transaction: &ReadTransaction,
    key: &[u8],
    now: WallTime,
) -> Result<Option<Entry>, Error> {
    let cells = transaction.open_table(CELLS)?;
    let Some(found) = cells.get(key)? else {
        return Ok(None);
    };
    let cell = Cell::parse(found.value())?;
    Ok(cell.is_kept(now).then(|| cell.entry()))
}

/// One page of the cells whose keys are in `from..below`. Expired cells count for the size of the
/// page, so each call is short.
pub(crate) fn list(
    transaction: &ReadTransaction,
    from: &[u8],
    below: &[u8],
    now: WallTime,
) -> Result<Page, Error> {
    let table = transaction.open_table(CELLS)?;
    let mut cells = Vec::new();
    let mut next = None;
    for (count, found) in (1..=Page::MAX_CELLS).zip(table.range(from..below)?) {
        let (key, content) = found?;
        let key = Bytes::copy_from_slice(key.value());
        let cell = Cell::parse(content.value())?;
        if count == Page::MAX_CELLS {
            next = Some(key.clone());
        }
        if cell.is_kept(now) {
            let is_small = cell.value.len() <= Page::MAX_VALUE_BYTES;
            cells.push((key, is_small.then(|| cell.entry().value)));
        }
    }
    Ok(Page::new(cells, next))
}

/// The tables during a write.
pub(crate) struct Tables<'t> {
    cells: Table<'t, &'static [u8], &'static [u8]>,
    expiry: Table<'t, &'static [u8], &'static [u8]>,
}

impl<'t> Tables<'t> {
    pub(crate) fn open(transaction: &'t WriteTransaction) -> Result<Self, Error> {
        Ok(Self {
            cells: transaction.open_table(CELLS)?,
            expiry: transaction.open_table(EXPIRY)?,
        })
    }

    pub(crate) fn swap(&mut self, swap: &Swap, now: WallTime) -> Result<Swapped, Error> {
        let version = Version(swap.write.0);
        let time = Some(now);
        let mut old_expiry = FOREVER;
        {
            let found = self.cells.get(&swap.key[..])?;
            let found = found
                .as_ref()
                .map(|found| Cell::parse(found.value()))
                .transpose()?;
            old_expiry = found.as_ref().map_or(old_expiry, |cell| cell.keep_until);
            let kept = found.filter(|cell| cell.is_kept(now));
            let kept_version = kept.as_ref().map(|cell| cell.version);
            if kept_version == Some(version) {
                return Ok(Swapped::Done { version, time });
            }
            if kept_version != swap.expected {
                let entry = kept.map(|cell| cell.entry());
                return Ok(Swapped::Conflict(Some(Seen { entry, time })));
            }
        }
        let keep_until = swap
            .keep
            .map_or(FOREVER, |keep| now.saturating_add(keep).as_nanos());
        let cell = [
            &keep_until.to_be_bytes()[..],
            &version.0.to_be_bytes(),
            &swap.value,
        ]
        .concat();
        self.cells.insert(&swap.key[..], &cell[..])?;
        if old_expiry != FOREVER {
            self.expiry.remove(&expiry_key(old_expiry, &swap.key)[..])?;
        }
        if keep_until != FOREVER {
            self.expiry
                .insert(&expiry_key(keep_until, &swap.key)[..], &[][..])?;
        }
        Ok(Swapped::Done { version, time })
    }

    /// Deletes up to `limit` expired cells.
    pub(crate) fn delete_expired(&mut self, now: WallTime, limit: usize) -> Result<(), Error> {
        let end = (now.as_nanos() + 1).to_be_bytes();
        let expired: Vec<_> = self
            .expiry
            .range(..&end[..])?
            .take(limit)
            .map(|entry| Ok(entry?.0.value().to_vec()))
            .collect::<Result<_, Error>>()?;
        for entry in expired {
            self.cells.remove(&entry[8..])?;
            self.expiry.remove(&entry[..])?;
        }
        Ok(())
    }
}

struct Cell<'f> {
    keep_until: u64,
    version: Version,
    value: &'f [u8],
}

impl<'f> Cell<'f> {
    fn parse(bytes: &'f [u8]) -> Result<Self, Error> {
        let (keep_until, rest) = bytes.split_first_chunk().ok_or_else(damaged)?;
        let (version, value) = rest.split_first_chunk().ok_or_else(damaged)?;
        Ok(Self {
            keep_until: u64::from_be_bytes(*keep_until),
            version: Version(u128::from_be_bytes(*version)),
            value,
        })
    }

    fn is_kept(&self, now: WallTime) -> bool {
        now.as_nanos() < self.keep_until
    }

    fn entry(&self) -> Entry {
        Entry {
            version: self.version,
            value: Bytes::copy_from_slice(self.value),
        }
    }
}

fn expiry_key(keep_until: u64, key: &[u8]) -> Vec<u8> {
    [&keep_until.to_be_bytes(), key].concat()
}

fn damaged() -> Error {
    Error::Corrupted("a record of quorate-cells-redb is too short".into())
}
