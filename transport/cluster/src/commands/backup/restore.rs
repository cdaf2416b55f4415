//! `quorate restore`.

use std::borrow::Cow;
use std::fs::File;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::io::{self, BufRead, BufReader};
use std::path::Path;
use std::process::ExitCode;
use std::time::SystemTime;

use quorate_raft_core::Index;

use super::salvage::salvage;
use super::{BackupError, is_dash};
use crate::commands::args::RestoreArgs;
use crate::commands::say;
use crate::serve::{Founder, MAX_CLUSTER_BYTES, ServeOptions, numbering};
use crate::service::Service;
use crate::service::backup_file::{self, FormatError, Header};
use crate::terminal::print;

/// Runs the command.
pub(crate) fn restore(args: &RestoreArgs) -> ExitCode {
    match run(args) {
        Ok(done) => {
            // The command has succeeded, even if nobody reads its output.
            let _ = print(done);
            ExitCode::SUCCESS
        }
        Err(error) => error.report("restore"),
    }
}

fn run(args: &RestoreArgs) -> Result<String, BackupError> {
    let data = &args.data;
    let file = if is_dash(&args.file) {
        Path::new("standard input")
    } else {
        &args.file
    };
    let unwritable = |error| BackupError::write(data, error);
    let mut options = ServeOptions::new(args.id, data);
    if let Some(name) = &args.cluster {
        options.cluster.clone_from(name);
    }
    // Reserve the directory before the file is read: a pipe can be read only once, and no node must
    // begin an empty cluster here meanwhile.
    let founder = Founder::reserve(&options).map_err(unwritable)?;
    let path = file.to_owned();
    let (header, service) = if args.accept_data_loss {
        let salvaged = salvage(file, data, args.force).map_err(|error| error.to_string());
        salvaged.map_err(|what| BackupError::Salvage { path, what })?
    } else {
        read(&args.file).map_err(|source| BackupError::File { path, source })?
    };
    if args.cluster.is_none() {
        options.cluster = new_name(&header.cluster);
    }
    let newest = header.revision.max(header.token);
    let start = numbering::start(newest, SystemTime::now(), args.after)?;
    let service = service.continue_with(header.limits, start);
    let founded = founder.found(&options, Index(start), &service);
    founded.map_err(unwritable)?;
    if let Some(stale) = header.stale {
        say("restore", format!("warning: the backup is {stale}"));
    }
    let cluster = quoted(&options.cluster);
    Ok(format!(
        "{} has the data of {}. New revisions and fencing tokens are above {start}.\nStart the \
         first node of the new cluster with\n  quorate serve --id {} --data {} --cluster \
         {cluster} --listen ADDR --http ADDR --join ADDRS\nStart each other node with an empty \
         directory and an id of its own:\n  quorate serve --id ID --data DIR --cluster {cluster} \
         --listen ADDR --http ADDR --join ADDRS\nADDRS are the --http addresses of all nodes. No \
         node may have --peer, --founder, QUORATE_PEER, QUORATE_FOUNDER or QUORATE_FOUNDERS.\n",
        data.display(),
        file.display(),
        args.id,
        quoted(&data.to_string_lossy()),
    ))
}

/// A name that no other cluster has. Nodes refuse connections from clusters with another name, so
/// surviving nodes of the old cluster cannot take part in the new one.
fn new_name(old: &str) -> String {
    let random = RandomState::new().build_hasher().finish();
    let suffix = format!("-{:08x}", random >> 32);
    let mut name: String = old.chars().filter(|char| !char.is_control()).collect();
    while name.len() + suffix.len() > MAX_CLUSTER_BYTES {
        name.pop();
    }
    name + &suffix
}

/// Quotes a word of a command if a shell would change it.
fn quoted(word: &str) -> Cow<'_, str> {
    // Fails only for NUL, which no argument has, and which `new_name` removes.
    shlex::try_quote(word).unwrap_or_default()
}

fn read(path: &Path) -> Result<(Header, Service), FormatError> {
    let file: Box<dyn BufRead> = if is_dash(path) {
        Box::new(io::stdin().lock())
    } else {
        Box::new(BufReader::new(File::open(path)?))
    };
    backup_file::read_service(file)
}
