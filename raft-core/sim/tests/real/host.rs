//! A program with a [`Host`] and three groups, whose members move between hosts.

use std::future::poll_fn;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use quorate_raft_log::files::{Fate, Operation};
use quorate_raft_node::env::Task;
use quorate_raft_node::{
    Durable, GroupId, Host, HostOptions, OpenError, Parcel, RemoveFailed, StartError,
};
use quorate_raft_sim::real::{Computer, Network, Program};

use super::book::{Seat, SharedBook};
use super::member::{Cause, End, attend, judge, judge_fault, judge_start, squeeze_disk};
use super::settings::Settings;
use super::state::{Engine, InMemory, State};

const DIRECTORY: &str = "/data/host";

/// The group with this place among the books has its state on disk.
const DURABLE: usize = 1;

pub(super) fn directory(group: usize) -> PathBuf {
    Path::new(DIRECTORY).join(format!("groups/{group}"))
}

pub(super) struct Hosts {
    pub(super) books: Vec<SharedBook>,
    pub(super) settings: Arc<Settings>,
}

impl Program for Hosts {
    type Message = Parcel;

    fn start(&mut self, computer: Computer, network: Network<Parcel>) {
        let seats = self.books.iter().enumerate().map(|(group, book)| {
            let seat = Seat {
                computer: computer.clone(),
                book: Arc::clone(book),
                settings: Arc::clone(&self.settings),
                directory: directory(group),
            };
            seat.member(|member| (member.waiting.clear(), member.status.take()));
            seat
        });
        computer.spawn(main(seats.collect(), network));
    }

    fn label(&self, parcel: &Parcel) -> String {
        match parcel {
            Parcel::Group { group, message } => {
                format!("{group}: {}", quorate_raft_sim::label(message))
            }
            _ => "heartbeats".to_owned(),
        }
    }
}

async fn main(seats: Vec<Seat>, network: Network<Parcel>) {
    let first = &seats[0];
    let computer = &seats[0].computer;
    first.settings.await_start(computer).await;
    let mut may_be_locked = false;
    loop {
        let mut options = HostOptions::new(computer.id());
        options.groups = first.settings.options_of_start(computer);
        options.log = first.settings.log.clone();
        options.apply_threads = 1 + computer.below(2) as usize;
        let budget = || [None, Some(300), Some(20_000)][computer.below(3) as usize];
        options.groups.host_log_bytes = budget();
        options.groups.host_memory_bytes = budget().map(|bytes| bytes as usize);
        match Host::open_in(
            computer.env(),
            Path::new(DIRECTORY),
            options,
            first.settings.listen(computer, &network),
        ) {
            Ok(host) => {
                squeeze_disk(first);
                run_groups(&host, &seats).await;
                may_be_locked = computer.below(2) == 0;
                if may_be_locked {
                    computer.count("the runtime is dropped");
                    computer.drop_runtime();
                } else {
                    computer.count("a host shuts down");
                    host.shutdown().await;
                }
            }
            Err(StartError::Log(OpenError::Locked { .. })) if may_be_locked => {
                pause(computer).await
            }
            Err(error) => {
                judge_start(first, &error);
                return computer.exit();
            }
        }
    }
}

async fn pause(computer: &Computer) {
    let most = Duration::from_micros(16 << computer.below(14));
    computer.sleep(computer.up_to(most)).await;
}

/// Ends when an operator wants to stop the host.
async fn run_groups(host: &Host, seats: &[Seat]) {
    let group = |(place, seat): (usize, &Seat)| -> Task {
        let host = host.clone();
        let group = GroupId(place as u64);
        let seat = seat.clone();
        if place == DURABLE {
            Box::pin(run_group::<Durable<Engine>>(host, group, seat))
        } else {
            Box::pin(run_group::<InMemory>(host, group, seat))
        }
    };
    let mut groups: Vec<Task> = seats.iter().enumerate().map(group).collect();
    poll_fn(|cx| {
        let has_ended = groups
            .iter_mut()
            .any(|group| group.as_mut().poll(cx).is_ready());
        if has_ended {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    })
    .await;
}

async fn run_group<S: State>(host: Host, group: GroupId, seat: Seat) {
    let computer = &seat.computer;
    let mut may_be_in_use = false;
    loop {
        let role = seat.member(|member| {
            (!member.is_refused || member.is_removed)
                .then_some((member.is_removed, member.is_founder))
        });
        let end = match role.flatten() {
            None => {
                found_again::<S>(&host, group, &seat);
                computer.sleep(Duration::from_millis(200)).await;
                continue;
            }
            Some((true, _)) => remove(&host, group, &seat).await,
            Some((false, is_founder)) => {
                let founders = seat.settings.founders.members().iter();
                let founders = founders.copied().filter(|_| is_founder);
                match host.group(group, founders, S::new(&seat)) {
                    Ok(node) => match attend(&node, &seat).await {
                        End::Failed => End::Failed,
                        End::Restart if computer.below(3) == 0 => return,
                        End::Restart if computer.below(2) == 0 => {
                            computer.count("the last handle is dropped");
                            may_be_in_use = true;
                            End::Restart
                        }
                        End::Restart | End::Removed => {
                            computer.count("a node shuts down");
                            may_be_in_use = false;
                            judge_fault(&seat, node.shutdown().await.err())
                        }
                    },
                    Err(StartError::InUse(_)) if may_be_in_use => {
                        pause(computer).await;
                        End::Restart
                    }
                    Err(error) => judge_start(&seat, &error),
                }
            }
        };
        if matches!(end, End::Failed) {
            computer.exit();
            return std::future::pending().await;
        }
    }
}

/// A program that founds its groups at each start does so after they have moved away, too.
fn found_again<S: State>(host: &Host, group: GroupId, seat: &Seat) {
    let computer = &seat.computer;
    let founders = seat.settings.founders.members();
    let id = computer.id();
    if !seat.book().deleted.contains(&id)
        || !founders.contains(&id)
        || seat.member(|_| ()).is_some()
    {
        return;
    }
    match host.group(group, founders.iter().copied(), S::new(seat)) {
        Err(StartError::Removed { .. }) => computer.count("a host refuses to found a group again"),
        Err(_) => {}
        Ok(_) => seat.check(|_| Err("founded twice: a group that has left".to_owned())),
    }
}

async fn remove(host: &Host, group: GroupId, seat: &Seat) -> End {
    let computer = &seat.computer;
    let has_log = host.groups().contains(&group);
    let has_begun = seat.member(|member| member.is_being_deleted) == Some(true);
    if has_begun && !has_log && computer.disk().sizes().contains_key(&seat.directory) {
        seat.check(|_| Err("half removed: a member has its files, but no log".to_owned()));
    }
    // Without a durable entry, any crash can lose the log.
    seat.member(|member| member.is_being_deleted |= member.has_entries);
    if computer.below(2) == 0 {
        computer.doom(Operation::Remove, Fate::Dies);
    }
    match host.remove(group) {
        Ok(()) if computer.is_dead() => End::Failed,
        Ok(()) => {
            computer.count("a host removes its member");
            let mut book = seat.book();
            let member = book.members.remove(&computer.id());
            if member.is_some_and(|member| member.has_entries) {
                book.deleted.insert(computer.id());
            }
            book.returning.push(computer.id());
            End::Removed
        }
        Err(RemoveFailed::InUse(_)) => {
            pause(computer).await;
            End::Removed
        }
        Err(error) => judge(seat, "no removal", Cause::Disk, &error),
    }
}
