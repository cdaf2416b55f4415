//! "The network is reliable."

use std::time::Duration;

use quorate_sim::Link;

use super::errands::{Errands, run};
use crate::tools::sim::scene::{Answers, Played, Scene, View, row};

pub(super) const SCENE: Scene = Scene {
    name: "reliable-network",
    about: "Fallacy 1: the network is reliable",
    play,
};

const QUESTIONS: u64 = 2_000;
const TIMEOUT: Duration = Duration::from_millis(10);

fn ask(loss_ppm: u32, retries: bool) -> Errands {
    let link = Link {
        loss_ppm,
        ..Link::CLEAN
    };
    run(Errands::new(QUESTIONS, 1, TIMEOUT, retries), link)
        .process()
        .0
        .clone()
}

fn play() -> Played {
    let lossy = Link {
        loss_ppm: 300_000,
        ..Link::CLEAN
    };
    let short = run(Errands::new(5, 1, TIMEOUT, true), lossy);
    let mut table = vec![row([
        "messages lost",
        "unanswered without retries",
        "unanswered with retries",
        "requests per question",
        "slowest answer",
    ])];
    for percent in [0, 1, 10, 30] {
        let once = ask(percent * 10_000, false);
        let again = ask(percent * 10_000, true);
        table.push(vec![
            format!("{percent} %"),
            (QUESTIONS - once.answered).to_string(),
            (QUESTIONS - again.answered).to_string(),
            format!("{:.2}", again.sent as f64 / QUESTIONS as f64),
            format!("{} ms", again.slowest.as_millis()),
        ]);
    }
    Played {
        story: "A client (n1) asks a server (n2) one question after another, over a link that \
                loses some of the messages. Every real link does: a switch restarts, a queue is \
                full, a cable is moved.",
        views: vec![
            View::picture(
                "Five questions, while 30 % of the messages are lost",
                short.ladder(),
            ),
            View::table("Two thousand questions", table),
        ],
        lesson: "Without retries, the client loses answers at about twice the rate of the \
                 messages, because the question or the answer can be lost. With retries, it gets \
                 all answers, but some of them take much longer. The server then gets the same \
                 question twice, which must do no harm: see the scene `retries`.",
        answers: Answers {
            network: "That a message arrives eventually if it is sent again and again.",
            consistency: "In the waiting time of unlucky requests, and in a server that \
                          recognizes a repeated question.",
            partition: "All messages are lost for a while. Clients that retry at once and for \
                        ever overload the link when it returns. Wait longer after each attempt, \
                        and not all for the same time, as `Backoff` of quorate-transport does.",
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn asking_again_answers_everything_and_costs_messages() {
        assert_eq!(ask(0, false).answered, QUESTIONS);
        let once = ask(100_000, false);
        let again = ask(100_000, true);
        // A tenth is lost in each direction: together 19 of 100.
        let unanswered = QUESTIONS - once.answered;
        assert!((320..440).contains(&unanswered), "{unanswered}");
        assert_eq!(again.answered, QUESTIONS);
        assert!(again.sent > QUESTIONS && again.slowest > TIMEOUT);
    }
}
