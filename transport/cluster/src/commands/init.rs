//! `quorate init`.

use std::path;
use std::process::ExitCode;
use std::time::Duration;

use quorate_raft::seam::start::initialize;
use quorate_raft::{Admin, Error, Init, Initialized};
use quorate_raft_node::env::System;
use serde_json::json;

use super::args::{InitArgs, RaftArgs};
use super::{CommandError, advice, print_answer, raft, say};
use crate::serve::HttpPeers;

/// The default of `--timeout`. Nodes that were just deployed need some time to start.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn run(args: InitArgs) -> Result<ExitCode, CommandError> {
    let connect = &args.connect;
    let timeout = if connect.client.timeout.is_default {
        TIMEOUT
    } else {
        Duration::from_secs(connect.timeout)
    };
    let mut init = Init::nodes(args.nodes);
    if let Some(backup) = &args.from {
        // The node has another working directory.
        let backup = path::absolute(backup).ok();
        let backup = backup.filter(|path| path.to_str().is_some());
        let invalid = || CommandError::Input("--from needs a path in UTF-8".to_owned());
        init = init.from(backup.ok_or_else(invalid)?);
    }
    if let Some(after) = args.after {
        init = init.after(after);
    }
    if args.raft.group.is_some() {
        let why = "only your program creates a group, with `Groups::create` or `Groups::restore`";
        Err(CommandError::Input(why.to_owned()))
    } else if args.raft == RaftArgs::default() {
        of_service(&args, &init, timeout).await
    } else {
        let mut settings = raft::settings(&args.raft, &connect.client)?;
        settings.timeout = timeout;
        let admin = Admin::new(settings).map_err(CommandError::NoMember)?;
        conclude(&args, admin.init(init).await)
    }
}

/// Prints the result, and returns its exit code.
fn conclude(args: &InitArgs, result: Result<Initialized, Error>) -> Result<ExitCode, CommandError> {
    match result {
        Ok(cluster) => report(args, &cluster).map(|()| ExitCode::SUCCESS),
        Err(error) => {
            say("init", &error);
            Ok(ExitCode::from(match error {
                Error::NotDone(_) => 3,
                Error::Unknown(_) => 4,
                _ => 1,
            }))
        }
    }
}

async fn of_service(
    args: &InitArgs,
    init: &Init,
    timeout: Duration,
) -> Result<ExitCode, CommandError> {
    let env = System::current().map_err(|error| CommandError::Input(error.to_string()))?;
    let peers = peers(args)?;
    match initialize(&env, &peers, &args.connect.servers, init, timeout).await {
        Err(Error::Refused(why)) if peers.is_denied() => Err(CommandError::Input(format!(
            "{why}. Set --token-file or QUORATE_TOKEN_FILE to a file with the right token"
        ))),
        result => conclude(args, result),
    }
}

pub(crate) fn peers(args: &InitArgs) -> Result<HttpPeers, CommandError> {
    let client = args.connect.to_client()?;
    Ok(HttpPeers::new(client, |failure| {
        format!("{failure}{}", advice(failure))
    }))
}

fn report(args: &InitArgs, cluster: &Initialized) -> Result<(), CommandError> {
    let id = cluster.cluster_id.as_deref();
    let name = id.map_or_else(|| "cluster".to_owned(), |id| format!("cluster {id}"));
    let voters = match args.nodes {
        1 => "Its node votes".to_owned(),
        nodes => format!("All {nodes} nodes vote"),
    };
    let text = match &args.from {
        _ if !cluster.is_new => format!("The {name} exists already. Nothing was changed.\n"),
        Some(backup) => format!("Restored {} as the {name}. {voters}.\n", backup.display()),
        None => format!("Created the {name}. {voters}.\n"),
    };
    let answer = json!({ "cluster_id": id, "created": cluster.is_new });
    print_answer(args.connect.json, &answer, &text)
}
