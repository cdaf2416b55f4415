//! Opens a redb file after damage or a failed sync. `quorate-paxos-node` shares this module, which
//! may change in any version.

use std::cell::OnceCell;
use std::io::{self, ErrorKind};
use std::rc::Rc;

use redb::{Builder, Database, Error, StorageBackend};

/// redb's default is 1 GiB, and the check of a large file would fill it.
const CACHE_BYTES: usize = 64 << 20;

/// Where redb's header has the "god byte", according to the file format in redb's `docs/design.md`.
const FLAGS_OFFSET: u64 = 9;
/// The flag "recovery required": the last process did not close the file in order.
const LEFT_OPEN: u8 = 2;

const REWRITE_STEP_BYTES: usize = 256 << 10;
const PAGE_BYTES: usize = 4 << 10;

/// Opens an existing database, and verifies all its checksums. Each call of `file` opens a handle
/// of its file.
///
/// # Errors
///
/// Damage is [`Error::Corrupted`], and its message ends with `advice`.
pub fn open<B: StorageBackend>(
    file: impl Fn() -> io::Result<B>,
    advice: &str,
) -> Result<Database, Error> {
    let damaged = |what: &str| Error::Corrupted(format!("the file is damaged ({what}). {advice}"));
    let second = file()?;
    // redb would begin a new database in an empty file.
    if second.len()? <= FLAGS_OFFSET {
        return Err(damaged("it has no header"));
    }
    let mut flags = [0];
    // On Windows, redb's lock keeps a second handle out of the file.
    if cfg!(unix) {
        second.read(FLAGS_OFFSET, &mut flags)?;
    }
    let mut builder = Builder::new();
    builder.set_cache_size(CACHE_BYTES);
    // Without the check, redb trusts a file that was closed in order.
    builder.set_check_integrity_on_open(true);
    let rewritten = Rc::new(OnceCell::new());
    if flags[0] & LEFT_OPEN != 0 {
        let rewritten = Rc::clone(&rewritten);
        // redb calls this when it has locked the file, and before it builds on the last commit.
        builder.set_repair_callback(move |repair| {
            if rewritten.get_or_init(|| rewrite(&second)).is_err() {
                repair.abort();
            }
        });
    }
    let database = builder.create_with_backend(file()?);
    drop(builder);
    let rewritten = Rc::into_inner(rewritten).and_then(OnceCell::into_inner);
    rewritten.transpose()?;
    database.map_err(|error| match error.into() {
        Error::Corrupted(what) => damaged(&what),
        Error::UpgradeRequired(_) => damaged("its header has a wrong version"),
        Error::Io(io) if io.kind() == ErrorKind::InvalidData => damaged(&io.to_string()),
        Error::Io(io) if io.kind() == ErrorKind::UnexpectedEof => damaged("it is too short"),
        other => other,
    })
}

/// Makes all bytes durable that can be read.
///
/// After a failed sync, Linux keeps the bytes in its cache, but no later sync writes them. redb
/// would find their commit intact, and the next power failure would leave holes below all later
/// commits.
fn rewrite(file: &impl StorageBackend) -> io::Result<()> {
    let size = file.len()?;
    let mut buffer = vec![0; REWRITE_STEP_BYTES];
    for offset in (0..size).step_by(REWRITE_STEP_BYTES) {
        let part = &mut buffer[..(size - offset).min(REWRITE_STEP_BYTES as u64) as usize];
        file.read(offset, part)?;
        overwrite(file, offset, part)?;
    }
    Ok(file.sync_data()?)
}

/// A full disk has no room for the holes of the file. They stay holes, so that the file still
/// opens.
fn overwrite(file: &impl StorageBackend, offset: u64, bytes: &[u8]) -> io::Result<()> {
    let written = file.write(offset, bytes).map_err(io::Error::from);
    match written.as_ref().map_err(io::Error::kind) {
        Err(ErrorKind::StorageFull) if bytes.len() > PAGE_BYTES => {
            let mut pages = (offset..).step_by(PAGE_BYTES).zip(bytes.chunks(PAGE_BYTES));
            pages.try_for_each(|(offset, page)| overwrite(file, offset, page))
        }
        Err(ErrorKind::StorageFull) if bytes.iter().all(|byte| *byte == 0) => Ok(()),
        _ => written,
    }
}
