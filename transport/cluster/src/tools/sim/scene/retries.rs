//! Retries without and with an idempotency key.

use quorate_sim::Ladder;

use super::bank::{BANK, Bank, CLIENT, begin, heard};
use super::node::run_until;
use super::{Answers, Played, Scene, View};

pub(super) const SCENE: Scene = Scene {
    name: "retries",
    about: "Retries repeat a request, and an idempotency key makes that harmless",
    play,
};

/// Answers are lost for the first half second. The client retries every second.
fn run(bank: Bank) -> (Ladder, Bank) {
    let mut world = begin(bank, |world| world.cut(BANK, CLIENT));
    run_until(&mut world, 500);
    world.mend(BANK, CLIENT);
    run_until(&mut world, 5_000);
    (world.ladder(), world.process().0.clone())
}

fn play() -> Played {
    let view = |caption: &str, bank: Bank| {
        let (ladder, bank) = run(bank);
        let told = heard(bank.told);
        View::picture(caption, ladder).outcome(format!(
            "The client asked {} times for the same 100. The bank paid out {}, and the client was \
             told {told}.",
            bank.asked,
            500 - bank.balance
        ))
    };
    Played {
        story: "The client (n1) wants to be sure, so it asks the bank (n2) again every second \
                until an answer arrives. The answer to its first request is lost.",
        views: vec![
            view("Without an idempotency key", Bank::new(5)),
            view(
                "With an idempotency key that is the same in each retry",
                Bank::new(5).with_keys(),
            ),
        ],
        lesson: "A message cannot be delivered exactly once, but a request can take effect \
                 exactly once. The client retries until it gets an answer, so the request runs at \
                 least once. The server recognizes a retry by its key and repeats the first \
                 answer, so the request runs at most once. The bank in this scene uses `KeyStore` \
                 of quorate-idempotency.",
        answers: Answers {
            network: "That a request and its answer arrive eventually if the client keeps \
                      retrying. The key makes lost, late and duplicated messages harmless.",
            consistency: "In the server's storage. It keeps each key with its answer for longer \
                          than any client retries, and makes both durable together with the \
                          effect.",
            partition: "The client keeps retrying and gets its answer when the network is \
                        repaired. A server on the other side must not answer unless it has the \
                        keys too, so replicate them together with the account.",
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_makes_the_retry_harmless() {
        let (_, careless) = run(Bank::new(5));
        assert_eq!(
            (careless.asked, careless.balance, careless.told),
            (2, 300, Some(300))
        );
        let (_, careful) = run(Bank::new(5).with_keys());
        assert_eq!(
            (careful.asked, careful.balance, careful.told),
            (2, 400, Some(400))
        );
    }
}
