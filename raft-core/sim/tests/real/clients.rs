//! Proposals and reads of every kind. Some callers give up, and the others wait for ever.

use std::time::Duration;

use quorate_raft_node::{Bytes, Index, Node, ProposeFailed, ReadAt, ReadFailed, ReadLevel};

use super::book::Seat;
use super::state::State;

/// Runs a future as a task. It must end after the faults have, unless its caller gives up.
pub(super) fn begin(
    seat: &Seat,
    what: &'static str,
    future: impl Future<Output = ()> + Send + 'static,
) {
    begin_boxed(seat.clone(), what, Box::pin(future));
}

fn begin_boxed(seat: Seat, what: &'static str, future: quorate_raft_node::env::Task) {
    let number = seat.book().number();
    seat.member(|member| member.waiting.insert(number, what));
    seat.computer.clone().spawn(async move {
        let computer = &seat.computer;
        if computer.is_calm() || computer.below(4) > 0 {
            future.await;
        } else {
            let patience = computer.up_to(Duration::from_micros(1 << computer.below(20)));
            if computer.timeout(patience, future).await.is_none() {
                computer.count("a caller drops its future");
            }
        }
        seat.member(|member| member.waiting.remove(&number));
    });
}

pub(super) fn act<S: State>(node: &Node<S>, seat: &Seat) {
    let computer = &seat.computer;
    let burst = if computer.below(20) == 0 { 8 } else { 1 };
    for _ in 0..burst {
        match computer.below(10) {
            0..=2 => begin(seat, "a proposal", drop_result(propose(node, seat, false))),
            3..=5 => begin(
                seat,
                "a forwarded proposal",
                drop_result(propose(node, seat, true)),
            ),
            6 => read(node, seat, ReadLevel::Linearizable),
            7 if seat.settings.has_steady_clocks => read(node, seat, ReadLevel::Lease),
            7 | 8 => read(node, seat, ReadLevel::Anywhere),
            _ => read(node, seat, ReadLevel::Local),
        }
    }
}

pub(super) async fn drop_result(future: impl Future) {
    future.await;
}

pub(super) fn propose<S: State>(
    node: &Node<S>,
    seat: &Seat,
    anywhere: bool,
) -> impl Future<Output = Result<(), ProposeFailed>> + Send + use<S> {
    let seat = seat.clone();
    let number = seat.book().number();
    let mut command = number.to_le_bytes().to_vec();
    let most = if seat.computer.below(10) == 0 {
        249
    } else {
        16
    };
    command.resize(8 + seat.computer.below(most) as usize, 7);
    let command = Bytes::from(command);
    let answer: std::pin::Pin<Box<dyn Future<Output = _> + Send>> = if anywhere {
        Box::pin(node.propose_anywhere(command))
    } else {
        Box::pin(node.propose(command))
    };
    async move {
        let computer = &seat.computer;
        let seen = seat.book().seen;
        computer.note(|| format!("proposes {number}"));
        let answer = answer.await;
        computer.note(|| format!("{number}: {answer:?}"));
        match &answer {
            Ok(applied) => {
                seat.check(|book| book.acknowledge(number, applied, seen, computer.true_now()))
            }
            Err(failed) if failed.may_have_happened() => {}
            Err(_) => seat.check(|book| book.refuse(number)),
        }
        computer.count(match &answer {
            Ok(_) => "a command is acknowledged",
            Err(ProposeFailed::Unknown) => "the result of a command is unknown",
            Err(ProposeFailed::Lost) => "a command is lost",
            Err(ProposeFailed::Overloaded) => "a command finds the node overloaded",
            Err(_) => "a command is refused",
        });
        answer.map(drop)
    }
}

fn read<S: State>(node: &Node<S>, seat: &Seat, level: ReadLevel) {
    let seen = seat.book().seen;
    let computer = seat.computer.clone();
    let is_inline = computer.below(2) == 0;
    let view = move |view: &S::View, at| (S::hash(view), at, computer.true_now());
    let answer: std::pin::Pin<Box<dyn Future<Output = _> + Send>> = if is_inline {
        Box::pin(node.read_inline(level, view))
    } else {
        Box::pin(node.read(level, view))
    };
    let reader = seat.clone();
    begin(seat, "a read", async move {
        match answer.await {
            Ok((hash, at, now)) => judge(&reader, level, seen, (hash, at, now)),
            Err(ReadFailed::Overloaded) => {
                reader.computer.count("a read finds the node overloaded")
            }
            Err(_) => {}
        }
    });
}

fn judge(
    seat: &Seat,
    level: ReadLevel,
    seen: Index,
    (hash, at, now): (u64, ReadAt, quorate_clocks::Instant),
) {
    seat.computer.count(match (level, at.level_served) {
        (ReadLevel::Lease, ReadLevel::Lease) => "a read is served on a lease",
        (ReadLevel::Lease, _) => "a read finds no lease",
        (ReadLevel::Anywhere, _) => "a read is served anywhere",
        _ => "another read is served",
    });
    seat.check(|book| {
        let shown = book.read(at.applied, hash)?;
        if level != ReadLevel::Local {
            if shown < seen {
                return Err(format!(
                    "not linearizable: a read at {level:?} shows {shown}, but began after {seen} \
                     was seen"
                ));
            }
            book.seen = book.seen.max(shown);
        }
        // The node's clock is up to 1 % slow.
        let age = at.staleness.filter(|_| seat.settings.has_steady_clocks);
        let due = age.map_or(Index::ZERO, |age| {
            book.acknowledged_before(now, age + age / 50)
        });
        if shown < due {
            return Err(format!(
                "too stale: a read shows {shown}, but {due} was acknowledged more than {age:?} ago"
            ));
        }
        Ok(())
    });
}
