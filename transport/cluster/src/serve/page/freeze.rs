//! Freezes the whole process for a while, like a machine that is paused.

use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use serde::{Deserialize, Serialize};
use tokio::process::Command;

use crate::api::ProblemKind;
use crate::serve::answer::{Answered, json};
use crate::serve::app::App;
use crate::serve::{Failure, admin, request};

const MAX_SECONDS: u64 = 60;
/// The time in which the answer reaches the client.
const FREEZE_DELAY: Duration = Duration::from_millis(100);

/// A stopped process cannot continue itself, so a shell does it. It begins when its standard input
/// ends.
const SCRIPT: &str = "read -r _; kill -STOP \"$0\"; sleep \"$1\"; kill -CONT \"$0\"";

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Freeze {
    seconds: u64,
}

pub(in crate::serve) async fn freeze(State(app): State<Arc<App>>, body: Body) -> Answered {
    if app.faults.is_none() {
        return Err(admin::not_allowed());
    }
    let freeze: Freeze = request::json(&app, body).await?;
    let seconds = freeze.seconds;
    if !(1..=MAX_SECONDS).contains(&seconds) {
        return Err(Failure::malformed(format!(
            "seconds is {seconds}. Use 1 to {MAX_SECONDS}"
        )));
    }
    let mut shell = Command::new("/bin/sh");
    shell
        .args(["-c", SCRIPT])
        .args([std::process::id().to_string(), seconds.to_string()])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        // Control-C in the terminal of the node must not end the shell before it continues the
        // node.
        .process_group(0);
    let shell = tokio::task::spawn_blocking(move || shell.spawn()).await;
    let shell = shell.unwrap_or_else(|error| Err(error.into()));
    let mut shell = shell.map_err(|error| {
        Failure::new(
            ProblemKind::FaultsNotAllowed,
            format!("cannot start /bin/sh, which would continue the frozen node: {error}"),
        )
    })?;
    tracing::warn!(seconds, "PUT /v1/faults/freeze freezes this node");
    tokio::spawn(async move {
        tokio::time::sleep(FREEZE_DELAY).await;
        // This also closes its standard input.
        let _ = shell.wait().await;
    });
    Ok(json(&freeze))
}
