//! Finds out whether a file has too many records, before any of them is kept in memory.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Seek, SeekFrom};
use std::path::Path;

use quorate_consistency::formats::Format;

use super::source::is_stdin;

/// The bytes of the shortest line with a record: `r 1 1`.
const SHORTEST: u64 = 6;

/// Whether more than `limit` lines of a file begin a record. Returns false for a pipe, which cannot
/// be read twice, and misses several records in one line. The readers of such files enforce the
/// same limit.
pub(super) fn exceeds(path: &Path, format: Format, limit: usize) -> io::Result<bool> {
    let is_large = |file: fs::Metadata| file.is_file() && file.len() / SHORTEST >= limit as u64;
    if is_stdin(path) || !fs::metadata(path).is_ok_and(is_large) {
        return Ok(false);
    }
    let file = File::open(path)?;
    // Counting all lines is faster, and is enough for most files.
    Ok(
        has_more(&file, limit, |_| true)?
            && has_more(&file, limit, |line| is_record(line, format))?,
    )
}

fn has_more(mut file: &File, limit: usize, counts: impl Fn(&[u8]) -> bool) -> io::Result<bool> {
    // On macOS, all who open /dev/stdin share one position.
    let position = file.stream_position()?;
    file.rewind()?;
    let mut reader = BufReader::with_capacity(1 << 16, file);
    let mut line = Vec::new();
    let mut count = 0;
    // Read a limited piece of each line, so that a file without line breaks is not loaded whole.
    while count <= limit && io::Read::take(&mut reader, 1 << 22).read_until(b'\n', &mut line)? > 0 {
        count += usize::from(counts(&line));
        line.clear();
    }
    file.seek(SeekFrom::Start(position))?;
    Ok(count > limit)
}

fn is_record(line: &[u8], format: Format) -> bool {
    let has = |word| str::from_utf8(line).is_ok_and(|line| line.contains(word));
    // Maps within a record are indented further.
    let begins_map = matches!(line, [b'{', ..] | [b' ', b'{', ..]);
    match format {
        Format::Json => begins_map,
        Format::Edn => begins_map && !has("nemesis"),
        Format::JepsenLog => {
            [":invoke", ":ok", ":fail", ":info"].into_iter().any(has) && !has("nemesis")
        }
        Format::Awdit | Format::Plume => matches!(line, [b'r' | b'w', ..]),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_records_count() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (format, record) in [
            (Format::Json, "{\"process\":1}\n\n"),
            (Format::Edn, "{:value\n  {1 2}}\n{:process :nemesis}\n"),
            (Format::JepsenLog, "1 :ok :read 2\n:nemesis :info\nnoise\n"),
            (Format::Awdit, "r 1 1\n---\n"),
            (Format::Plume, "w(1,1,1,1)\n\n"),
        ] {
            fs::write(&file, record.repeat(3)).unwrap();
            assert!(exceeds(file.path(), format, 2).unwrap(), "{format}");
            assert!(!exceeds(file.path(), format, 3).unwrap(), "{format}");
        }
    }
}
