//! Clients that never stop. They reach every running machine, also lost ones and islands.

use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft::NodeId;

use crate::history::{History, Span};
use crate::{Applied, Product, Site, Written};

/// The longest pause between two calls. A call does not wait for the one before.
const PAUSE: Duration = Duration::from_millis(400);

pub(crate) async fn run<P: Product>(site: Site, product: P) {
    let outside = site.outside();
    for command in 1.. {
        outside.sleep(outside.up_to(PAUSE)).await;
        let state = site.state();
        let running = state
            .machines
            .iter()
            .filter(|(_, it)| it.running().is_some());
        let running = Vec::from_iter(running.map(|(machine, _)| *machine));
        let Some(&machine) = running.get(outside.below(running.len().max(1) as u64) as usize)
        else {
            continue;
        };
        if outside.below(2) == 0 {
            outside.spawn(write(site.clone(), product.clone(), machine, command));
        } else {
            outside.spawn(read(site.clone(), product.clone(), machine));
        }
    }
}

async fn write(site: Site, product: impl Product, machine: NodeId, command: u64) {
    let began = site.outside().true_now();
    match product.write(machine, command).await {
        Written::At(index, by) => {
            let applied = Applied { index, command };
            site.outside().note(|| format!("{applied:?} by {by:?}"));
            site.outside().count("a write is acknowledged");
            check(&site, began, |history, call| {
                history.write(applied, by, call)
            });
        }
        Written::NotDone => check(&site, began, |history, _| history.refuse(command)),
        Written::Unknown => {}
    }
}

pub(crate) async fn read(site: Site, product: impl Product, machine: NodeId) {
    let began = site.outside().true_now();
    if let Ok((listing, by)) = product.read(machine).await {
        site.outside()
            .note(|| format!("reads up to {:?} by {by:?}", listing.commands.last()));
        site.outside().count("a read is answered");
        check(&site, began, |history, call| {
            history.read(&listing, by, call)
        });
        if let Some(machine) = site.state().machines.get_mut(&machine) {
            machine.served_at = machine.served_at.max(began);
        }
    }
}

fn check(
    site: &Site,
    began: Instant,
    judge: impl FnOnce(&mut History, Span) -> Result<(), String>,
) {
    let ended = site.outside().true_now();
    let judged = judge(&mut site.state().history, Span { began, ended });
    if let Err(what) = judged {
        site.outside().fail(what);
    }
}
