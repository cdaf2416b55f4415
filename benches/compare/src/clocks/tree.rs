//! Interval tree clocks of 2, 8 and 64 members, after the same events in each crate.

use itc::{IntervalTreeClock, LessThanOrEqual, Stamp};
use quorate_benches::inputs::tree_stamps;
use quorate_clocks::TreeStamp;

use crate::table::{Table, system};

const MESSAGES_PER_MEMBER: usize = 30;

/// The stamps of the last and the first member.
fn ends<S>(mut stamps: Vec<S>) -> (S, S) {
    (stamps.pop().expect("two members"), stamps.swap_remove(0))
}

/// Returns a function that creates stamps for a run. Quorate's stamps cannot be cloned.
fn quorate(members: usize) -> impl Fn() -> (TreeStamp, TreeStamp) {
    move || ends(tree_stamps(members, MESSAGES_PER_MEMBER * members))
}

fn itc(members: usize) -> impl Fn() -> (Stamp, Stamp) {
    move || ends(itc_stamps(members, MESSAGES_PER_MEMBER * members))
}

fn itc_stamps(members: usize, messages: usize) -> Vec<Stamp> {
    let mut stamps = vec![Stamp::seed()];
    while stamps.len() < members {
        let (left, right) = stamps.remove(0).fork();
        stamps.extend([left, right]);
    }
    for round in 0..messages {
        let from = round * 7 % members;
        let to = round * 5 % members;
        let (message, sender) = stamps[from].send();
        stamps[from] = sender;
        stamps[to] = stamps[to].receive(&message);
    }
    // Both crates print the notation of the paper.
    for (quorate, itc) in tree_stamps(members, messages).iter().zip(&stamps) {
        assert_eq!(
            quorate.to_string().replace(' ', ""),
            itc.to_string().replace(' ', "")
        );
    }
    stamps
}

pub(super) fn tables() -> Vec<Table> {
    [2, 8, 64].into_iter().flat_map(of_members).collect()
}

fn of_members(members: usize) -> Vec<Table> {
    let table = |name: &str, systems| Table {
        title: format!("interval tree clock of {members} members: {name}"),
        systems,
    };
    let ours = "quorate";
    let theirs = "itc";
    vec![
        table(
            "event",
            vec![
                system(ours, quorate(members), |(stamp, _)| stamp.event()),
                system(theirs, itc(members), |(stamp, _)| *stamp = stamp.event()),
            ],
        ),
        table(
            "peek",
            vec![
                system(ours, quorate(members), |(stamp, _)| stamp.peek()),
                system(theirs, itc(members), |(stamp, _)| stamp.peek().0),
            ],
        ),
        table(
            "compare",
            vec![
                system(ours, quorate(members), |(a, b)| {
                    a.history().relation(b.history())
                }),
                system(theirs, itc(members), |(a, b)| (a.leq(b), b.leq(a))),
            ],
        ),
        table(
            "includes",
            vec![
                system(ours, quorate(members), |(a, b)| {
                    a.history().includes(b.history())
                }),
                system(theirs, itc(members), |(a, b)| b.leq(a)),
            ],
        ),
        table(
            "send and receive a message",
            vec![
                system(ours, quorate(members), |(a, b)| {
                    let message = a.send().ok()?;
                    b.receive(&message).ok()
                }),
                system(theirs, itc(members), |(a, b)| {
                    let (message, sender) = a.send();
                    *a = sender;
                    *b = b.receive(&message);
                }),
            ],
        ),
        table(
            "fork and join",
            vec![
                system(
                    ours,
                    {
                        let make = quorate(members);
                        move || Some(make().0)
                    },
                    |stamp| {
                        let (left, right) = stamp.take()?.fork().ok()?;
                        *stamp = Some(left.join(right).ok()?);
                        Some(())
                    },
                ),
                system(theirs, itc(members), |(stamp, _)| {
                    let (left, right) = stamp.fork();
                    *stamp = left.join(&right);
                }),
            ],
        ),
    ]
}
