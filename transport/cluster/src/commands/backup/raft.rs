//! `quorate backup --raft`.

use quorate_raft::Error;
use quorate_raft::seam::BackupCheck;

use super::BackupError;
use super::save::{summarize, warning};
use super::target::{Target, detached};
use crate::commands::args::BackupArgs;
use crate::commands::{CommandError, Embedded, say};

pub(super) async fn run(args: &BackupArgs, cluster: Embedded) -> Result<(), BackupError> {
    let unwritable = |error| BackupError::write(&args.file, error);
    let target = Target::of(&args.file).map_err(unwritable)?;
    let mut sink = target.open().await.map_err(unwritable)?;
    let begin = async |is_current| match (args.force, is_current) {
        (true, _) => cluster.admin.download_forced(is_current).await,
        (false, true) => cluster.admin.download().await,
        (false, false) => cluster.admin.download_stale().await,
    };
    let download = match begin(true).await {
        Err(Error::NotDone(_)) if args.allow_stale => begin(false).await,
        Err(error @ Error::NotDone(_)) => Err(BackupError::NotCurrent(error.into()))?,
        Err(Error::Refused(why)) => Err(CommandError::Input(why))?,
        download => download,
    };
    let mut download = download.map_err(CommandError::Raft)?;
    let backup = if let Target::File { path, .. } = &target {
        download.save(path).await.map_err(CommandError::Raft)?
    } else {
        let mut check = BackupCheck::default();
        while let Some(chunk) = download.chunk().await.map_err(CommandError::Raft)? {
            check.add(&chunk);
            let written = detached(move || sink.write(&chunk).map(|()| sink)).await;
            sink = written.map_err(unwritable)?.map_err(unwritable)?;
        }
        sink.sync().map_err(unwritable)?;
        check.finish().map_err(CommandError::Refused)?
    };
    let name = backup.cluster;
    let index = backup.index.0;
    let version = backup.version;
    let content = format!("the cluster {name:?} at index {index} (version {version})");
    summarize(args, target.is_stream(), &content);
    if !backup.is_current {
        say("backup", warning(backup.unapplied));
    }
    Ok(())
}
