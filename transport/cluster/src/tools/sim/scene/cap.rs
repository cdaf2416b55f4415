//! CAP: a partition cuts a cluster in half, and each consistency level chooses between an answer
//! and a guarantee.

use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_consistency::Level;
use quorate_raft_core::Index;
use quorate_sim::{Ladder, World};

use super::replicas::{Clients, Replicas, Response, cluster};
use super::{Answers, Played, Scene, View, row};

pub(super) const SCENE: Scene = Scene {
    name: "cap",
    about: "A partition cuts a cluster in half: what each consistency level does on each side",
    play,
};

const MINORITY: [NodeId; 2] = [NodeId(1), NodeId(2)];
const MAJORITY: [NodeId; 3] = [NodeId(3), NodeId(4), NodeId(5)];
const BOUND: Duration = Duration::from_secs(2);
const LEVELS: [(&str, Level); 5] = [
    ("linearizable", Level::Linearizable),
    ("lease", Level::Lease),
    ("session", Level::Session),
    ("bounded-2000", Level::Bounded(BOUND)),
    ("eventual", Level::Eventual),
];

/// The answers of the smaller and of the larger side: to a write, and to a read at each level.
type Sides = Vec<(&'static str, [Response; 2])>;

/// Asks both sides. Each request runs in its own copy of the world, so that none delays the next.
fn ask(world: &World<Replicas>, nodes: [NodeId; 2], seen: Index) -> Sides {
    let write = nodes.map(|node| world.clone().write(node, "red"));
    let read = |(name, level)| {
        (
            name,
            nodes.map(|node| world.clone().read(node, level, seen)),
        )
    };
    std::iter::once(("a write", write))
        .chain(LEVELS.map(read))
        .collect()
}

struct Measurements {
    /// The election on the larger side.
    ladder: Ladder,
    /// The answers just after the cut, and after the larger side has written a new value.
    sides: [Sides; 2],
}

fn run() -> Measurements {
    let mut world = cluster(5, &|_| ());
    let old = world.leader();
    world.write(old, "blue");
    // From this read on, the leader keeps a lease.
    world.read(old, Level::Lease, Index::ZERO);
    world.wait(Duration::from_secs(2));
    let seen = world.applied(old);
    world.record_ladder(400);
    world.partition(&[&MINORITY, &MAJORITY]);
    world.wait(Duration::from_millis(100));
    let at_once = ask(&world, [old, MAJORITY[0]], seen);
    let new = world.leader_besides(old);
    let ladder = world.ladder();
    world.write(new, "green");
    world.wait(Duration::from_secs(2));
    let seen = world.applied(new);
    let later = ask(&world, [old, new], seen);
    Measurements {
        ladder,
        sides: [at_once, later],
    }
}

fn table(sides: &Sides) -> Vec<Vec<String>> {
    let head = row(["", "the side of two", "the side of three"]);
    let answered = sides
        .iter()
        .map(|(name, [few, many])| row([name, &few.to_string(), &many.to_string()]));
    std::iter::once(head).chain(answered).collect()
}

fn play() -> Played {
    let seen = run();
    let [at_once, later] = seen.sides;
    let views = vec![
        View::table("Just after the cut", table(&at_once)).outcome(
            "The old leader still holds a lease: the other replicas have promised not to elect \
             another leader before it ends. So there can be no newer value, and the old leader \
             may answer from its own state. The write needs a majority, and times out.",
        ),
        View::picture("The side of three elects a leader", seen.ladder.last(24)),
        View::table(
            "The side of three has written \"green\", and the client has seen it",
            table(&later),
        )
        .outcome(
            "The side of two still answers eventual reads, with the old value. It refuses \
             everything else.",
        ),
    ];
    Played {
        story: "Five replicas of one value agree by Raft, and n1 is the leader. The value is \
                \"blue\". Then the network splits: n1 and n2 are on one side, and n3, n4 and n5 \
                on the other. Clients ask both sides to write, and to read at five consistency \
                levels.",
        views,
        lesson: "A replica without a majority has two choices: refuse a request, or answer with a \
                 weaker guarantee. Each is right for some operations, so choose for each \
                 operation and not for the whole system: refuse to show a bank balance, but show \
                 a timeline. `Policy` of quorate-consistency records these choices, and a choice \
                 that cannot be kept does not compile.",
        answers: Answers {
            network: "That it can split, and that nobody can tell a split from slow nodes. It may \
                      last for any time.",
            consistency: "In a majority for every write. Each read pays only for the level that \
                          it asks for.",
            partition: "This scene shows it. The side with a majority elects a leader and \
                        continues. The other side refuses each request whose guarantee it cannot \
                        keep. With two halves of the same size, both would refuse.",
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_level_keeps_its_promise_on_each_side() {
        let Measurements {
            sides: [at_once, later],
            ..
        } = run();
        let words = |sides: &Sides| -> Vec<[String; 2]> {
            let answers = sides.iter().map(|(_, answers)| answers);
            answers
                .map(|answers| answers.clone().map(|answer| answer.to_string()))
                .collect()
        };
        let row = |few: &str, many: &str| [few.to_owned(), many.to_owned()];
        assert_eq!(
            words(&later),
            [
                row("refused", "done"),
                row("refused", "\"green\""),
                row("refused", "\"green\""),
                row("refused", "\"green\""),
                row("refused", "\"green\""),
                row("\"blue\"", "\"green\""),
            ]
        );
        let at_once = words(&at_once);
        assert_eq!(at_once[0][0], "refused");
        // The cut is younger than the bound, and the old leader still has its lease.
        for row in &at_once[3..] {
            assert_eq!(*row, ["\"blue\"", "\"blue\""]);
        }
        assert_eq!(at_once[2][0], "\"blue\"");
    }
}
