//! "Latency is zero."

use std::time::Duration;

use quorate_clocks::Instant;

use super::errands::{Errands, run};
use crate::tools::sim::scene::{Answers, Played, Scene, View, delayed, row};

pub(super) const SCENE: Scene = Scene {
    name: "zero-latency",
    about: "Fallacy 2: latency is zero",
    play,
};

const QUESTIONS: u64 = 100;
/// Places of the server, and the time for one direction.
const PLACES: [(&str, Duration); 4] = [
    ("the same room", Duration::from_micros(50)),
    ("the same city", Duration::from_micros(500)),
    ("the same continent", Duration::from_millis(15)),
    ("the other side of the world", Duration::from_millis(120)),
];

/// Measures the time until every question is answered.
fn ask(per_message: u64, way: Duration) -> Duration {
    let errands = Errands::new(QUESTIONS, per_message, Duration::from_secs(10), true);
    let finished = run(errands, delayed(way)).process().0.finished;
    finished.unwrap_or(Instant::ORIGIN).since(Instant::ORIGIN)
}

fn play() -> Played {
    let picture = |per_message| {
        let errands = Errands::new(4, per_message, Duration::from_secs(1), true);
        run(errands, delayed(Duration::from_millis(15))).ladder()
    };
    let millis = |span: Duration| format!("{:.1} ms", span.as_secs_f64() * 1e3);
    let times = PLACES.map(|(place, way)| {
        vec![
            place.to_owned(),
            millis(ask(1, way)),
            millis(ask(QUESTIONS, way)),
        ]
    });
    let head = row([
        "place of the server",
        "100 messages, 1 question each",
        "1 message, 100 questions",
    ]);
    Played {
        story: "A page needs the answers to many questions, and its code asks for one after \
                another. When it was written, the server ran on the same machine.",
        views: vec![
            View::picture("One question per message", picture(1)),
            View::picture("All questions in one message", picture(4)),
            View::table(
                "The same code with the server elsewhere",
                std::iter::once(head).chain(times).collect(),
            ),
        ],
        lesson: "Light takes 67 ms to travel around half of the world, and nothing is faster. But \
                 you can wait less often. Count the round trips of a design before you count its \
                 machines.",
        answers: Answers {
            network: "That messages take time. A call over the network looks like a local one, \
                      and can take a million times as long.",
            consistency: "Nowhere. But each guarantee costs round trips, and this scene shows \
                          their price: see also the scene `pacelc`.",
            partition: "A partition is endless latency. Every wait needs a time limit, and code \
                        for the case that it expires.",
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_goes_with_the_number_of_round_trips() {
        for (_, way) in PLACES {
            assert_eq!(ask(1, way), way * 2 * QUESTIONS as u32);
            assert_eq!(ask(QUESTIONS, way), way * 2);
        }
    }
}
