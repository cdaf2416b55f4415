//! Interval tree clocks of 2, 8 and 64 members, after the same events in each crate.

use itc::{IntervalTreeClock, LessThanOrEqual, Stamp};
use quorate_clocks::TreeStamp;

use crate::table::{Table, system};

/// The stamps of the same members in each crate, after 30 messages per member.
struct Group {
    quorate: Vec<TreeStamp>,
    itc: Vec<Stamp>,
}

impl Group {
    fn new(members: usize) -> Self {
        let mut group = Self {
            quorate: vec![TreeStamp::seed()],
            itc: vec![Stamp::seed()],
        };
        while group.itc.len() < members {
            let (left, right) = group.quorate.remove(0).fork().expect("not deep");
            group.quorate.extend([left, right]);
            let (left, right) = group.itc.remove(0).fork();
            group.itc.extend([left, right]);
        }
        for round in 0..30 * members {
            let (from, to) = (round * 7 % members, round * 5 % members);
            let message = group.quorate[from].send().expect("few events");
            group.quorate[to].receive(&message).expect("few events");
            let (message, sender) = group.itc[from].send();
            group.itc[from] = sender;
            group.itc[to] = group.itc[to].receive(&message);
        }
        // Both crates print the notation of the paper.
        for (quorate, itc) in group.quorate.iter().zip(&group.itc) {
            assert_eq!(
                quorate.to_string().replace(' ', ""),
                itc.to_string().replace(' ', "")
            );
        }
        group
    }

    /// Returns the stamps of the last and the first member.
    fn ends(mut self) -> (Ends<TreeStamp>, Ends<Stamp>) {
        let quorate = (self.quorate.pop(), self.quorate.swap_remove(0));
        let itc = (self.itc.pop(), self.itc.swap_remove(0));
        (
            (quorate.0.expect("two members"), quorate.1),
            (itc.0.expect("two members"), itc.1),
        )
    }
}

type Ends<S> = (S, S);

/// Returns a function that creates stamps for a run. Quorate's stamps cannot be cloned.
fn quorate(members: usize) -> impl Fn() -> Ends<TreeStamp> {
    move || Group::new(members).ends().0
}

fn itc(members: usize) -> impl Fn() -> Ends<Stamp> {
    move || Group::new(members).ends().1
}

pub(super) fn tables() -> Vec<Table> {
    [2, 8, 64].into_iter().flat_map(of_members).collect()
}

fn of_members(members: usize) -> Vec<Table> {
    let table = |name: &str, systems| Table {
        title: format!("interval tree clock of {members} members: {name}"),
        systems,
    };
    let (ours, theirs) = ("quorate", "itc");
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
