//! Reads and writes text files, with errors that name the file.

use std::fs;
use std::io::{self, Write as _};
use std::path::Path;

/// Reads UTF-8, or UTF-16 with a byte order mark, which `>` writes in PowerShell.
pub(crate) fn read(path: &Path) -> Result<String, String> {
    let failed = |why: &str| format!("cannot read {}: {why}", path.display());
    let bytes = fs::read(path).map_err(|error| failed(&error.to_string()))?;
    let text = match &bytes[..] {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => String::from_utf8(rest.to_vec()).ok(),
    };
    text.filter(|text| !text.contains('\0'))
        .ok_or_else(|| failed("it is damaged or has an unknown encoding; save it as UTF-8"))
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let units = bytes.chunks(2).map(|pair| pair.try_into().ok().map(unit));
    String::from_utf16(&units.collect::<Option<Vec<_>>>()?).ok()
}

/// Creates the file and its folder if they are missing, and keeps the file's content.
pub(crate) fn ensure_writable(path: &Path) -> Result<(), String> {
    path.parent()
        .map_or(Ok(()), fs::create_dir_all)
        .and_then(|()| fs::File::options().create(true).append(true).open(path))
        .map(drop)
        .map_err(|error| cannot_write(path, &error))
}

/// Writes the files into the folder, and prints their paths.
pub(crate) fn write_all(folder: &Path, files: &[(impl AsRef<Path>, String)]) -> Result<(), String> {
    for (name, content) in files {
        let path = folder.join(name);
        ensure_writable(&path)?;
        fs::write(&path, content).map_err(|error| cannot_write(&path, &error))?;
        // A closed pipe must not lose the remaining files.
        let _ = writeln!(io::stdout(), "{}", path.display());
    }
    Ok(())
}

fn cannot_write(path: &Path, error: &io::Error) -> String {
    format!("cannot write {}: {error}", path.display())
}
