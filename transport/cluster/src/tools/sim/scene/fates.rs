//! What may have happened to a request that timed out.

use std::time::Duration;

use quorate_sim::Ladder;

use super::bank::{BANK, Bank, CLIENT, begin, heard};
use super::node::run_until;
use super::{Answers, Played, Scene, View, delayed};

pub(super) const SCENE: Scene = Scene {
    name: "fates",
    about: "A request times out: three things that may have happened",
    play,
};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Fate {
    NeverArrives,
    RanUnanswered,
    RunsLater,
}

struct Measurements {
    ladder: Ladder,
    /// The balance that the client was told before it gave up.
    told: Option<u64>,
    /// The balance when the client gave up, and at the end.
    balances: [u64; 2],
}

fn run(fate: Fate) -> Measurements {
    let mut world = begin(Bank::new(1), |world| match fate {
        Fate::NeverArrives => world.cut(CLIENT, BANK),
        Fate::RanUnanswered => world.cut(BANK, CLIENT),
        Fate::RunsLater => world.set_link(CLIENT, BANK, Some(delayed(Duration::from_secs(3)))),
    });
    run_until(&mut world, 1_000);
    let told = world.process().0.told;
    let then = world.process().0.balance;
    run_until(&mut world, 5_000);
    Measurements {
        ladder: world.ladder(),
        told,
        balances: [then, world.process().0.balance],
    }
}

fn play() -> Played {
    let view = |caption: &str, fate: Fate| {
        let seen = run(fate);
        let heard = heard(seen.told);
        let [then, at_last] = seen.balances;
        View::picture(caption, seen.ladder).outcome(format!(
            "After one second the client has heard {heard}, and the account holds {then}. At the \
             end it holds {at_last}."
        ))
    };
    Played {
        story: "A client (n1) asks its bank (n2) to withdraw 100 of 500 and waits for one second. \
                No answer comes. What happened to the money?",
        views: vec![
            view("The request is lost", Fate::NeverArrives),
            view(
                "The request runs, but its answer is lost",
                Fate::RanUnanswered,
            ),
            view(
                "The request runs after the client has given up",
                Fate::RunsLater,
            ),
        ],
        lesson: "The client sees the same in all three runs: nothing. A timeout does not say \
                 whether the request ran, and no protocol can remove this doubt, because its own \
                 last message may be lost too. If the client gives up, the withdrawal may never \
                 happen. If it retries, the withdrawal may happen twice. The scene `retries` \
                 shows the way out.",
        // The questions are in `Answers::each`.
        answers: Answers {
            network: "Nothing: a message may be lost in either direction, or arrive late by any \
                      time.",
            consistency: "Nowhere yet. The client can only guess the balance.",
            partition: "Every request across the cut has one of these three fates. The client \
                        cannot tell which one before the network is repaired.",
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_hears_the_same_and_the_account_differs() {
        let fates = [Fate::NeverArrives, Fate::RanUnanswered, Fate::RunsLater];
        let seen = fates.map(run);
        assert!(seen.iter().all(|seen| seen.told.is_none()));
        let balances = seen.map(|seen| seen.balances);
        assert_eq!(balances, [[500, 500], [400, 400], [500, 400]]);
    }
}
