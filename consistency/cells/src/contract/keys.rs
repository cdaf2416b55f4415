//! Keys that a store could confuse with each other, cut, or refuse.

use tokio::task::JoinSet;

use super::{Kit, Violation};
use crate::{CellError, MAX_KEY_BYTES, Swap, Swapped};

/// Each line has endings that some mapping makes equal to each other, or to an ending of one byte.
#[rustfmt::skip]
const ENDINGS: &[&[u8]] = &[
    // Case, padding, and strings that end at a zero.
    b"key", b"KEY", b"key ", b"key\0", b"key\0\0", b"key\n",
    // Patterns and quotes.
    b"k%", b"k_", b"k*", b"'\"\\;--$1{}",
    // Collations and normal forms: a small, a capital and a decomposed umlaut, and two emoji.
    b"\xc3\xa4", b"\xc3\x84", b"a\xcc\x88", b"\xf0\x9f\x98\x80", b"\xf0\x9f\x98\x81",
    // Escapes, and the character that replaces invalid UTF-8.
    b"%20", b"%E4", b"%e4", b"\\xe4", b"\xef\xbf\xbd",
    // Paths.
    b"a/b", b"a//b", b"a/./b", b"a/b/", b"a/c/../b",
    // Digits without padding, and hashes that ignore the order.
    b"\x01\x11", b"\x11\x01",
];

pub(super) async fn every_key(kit: &Kit) -> Result<(), Violation> {
    let what = "keys of any bytes";
    let run = kit.key("keys/");
    let mut longest = run.to_vec();
    longest.resize(MAX_KEY_BYTES, 0xff);
    let mut other_middle = longest.clone();
    other_middle[MAX_KEY_BYTES / 2] = 0xfe;
    let almost = longest[..MAX_KEY_BYTES - 1].to_vec();
    let endings = ENDINGS.iter().map(|ending| [&run, *ending].concat());
    let beginnings = [&b""[..], b" ", b"/", b"\0"].map(|first| [first, &run].concat());
    let keys = endings
        .chain(beginnings)
        .chain([almost, other_middle, longest.clone()]);

    // If two keys are the same cell, the second one cannot be created.
    let mut written = Vec::new();
    for (number, key) in keys.enumerate() {
        let swap = Swap::new(key, None, number.to_string());
        let version = kit.write(what, &swap).await?;
        written.push((swap.key, version));
    }
    for (key, version) in written {
        kit.write(what, &Swap::new(key, Some(version), "again"))
            .await?;
    }
    every_last_byte(kit, what, &run).await?;

    let what = "the empty key";
    let before = kit.load(what, b"").await?;
    let version = before.map(|entry| entry.version);
    kit.write(what, &Swap::new("", version, "value")).await?;

    longest.push(0);
    let size = longest.len();
    let too_long = Swap::new(longest.clone(), None, "value");
    let answers = [
        format!("{:?}", kit.store.swap(&too_long).await),
        format!("{:?}", kit.store.load(&longest).await),
    ];
    let expected = format!("{:?}", Err::<(), _>(CellError::KeyTooLong { size }));
    for answer in answers {
        if answer != expected {
            let what = "a key";
            return Err(Violation::LimitIgnored { what, size, answer });
        }
    }
    Ok(())
}

/// Creates 256 cells. Several writers share the work, so that a store can sync many writes at once.
async fn every_last_byte(kit: &Kit, what: &'static str, run: &[u8]) -> Result<(), Violation> {
    let mut writers = JoinSet::new();
    for first in (0..=u8::MAX).step_by(16) {
        let kit = kit.clone();
        let run = run.to_vec();
        writers.spawn(async move {
            for byte in first..=first + 15 {
                let swap = Swap::new([&run[..], &[byte]].concat(), None, "value");
                if let Swapped::Conflict(_) = kit.swap(what, &swap).await? {
                    let expected = None;
                    return Err(Violation::Refused { what, expected });
                }
            }
            Ok(())
        });
    }
    writers.join_all().await.into_iter().collect()
}
