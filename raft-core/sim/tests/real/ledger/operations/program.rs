//! What each computer runs.

use std::future::pending;
use std::path::Path;
use std::sync::Arc;

use quorate_raft::{Error, Member, Settings, StoreError, seam};
use quorate_raft_log::files::Mode;
use quorate_raft_node::Message;
use quorate_raft_node::env::{Env, Task};
use quorate_raft_sim::real::{Computer, Network, Ports, lock};

use super::{FIRST_COUNT, Image, Life, YEAR, users};
use crate::ledger::app::{Ledger, directory};
use crate::ledger::program::watch;
use crate::ledger::record::with;
use crate::ledger::{bursts, callers};
use crate::site::{TIMEOUT, crash, tune};
use crate::wall_clock::Ahead;

pub(super) fn start<Old: Ledger, New: Ledger>(
    computer: Computer,
    network: Network<Message>,
    life: Arc<Life>,
) -> Task {
    let id = computer.id();
    with(|record| record.start(&computer));
    let image = lock(&life.stage).images[&id];
    Box::pin(async move {
        let ended = match image {
            Image::Old => serve::<Old>(&computer, &network, &life, None).await,
            Image::Held => serve::<New>(&computer, &network, &life, Some(1)).await,
            Image::New => serve::<New>(&computer, &network, &life, None).await,
        };
        match ended {
            Err(Error::Removed) if with(|record| record.flawed == Some(id)) => {}
            ended => crash(&computer, &format!("{ended:?}")),
        }
    })
}

async fn serve<A: Ledger>(
    computer: &Computer,
    network: &Network<Message>,
    life: &Arc<Life>,
    hold_version: Option<u32>,
) -> Result<(), Error> {
    let id = computer.id();
    let site = &life.site;
    let seed = life.seed;
    let mut settings = Settings::new(id, directory(id).join("member"), Ports::address(id));
    settings.founders = site.addresses.table(life.ids.iter().copied());
    settings.hold_version = hold_version;
    settings.timeout = TIMEOUT;
    settings.insecure_admin = true;
    if lock(&life.stage).begins_in_format_1 {
        seam::bootstrap_in_format_1(&mut settings);
    }
    settings.tune(move |options| {
        tune(options, seed);
        options.digest_every = 8;
    });
    let first = prepare::<A>(computer, life, &mut settings);
    let first = first.map_err(|error| Error::Start(error.to_string()))?;
    let mut world = site.world(computer);
    if life.ahead == Some(id) {
        computer.count("a calendar is far ahead");
        world.env = Arc::new(Ahead(computer.env(), Arc::new(YEAR.into())));
    }
    let transport = (site.addresses).listen(computer, network, settings.founders.clone());
    let member = world.start(settings, transport, first).await?;
    attend(computer, &member, life);
    member.run_until(pending::<()>()).await
}

/// Puts the backup on the disk, or returns the first state.
fn prepare<A: Ledger>(
    computer: &Computer,
    life: &Life,
    settings: &mut Settings,
) -> Result<Option<A>, StoreError> {
    if let Some(backup) = &lock(&life.stage).restored {
        let path = Path::new("/restored");
        let file = computer.files().open(path, Mode::Continue)?;
        file.write_all_at(backup, 0)?;
        settings.restore = Some(path.to_owned());
        let beyond = computer.wall().saturating_add(2 * YEAR).as_nanos() / 1_000;
        settings.restore_after = (!life.has_right_calendars()).then_some(beyond);
        return Ok(None);
    }
    if !life.has_first_state {
        return Ok(None);
    }
    let folder = directory(computer.id()).join(format!("first-{}", computer.life().seed));
    for folder in Vec::from_iter(folder.ancestors()).into_iter().rev().skip(1) {
        if computer.files().kind(folder)?.is_none() {
            computer.files().create_directory(folder)?;
        }
        computer.files().sync_directory(folder.parent().unwrap())?;
    }
    // Only the value of the first founder counts.
    let count = FIRST_COUNT * computer.id().0;
    let version = settings.hold_version.unwrap_or(A::VERSION);
    Ok(Some(A::open(&folder)?.with_count(count, version)))
}

fn attend<A: Ledger>(computer: &Computer, member: &Member<A>, life: &Arc<Life>) {
    life.site.ports.serve(computer, seam::answerer(member));
    let own = computer.clone();
    member.while_leading(move |member, token| {
        callers::lead(&own, member, token);
        pending()
    });
    let own = || computer.clone();
    let handle = || member.clone();
    (lock(&life.stage).members).insert(computer.id(), Box::new(handle()));
    computer.spawn(watch(own(), handle()));
    computer.spawn(callers::follow(own(), handle()));
    computer.spawn(callers::on_member(own(), handle(), Arc::clone(&life.setup)));
    computer.spawn(bursts::on_member(own(), handle(), Arc::clone(&life.setup)));
    computer.spawn(users::on_member(own(), handle(), Arc::clone(life)));
}
