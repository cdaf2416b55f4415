//! `quorate replay`: repeats the last calls of a node from its flight recorder.

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::fs;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use quorate_raft_core::recording::{Recording, Replayed};

use crate::numbers::grouped;

/// The options of `quorate replay`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct ReplayArgs {
    /// The flight recorder's file.
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    /// Print the last N steps.
    #[arg(long, value_name = "N", default_value_t = 50)]
    pub(crate) steps: usize,
    /// Shorten each input and output to N characters.
    #[arg(long, value_name = "N", default_value_t = 160)]
    pub(crate) width: usize,
    /// Print a Rust test that replays the file, and nothing else.
    #[arg(long)]
    pub(crate) test: bool,
}

/// Replays a recording and prints the result. Returns exit code 0 if the replay ends in the
/// recorded state, 1 if it differs or panics, 2 if the file cannot be read or the result printed.
pub(crate) fn run(args: &ReplayArgs) -> ExitCode {
    let file = args.file.display();
    let read = fs::read(&args.file).map_err(|error| format!("cannot read the file: {error}"));
    let recording = read.and_then(|bytes| {
        let recording = Recording::decode(bytes.into());
        recording.map_err(|error| error.to_string())
    });
    let recording = match recording {
        Ok(recording) => recording,
        Err(error) => {
            eprintln!("quorate replay: {file}: {error}");
            return ExitCode::from(2);
        }
    };
    let Report { text, is_same } = replay(&recording, args);
    // Ignores a closed pipe: the exit code still tells the result.
    if let Err(error) = crate::terminal::print(text)
        && error.kind() != io::ErrorKind::BrokenPipe
    {
        eprintln!("quorate replay: cannot print the result: {error}");
        return ExitCode::from(2);
    }
    ExitCode::from(u8::from(!is_same))
}

struct Report {
    /// The last steps and the final state, or the code of a test.
    text: String,
    /// Whether the replay equals the recording.
    is_same: bool,
}

fn replay(recording: &Recording, args: &ReplayArgs) -> Report {
    let mut last = VecDeque::new();
    let mut steps = 0;
    let replayed = catch_unwind(AssertUnwindSafe(|| {
        recording.replay(|step| {
            steps = step.number;
            if args.test || args.steps == 0 {
                return;
            }
            if last.len() == args.steps {
                last.pop_front();
            }
            last.push_back(format!("{step:.0$}", args.width));
        })
    }));
    let is_same = matches!(
        &replayed,
        Ok(Replayed {
            differs_at: None,
            ..
        })
    );
    if args.test {
        let text = test_of(&args.file);
        return Report { text, is_same };
    }
    let start = recording.start();
    let mut text = format!(
        "{} starts in {}, applied up to {}; {} calls follow\n",
        start.config().id,
        start.term(),
        start.applied(),
        grouped(steps)
    );
    for line in last {
        text += &line;
        text.push('\n');
    }
    let _ = match replayed {
        Err(_) => writeln!(text, "the next call panics"),
        Ok(Replayed {
            raft, differs_at, ..
        }) => {
            let status = raft.status();
            let _ = writeln!(
                text,
                "at the end: {:?} in {}, committed up to {} of {}, applied up to {}",
                status.role, status.term, status.commit, status.last, status.applied
            );
            match differs_at {
                None => writeln!(text, "the replay gives the recorded state"),
                Some(step) => writeln!(
                    text,
                    "the replay differs from the recording from step {step} on. Either another \
                     build of quorate recorded it, or something other than these calls changed \
                     the node"
                ),
            }
        }
    };
    Report { text, is_same }
}

/// The code of a test that passes while the replay gives the recorded state.
fn test_of(file: &Path) -> String {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    format!(
        "//! Replays the flight recorder of a node. Keep {name} beside this file.\n\n\
         use quorate_raft_core::recording::Recording;\n\n\
         #[test]\n\
         fn the_recorded_node_does_the_same_again() {{\n    \
             let bytes = include_bytes!({name:?});\n    \
             let recording = Recording::decode(bytes.as_slice().into()).unwrap();\n    \
             let replayed = recording.replay(|step| println!(\"{{step:.200}}\"));\n    \
             assert_eq!(replayed.differs_at, None);\n    \
             // Add an assert for what should be true: `replayed.raft` is the final state.\n\
         }}\n"
    )
}
