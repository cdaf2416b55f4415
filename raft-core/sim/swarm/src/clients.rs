//! Clients that never stop. They reach every running machine, also lost ones and islands.

use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft::NodeId;

use crate::history::{History, Span};
use crate::product::LARGE_EVERY;
use crate::{Applied, Product, Site, Written};

pub(crate) const ACKNOWLEDGED: &str = "a write is acknowledged";

/// The longest pause between two calls. A call does not wait for the one before.
const PAUSE: Duration = Duration::from_millis(400);
/// One of this many calls is a burst.
const BURST_ONE_IN: u64 = 10;
const MAX_BURST: u64 = 64;
/// The time between two writes of an import.
const IMPORT_PAUSE: Duration = Duration::from_millis(50);
/// Bursts end after this many commands, because each read returns all of them.
const MAX_COMMANDS: u64 = 600;

pub(crate) async fn run<P: Product>(site: Site, product: P) {
    let outside = site.outside();
    loop {
        outside.sleep(outside.up_to(PAUSE)).await;
        let state = site.state();
        let running = state
            .machines
            .iter()
            .filter(|(_, it)| it.running().is_some());
        let running = Vec::from_iter(running.map(|(machine, _)| *machine));
        let may_burst = !state.is_sparing_links && state.history.last_command < MAX_COMMANDS;
        let may_write = !state.is_quiet;
        drop(state);
        let Some(&machine) = running.get(outside.below(running.len().max(1) as u64) as usize)
        else {
            continue;
        };
        if outside.below(BURST_ONE_IN) == 0 && may_burst && may_write {
            burst(&site, &product, machine);
        } else if outside.below(2) == 0 && may_write {
            outside.spawn(write(site.clone(), product.clone(), machine));
        } else {
            outside.spawn(read(site.clone(), product.clone(), machine));
        }
    }
}

/// Begins many writes: each in its own call, all in one call, or through a remote client.
fn burst(site: &Site, product: &impl Product, machine: NodeId) {
    let outside = site.outside();
    let count = 2 + outside.below(MAX_BURST);
    let remote = match outside.below(3) {
        0 => {
            for _ in 0..count {
                outside.spawn(write(site.clone(), product.clone(), machine));
            }
            return;
        }
        1 => None,
        _ => Some(vec![site.setup(machine).host]),
    };
    let commands = Vec::from_iter((0..count).map(|_| site.state().history.next_command()));
    let began = outside.true_now();
    let call = product
        .clone()
        .write_many(machine, remote, commands.clone());
    let site = site.clone();
    outside.spawn(async move {
        for (command, written) in commands.into_iter().zip(call.await) {
            note_write(&site, command, began, written);
        }
    });
}

/// Begins writes of large commands, which a thin link needs a second each to carry. They come one
/// after the other, because a follower answers nothing while a single bundle of them arrives.
pub(crate) fn import(site: &Site, product: &impl Product, machine: NodeId, count: u64) {
    for earlier in 0..count as u32 {
        let mut state = site.state();
        let last = &mut state.history.last_command;
        *last = (*last + 1).next_multiple_of(LARGE_EVERY);
        let write = write_command(site.clone(), product.clone(), machine, *last);
        drop(state);
        let outside = site.outside().clone();
        site.outside().spawn(async move {
            outside.sleep(IMPORT_PAUSE * earlier).await;
            write.await;
        });
    }
}

/// Returns whether the write was acknowledged.
pub(crate) async fn write_once(site: Site, product: impl Product, machine: NodeId) -> bool {
    let command = site.state().history.next_command();
    write_command(site, product, machine, command).await
}

async fn write_command(site: Site, product: impl Product, machine: NodeId, command: u64) -> bool {
    let began = site.outside().true_now();
    let written = product.write(machine, command).await;
    note_write(&site, command, began, written)
}

pub(crate) async fn write(site: Site, product: impl Product, machine: NodeId) {
    write_once(site, product, machine).await;
}

fn note_write(site: &Site, command: u64, began: Instant, written: Written) -> bool {
    match written {
        Written::At(at, by) => {
            let applied = Applied { at, command };
            if at.index > at.entry {
                site.outside().count("a write is in a bundle, or after one");
            }
            site.outside().note(|| format!("{applied:?} by {by:?}"));
            site.outside().count(ACKNOWLEDGED);
            check(site, began, |history, call| {
                history.write(applied, by, call)
            });
            return true;
        }
        Written::NotDone => check(site, began, |history, call| {
            history.refuse(command, call.ended)
        }),
        Written::Unknown => {}
    }
    false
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
