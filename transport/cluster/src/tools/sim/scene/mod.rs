//! `quorate sim --scene`: short simulations that each show one problem of distributed systems.

mod bank;
mod cap;
mod causes;
mod dates;
mod fallacies;
mod fates;
mod fencing;
mod node;
mod pacelc;
mod page;
mod partial;
mod paxos;
mod replicas;
mod retries;
mod text;

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use quorate_sim::{Ladder, Link, Span};

/// A short simulation with its explanation. It runs the code of the Quorate crates.
#[derive(Clone, Copy)]
pub(crate) struct Scene {
    name: &'static str,
    about: &'static str,
    play: fn() -> Played,
}

/// All scenes, in the best order to read them.
pub(crate) fn scenes() -> impl Iterator<Item = Scene> {
    let first = [
        fates::SCENE,
        retries::SCENE,
        dates::SCENE,
        causes::SCENE,
        partial::SCENE,
    ];
    let last = [cap::SCENE, pacelc::SCENE, paxos::SCENE, fencing::SCENE];
    first.into_iter().chain(fallacies::SCENES).chain(last)
}

/// The result of a scene, with its explanation.
pub(super) struct Played {
    story: &'static str,
    views: Vec<View>,
    lesson: &'static str,
    answers: Answers,
}

/// One part of the result: a picture, a table, or both.
#[derive(Default)]
struct View {
    caption: String,
    ladder: Option<Ladder>,
    /// The first row is the head.
    table: Vec<Vec<String>>,
    outcome: String,
}

impl View {
    fn picture(caption: &str, ladder: Ladder) -> Self {
        Self {
            caption: caption.to_owned(),
            ladder: Some(ladder),
            ..Self::default()
        }
    }

    fn table(caption: &str, table: Vec<Vec<String>>) -> Self {
        Self {
            caption: caption.to_owned(),
            table,
            ..Self::default()
        }
    }

    fn outcome(self, outcome: impl Into<String>) -> Self {
        Self {
            outcome: outcome.into(),
            ..self
        }
    }
}

fn row<const N: usize>(cells: [&str; N]) -> Vec<String> {
    cells.map(str::to_owned).to_vec()
}

/// A link without faults, on which each message takes the same time.
fn delayed(delay: Duration) -> Link {
    Link {
        delay: Span::new(delay, delay),
        ..Link::CLEAN
    }
}

/// Answers to the three questions that every distributed design must answer.
struct Answers {
    network: &'static str,
    consistency: &'static str,
    partition: &'static str,
}

impl Answers {
    fn each(&self) -> [(&'static str, &'static str); 3] {
        [
            ("What does it assume about the network?", self.network),
            (
                "Where does it spend its consistency budget?",
                self.consistency,
            ),
            (
                "What happens when the cluster is cut in half?",
                self.partition,
            ),
        ]
    }
}

impl Scene {
    /// The name on the command line.
    pub(crate) const fn name(self) -> &'static str {
        self.name
    }

    /// One line that says what the scene shows.
    pub(crate) const fn about(self) -> &'static str {
        self.about
    }

    /// Runs the scene and formats it for a terminal. Every run gives the same text.
    pub(crate) fn to_text(self) -> String {
        text::write(self, &(self.play)())
    }

    /// Runs the scene and formats it as an HTML page without other files.
    pub(crate) fn to_html(self) -> String {
        page::write(self, &(self.play)())
    }
}

impl fmt::Debug for Scene {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Scene").field(&self.name).finish()
    }
}

impl FromStr for Scene {
    /// A message that lists all names.
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = scenes().find(|scene| scene.name == name);
        found.ok_or_else(|| {
            let names: Vec<&str> = scenes().map(Self::name).collect();
            format!(
                "unknown scene {name:?}; the scenes are {}",
                names.join(", ")
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_scene_has_a_name_of_its_own_and_plays_the_same_each_time() {
        for scene in scenes() {
            let found: Scene = scene.name().parse().unwrap();
            assert_eq!(found.about(), scene.about());
            let text = scene.to_text();
            assert_eq!(text, scene.to_text());
            for line in text.lines() {
                assert!(!line.ends_with(' '), "{line:?}");
            }
            let played = (scene.play)();
            assert!(!played.views.is_empty(), "{}", scene.name());
            assert!(played.views.iter().any(|view| view.ladder.is_some()));
            for (question, answer) in played.answers.each() {
                assert!(text.contains(question) && !answer.is_empty());
            }
            let page = page::write(scene, &played);
            assert!(page.starts_with("<!DOCTYPE html>") && page.contains(scene.about()));
        }
        assert!("nothing".parse::<Scene>().unwrap_err().contains("fates"));
    }
}
