//! Recognises well-known workloads that no model describes, so that the error can name them.

use std::io::Read;
use std::path::Path;

/// A workload shows its operations within this many bytes of the file.
const SEARCHED_BYTES: u64 = 1 << 20;

/// Says which unsupported workload a file seems to hold. Only for files that cannot be read.
pub(super) fn workload(path: &Path) -> Option<String> {
    let (file, _) = super::source::open(path).ok()?;
    let mut beginning = Vec::new();
    file.take(SEARCHED_BYTES).read_to_end(&mut beginning).ok()?;
    let text = String::from_utf8_lossy(&beginning);
    // Without punctuation, an event has the same words in EDN and in JSON.
    let words = text.split(|it: char| !it.is_alphanumeric() && it != '-' && it != '_');
    let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
    let (name, advice) = words.windows(3).find_map(recognise)?;
    Some(format!(
        "The file looks like {name}, which quorate check does not support. {advice}"
    ))
}

/// Returns the name of the workload that has these consecutive words, and what to do with it.
fn recognise(words: &[&str]) -> Option<(&'static str, &'static str)> {
    Some(match words {
        // A map has the function after `:f`, and a log has it after the type of the event.
        ["f" | "invoke", "generate", _] => (
            "Maelstrom's workload unique-ids",
            "Use the verdict of Maelstrom",
        ),
        ["f" | "invoke", "broadcast", _] => (
            "Maelstrom's workload broadcast",
            "To check it as a set, rename the function broadcast to add, and use --model set \
             --eventual",
        ),
        ["f" | "invoke", "transfer", _] => (
            "Jepsen's workload bank",
            "To test isolation, record transactions that read lists and append to them",
        ),
        // The value lists actions, as in `[[:send key value] [:poll]]`.
        ["send" | "poll" | "txn", "value", "send" | "poll"]
        | ["invoke", "send" | "poll" | "txn", "send" | "poll"]
        | ["value", "poll", _] => (
            "the workload kafka of Maelstrom or Jepsen, a Kafka-style log",
            "Use the verdict of that tool",
        ),
        ["ClientId", _, "Input"] => (
            "a report of etcd's robustness tests (Porcupine's operations in JSON)",
            "Use the validation of those tests",
        ),
        _ => return None,
    })
}
