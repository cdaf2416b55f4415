//! `quorate lease`.

use std::process::ExitCode;
use std::time::Duration;

use super::acquire::{NotAcquired, acquire, seconds};
use super::args::{LeaseArgs, LeaseCommand};
use super::connect::{answer, once};
use super::pages::print_pages;
use super::{CommandError, line, print_answer, run};
use crate::api::{LeaseState, ReleaseLease, RenewLease};
use crate::client::{Client, Page, Route, WriteOptions};
use crate::interrupts::Interrupts;
use crate::terminal::{Table, print, visible_name};

const HEAD: [&str; 4] = ["LEASE", "TOKEN", "EXPIRES IN", "OWNER"];

pub(super) async fn run(args: LeaseArgs) -> Result<ExitCode, CommandError> {
    let json = args.connect.json;
    let patience = Duration::from_secs(args.connect.timeout);
    let mut client = args.connect.to_client()?;
    match args.command {
        LeaseCommand::List { prefix, level } => {
            let page = Page {
                prefix,
                ..Page::default()
            };
            let level = level.consistency;
            let ask = async |client: &mut Client, page: &Page| client.leases(page, level).await;
            print_pages(&mut client, json, page, Some(HEAD), row, ask).await?;
        }
        LeaseCommand::Show { name, level } => {
            let level = level.consistency;
            let Some(lease) = answer(client.lease(&name, level, Route::Leader).await)?.found else {
                return Err(CommandError::Refused(format!(
                    "nobody holds the lease {name:?}"
                )));
            };
            let text = Table::new().lines(&[HEAD.map(str::to_owned), row(&lease)]);
            print(if json { line(&lease) } else { text })?;
        }
        LeaseCommand::Acquire(args) => {
            let mut interrupts = Interrupts::new()
                .map_err(|error| CommandError::Input(format!("cannot catch signals: {error}")))?;
            let granted = match acquire(&mut client, patience, &args, &mut interrupts).await {
                Ok(granted) => granted,
                Err(NotAcquired::Held(_, Some(failure))) => {
                    return Err(CommandError::Unknown { failure });
                }
                Err(NotAcquired::Held(why, None)) => return Err(CommandError::Refused(why)),
                Err(NotAcquired::Interrupted(code)) => return Ok(ExitCode::from(code)),
                Err(NotAcquired::Failed(error)) => return Err(error),
            };
            let text = format!("{}:{}\n", visible_name(&granted.name), granted.token);
            print_answer(json, &granted, &text)?;
        }
        LeaseCommand::Renew { lease, ttl } => {
            let asked = RenewLease {
                token: lease.token,
                ttl_ms: ttl * 1_000,
            };
            // A repeated renewal is harmless, so it needs no idempotency key.
            let options = WriteOptions::default();
            let renewed = answer(client.renew(&lease.lease, &asked, &options).await)?;
            let text = format!("expires in {}\n", seconds(renewed.ttl_ms));
            print_answer(json, &renewed, &text)?;
        }
        LeaseCommand::Release { lease } => {
            let asked = ReleaseLease { token: lease.token };
            let options = once();
            let released = answer(client.release(&lease.lease, &asked, &options).await)?;
            print_answer(json, &released, "released\n")?;
        }
        LeaseCommand::Run { lease, command } => {
            return Ok(run::run(client, patience, &lease, &command).await);
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn row(lease: &LeaseState) -> [String; 4] {
    [
        lease.name.clone(),
        lease.token.to_string(),
        seconds(lease.remaining_ms),
        lease.owner.clone(),
    ]
}
