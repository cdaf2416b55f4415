//! `quorate backup`.

use std::process::ExitCode;
use std::time::Duration;

use super::download::{DownloadError, Downloaded, download};
use super::source::{self, Source};
use super::target::{Target, keep_copy};
use super::{BackupError, is_dash};
use crate::commands::args::BackupArgs;
use crate::commands::connect::connect;
use crate::commands::{Embedded, say};
use crate::interrupts::Interrupts;
use crate::numbers::grouped;
use crate::terminal::{note, print, visible};

const WITHOUT_IDEMPOTENCY_KEYS: &str = ". It has no idempotency keys, because a member runs 0.1.4 \
    or did not answer at its HTTP address. So 0.1.4 can restore it, but a retry after the restore \
    runs again";

/// Runs the command.
pub(crate) async fn save(args: BackupArgs) -> ExitCode {
    match until_signal(&args).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => error.report("backup"),
    }
}

/// The signals are caught before the unfinished file exists. After a signal, the drop of [`run`]
/// removes that file.
async fn until_signal(args: &BackupArgs) -> Result<(), BackupError> {
    let interrupts = Interrupts::new();
    let mut interrupts = interrupts.map_err(|error| BackupError::write(&args.file, error))?;
    tokio::select! {
        saved = run(args) => saved,
        signal = interrupts.next() => Err(BackupError::Interrupted(signal)),
    }
}

async fn run(args: &BackupArgs) -> Result<(), BackupError> {
    if let Some(cluster) = Embedded::connect(&args.raft, args.timeout, &args.client).await? {
        return super::raft::run(args, cluster).await;
    }
    let unwritable = |error| BackupError::write(&args.file, error);
    let mut client = connect(&args.servers, args.timeout, &args.client)?;
    let mut target = Target::of(&args.file).map_err(unwritable)?;
    target.check_replaceable().map_err(unwritable)?;
    let mut sink = target.open().await.map_err(unwritable)?;
    let mut attempts = 0;
    loop {
        let Source {
            node,
            body,
            stale,
            unapplied,
        } = source::open(&mut client, args).await?;
        let downloading = download(body, Duration::from_secs(args.timeout), sink);
        let downloaded;
        (sink, downloaded) = downloading.await.map_err(unwritable)?;
        attempts += 1;
        match downloaded {
            Ok(mut downloaded) => {
                downloaded.header.stale = stale;
                return finish(args, target, &downloaded, unapplied);
            }
            Err(DownloadError::Write(error)) => return Err(unwritable(error)),
            Err(DownloadError::Broken { what, has_written }) => {
                // Bytes that were written to a stream cannot be removed for another attempt.
                if attempts >= client.nodes() || (has_written && target.is_stream()) {
                    return Err(BackupError::Node { node, what });
                }
                client.leave_node();
                target.begin_again().map_err(unwritable)?;
            }
        }
    }
}

/// Replaces the file, and prints a summary. A later revision is kept: this backup may be stale, or
/// of a cluster that was bootstrapped by mistake.
fn finish(
    args: &BackupArgs,
    target: Target,
    downloaded: &Downloaded,
    unapplied: u64,
) -> Result<(), BackupError> {
    let header = &downloaded.header;
    let unwritable = |error| BackupError::write(&args.file, error);
    // The file may have appeared while the backup arrived.
    target.check_replaceable().map_err(unwritable)?;
    let old = target.replaced().map_err(unwritable)?;
    if let Some(old) = old.filter(|it| it.revision > header.revision) {
        let is_same = old.cluster == header.cluster;
        let old = old.revision;
        let new = header.revision;
        if is_same && header.stale.is_some() {
            let what = format!(
                "it has revision {old}, and the stale backup only {new}. Name another file"
            );
            return Err(BackupError::write(&args.file, what));
        }
        let kept = keep_copy(&args.file, old).map_err(unwritable)?;
        let warning = format!(
            "warning: the cluster is only at revision {new}. The old backup is kept as {kept:?}"
        );
        say("backup", warning);
    }
    let is_stream = target.is_stream();
    let finished = target.finish();
    finished.map_err(|error| BackupError::write(&args.file, error))?;
    let stale = header.stale.map(|stale| format!(". It is {stale}"));
    let lack = (!header.has_idempotency_keys()).then_some(WITHOUT_IDEMPOTENCY_KEYS);
    let content = format!(
        "the cluster {:?} at revision {} (keys: {}, counters: {}){}{}",
        header.cluster,
        header.revision,
        grouped(downloaded.keys),
        grouped(downloaded.counters),
        stale.unwrap_or_default(),
        lack.unwrap_or_default()
    );
    summarize(args, is_stream, &content);
    if header.stale.is_some() {
        say("backup", warning(unapplied));
    }
    Ok(())
}

pub(super) fn summarize(args: &BackupArgs, is_stream: bool, content: &str) {
    let name = if is_dash(&args.file) {
        "standard output".into()
    } else {
        args.file.to_string_lossy()
    };
    let summary = format!("{name} has {content}");
    if is_stream {
        note(&summary);
    } else {
        // The command has succeeded, even if nobody reads its output.
        let _ = print(format!("{}\n", visible(&summary)));
    }
}

pub(super) fn warning(unapplied: u64) -> String {
    let stale = "warning: no leader has confirmed this backup, so it may lack acknowledged writes";
    if unapplied == 0 {
        return stale.to_owned();
    }
    format!(
        "{stale}. The log of the node has {} later entries, which it applies only with a leader. \
         `quorate members recover` keeps them",
        grouped(unapplied)
    )
}
