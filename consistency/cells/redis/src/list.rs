//! Lists cells with `SCAN`.

use std::sync::LazyLock;

use bytes::Bytes;
use quorate_cells::{CellError, Page};
use redis::aio::ConnectionLike;
use redis::{ErrorKind, ServerErrorKind};

use crate::commands::classify;
use crate::script::Script;

/// How many keys one `SCAN` looks at. It stops after the bucket of its hash table in which it
/// reaches this number, so it can return a few more.
const COUNT: usize = Page::MAX_CELLS / 2;
const WRITE_ID_BYTES: usize = 16;

/// Takes a cursor, a pattern, a count and the last offset to read of each value. Returns the next
/// cursor, and pairs of a key and the start of its content.
///
/// The cursor of `SCAN` means nothing to another server, or after a restart. So ours also has the
/// id of the server's run, and the listing starts again if that has changed. `GETEX` makes replicas
/// refuse the script.
static LIST: LazyLock<Script> = LazyLock::new(|| {
    Script::new(
        "redis.call('GETEX', KEYS[1])
        local info = redis.pcall('INFO', 'server')
        local run = type(info) == 'string' and string.match(info, 'run_id:(%x+)') or ''
        local cursor = string.match(ARGV[1], '^' .. run .. '/(%d+)$') or '0'
        local page = redis.call('SCAN', cursor, 'MATCH', ARGV[2], 'COUNT', ARGV[3], 'TYPE', 'string')
        local cells = {}
        for at, key in ipairs(page[2]) do
            cells[at] = {key, redis.call('GETRANGE', key, 0, ARGV[4])}
        end
        return {page[1] ~= '0' and run .. '/' .. page[1], cells}",
    )
});

type ScriptReply = (Option<Vec<u8>>, Vec<(Vec<u8>, Vec<u8>)>);

/// One page of the cells under `own_prefix`, whose keys continue with `prefix`.
pub(crate) async fn page(
    mut connection: impl ConnectionLike,
    own_prefix: &[u8],
    prefix: &[u8],
    cursor: Option<&[u8]>,
) -> Result<Page, CellError> {
    let mut pattern: Vec<u8> = own_prefix
        .iter()
        .chain(prefix)
        .flat_map(|byte| [b'\\', *byte])
        .collect();
    pattern.push(b'*');
    // `SCAN` sees one node of a cluster. These two keys have the same slot only if the prefix has a
    // hash tag, which puts all cells into that slot. So a cluster either runs the script where all
    // cells are, or refuses it.
    let [one, other] = [b"\0list a", b"\0list b"].map(|name| [own_prefix, name].concat());
    let last_offset = WRITE_ID_BYTES + Page::MAX_VALUE_BYTES;
    let arguments = (cursor.unwrap_or_default(), pattern, COUNT, last_offset);
    let answer = LIST.run(&mut connection, &[&one, &other], arguments).await;
    let (next, found): ScriptReply = answer.map_err(|error| {
        if error.kind() != ErrorKind::Server(ServerErrorKind::CrossSlot) {
            return classify(error);
        }
        let message = "cannot list cells that are spread over a cluster";
        CellError::permanent(message, "Use a prefix with a hash tag, such as {cells}:")
    })?;
    if found.len() > Page::MAX_CELLS {
        let message = format!(
            "SCAN with COUNT {COUNT} returned {} keys, which is more than a page",
            found.len()
        );
        return Err(CellError::NotDone(message.into()));
    }
    // `GETRANGE` includes its end offset, so an oversized value arrives one byte over the limit.
    // `Page::new` then keeps the key and drops the value. Skip content that is shorter than a write
    // id: it is not a cell.
    let cells = found.into_iter().filter_map(|(key, content)| {
        let key = Bytes::copy_from_slice(key.strip_prefix(own_prefix)?);
        let value = Bytes::copy_from_slice(content.get(WRITE_ID_BYTES..)?);
        Some((key, Some(value)))
    });
    Ok(Page::new(cells.collect(), next.map(Bytes::from)))
}
