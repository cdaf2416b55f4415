//! A ladder shows all events.

use super::common::{Bug, Cluster, NODES, offer_numbers};
use expect_test::expect;
use quorate_clocks::{Instant, NodeId};
use quorate_sim::{Faults, Ladder, Life, Link, Process, Span, World, WriteOf};
use quorate_test_kit::seeds;
use quorate_transport::{Lane, Machine, Receipt, Transmit, Write};

const A: NodeId = NODES[0];
const B: NodeId = NODES[1];
const C: NodeId = NODES[2];

fn run<P: Process>(world: &mut World<P>, until_millis: u64) {
    let until = Instant::from_millis(until_millis);
    world.run_until(until, |_| Ok(())).unwrap();
}

fn world(faults: Faults) -> World<Cluster> {
    World::new(Cluster::new(Bug::None), 1, faults, NODES)
}

/// Crashes, pauses, cuts and losses, and the state of each node.
#[test]
fn each_event_has_its_symbol() {
    let mut faults = Faults::NONE;
    faults.sync_delay = Span::millis(30, 30);
    let mut world = world(faults);
    world.record_ladder(1_000);
    world.call(A, |machine, _| machine.offer(5));
    world.note(|| "five is offered".to_owned());
    run(&mut world, 100);
    world.crash(A);
    world.cut(B, C);
    run(&mut world, 150);
    world.heal();
    world.restart(A);
    world.pause(B);
    run(&mut world, 201);
    world.resume(B);
    let lossy = Link {
        loss_ppm: 1_000_000,
        ..Link::CLEAN
    };
    world.set_link(C, A, Some(lossy));
    run(&mut world, 301);
    expect![[r#"
             time  n1          n2          n3
        0.000000s   *           |           |          n1 is called; five is offered
        0.030000s   *           |           |          n1 has write 1 on disk
        0.100000s   *           |           |          n1 timeout
        0.100000s   |           |           *          n3 timeout
        0.100000s   |           *           |          n2 timeout
        0.100000s   X           |           |          n1 crashes, 0 writes lost
        0.100000s  ~:~~~~~~~~~~~|~~~~~~~~~~~|~~~~~~~~~~cut n2->n3
        0.100500s   o-----------|---------->|          n3 <- n1 5, sent 0.500 ms earlier
        0.100500s   o---------->|           |          n2 <- n1 5, sent 0.500 ms earlier
        0.100500s   :     x-----|-----------o          n3 -> n1 0 lost: n1 is down, sent 0.500 ms earlier
        0.100500s   :     x-----o           |          n2 -> n1 0 lost: n1 is down, sent 0.500 ms earlier
        0.100500s   :           o-----x     |          n2 -> n3 0 lost: the link is cut, sent 0.500 ms earlier
        0.100500s   :           |<----------o          n2 <- n3 0, sent 0.500 ms earlier
        0.130500s   :           *           |          n2 has write 1 on disk
        0.130500s   :           |           *          n3 has write 1 on disk
        0.150000s  ~:~~~~~~~~~~~|~~~~~~~~~~~|~~~~~~~~~~links mended
        0.150000s   ^           |           |          n1 starts, life 2
        0.150000s   |           z           |          n2 pauses
        0.200000s   |           z           *          n3 timeout
        0.200500s   |<----------z-----------o          n1 <- n3 5, sent 0.500 ms earlier
        0.201000s   |           ^           |          n2 resumes
        0.201000s   |           |<----------o          n2 <- n3 5, sent 1.000 ms earlier
        0.201000s   |           *           |          n2 timeout
        0.201500s   |           o---------->|          n3 <- n2 5, sent 0.500 ms earlier
        0.201500s   |<----------o           |          n1 <- n2 5, sent 0.500 ms earlier
        0.250000s   *           |           |          n1 timeout
        0.250500s   o---------->|           |          n2 <- n1 5, sent 0.500 ms earlier
        0.250500s   o-----------|---------->|          n3 <- n1 5, sent 0.500 ms earlier
        0.300000s   |           |     x-----o          n3 timeout; n3 -> n1 5 lost: by chance
        0.300500s   |           |<----------o          n2 <- n3 5, sent 0.500 ms earlier
        0.301000s   |           *           |          n2 timeout
    "#]].assert_eq(&dedented(&world.ladder().to_string()));
}

/// Removes the indentation of four spaces.
fn dedented(text: &str) -> String {
    let lines = text.lines().map(|line| line.strip_prefix("    ").unwrap());
    lines.map(|line| format!("{line}\n")).collect()
}

/// Events that are too old to be drawn still determine the state of the nodes.
#[test]
fn a_shortened_ladder_begins_with_the_right_states() {
    let mut world = world(Faults::NONE);
    world.crash(A);
    world.record_ladder(6);
    world.pause(B);
    run(&mut world, 1_050);
    let letters = |ladder: &Ladder| {
        let text = ladder.to_string();
        let last = text.lines().last().unwrap().to_owned();
        NODES.map(|id| last.chars().nth(16 + 12 * (id.0 as usize - 1)).unwrap())
    };
    let ladder = world.ladder();
    assert!((1..=6).contains(&ladder.rows()), "{ladder}");
    assert_eq!(letters(&ladder)[..2], [':', 'z'], "{ladder}");
    let shorter = ladder.clone().last(1);
    assert_eq!(shorter.rows(), 1);
    assert_eq!(letters(&shorter), letters(&ladder));
    // A node that restarted before the first row is up.
    world.record_ladder(100);
    world.restart(A);
    world.resume(B);
    run(&mut world, 2_000);
    let end = world.ladder().last(1);
    assert!(
        letters(&end)
            .iter()
            .all(|letter| ![':', 'z'].contains(letter)),
        "{end}"
    );
}

/// Removed and added nodes, and clocks that were set.
#[test]
fn removed_nodes_have_a_lane_and_different_clocks_a_column() {
    let mut world = world(Faults::NONE);
    world.record_ladder(100);
    run(&mut world, 50);
    world.leave(B);
    world.join(NodeId(4));
    let clock = world.clock(C).unwrap();
    world.set_clock(C, clock.set(world.now(), Instant::from_millis(95)));
    run(&mut world, 56);
    world.leave(A);
    // Rows that are left out still determine the state of the other nodes.
    let end = world.ladder().last(1).to_string();
    expect![[r#"
             time      own clock  n1          n2          n3          n4
        0.050000s                  |           X           |           :          n2 is removed
        0.050000s                  |           :           |           !          n4 is added
        0.050000s      0.050000s   |           :           |           ^          n4 starts, life 1
        0.050000s                  |           :           !           |          the clock of n3 is set to 0.095000s
        0.055000s      0.100000s   |           :     x-----o           |          n3 timeout; n3 -> n2 0 lost: n2 is down
        0.055500s      0.055500s   |<----------:-----------o           |          n1 <- n3 0, sent 0.500 ms earlier
        0.056000s                  X           :           |           |          n1 is removed
             time  n1          n2          n3          n4
           before   |           :           |           |
        0.056000s   X           :           |           |          n1 is removed
    "#]].assert_eq(&dedented(&(world.ladder().to_string() + &end)));
}

/// Each message appears exactly once.
#[test]
fn every_message_is_drawn_once() {
    for seed in seeds(0..20) {
        let mut world = World::new(Cluster::new(Bug::None), seed, Faults::swarm(seed), NODES);
        world.record_ladder(usize::MAX);
        offer_numbers(&mut world, 3_000, |_| Ok(())).unwrap();
        let text = world.ladder().to_string();
        let stats = world.stats();
        let count = |what: &str| text.matches(what).count() as u64;
        assert_eq!(count(" <- "), stats.delivered);
        assert_eq!(count(", duplicate"), stats.duplicated);
        assert_eq!(count(" lost: by chance"), stats.lost);
        assert_eq!(count(" lost: the link is cut"), stats.cut);
        assert_eq!(count(" crashes, "), stats.crashes);
        assert_eq!(count(" is down"), stats.undeliverable);
    }
}

#[test]
fn drawing_does_not_change_the_run() {
    for seed in seeds(0..10) {
        let hash = |drawn: bool| {
            let mut world = World::new(Cluster::new(Bug::None), seed, Faults::swarm(seed), NODES);
            if drawn {
                world.record_ladder(10);
            }
            offer_numbers(&mut world, 2_000, |_| Ok(())).unwrap();
            world.trace_hash()
        };
        assert_eq!(hash(true), hash(false));
    }
}

/// A machine whose messages contain markup.
#[derive(Clone)]
struct Villain {
    id: NodeId,
    next: Instant,
    due: bool,
}

const MARKUP: &str = "</text><script>alert('x')</script>\"\u{1}&\u{202e}";

impl Machine for Villain {
    type Message = &'static str;
    type Write = ();
    type Event = ();

    fn handle_message(&mut self, _: NodeId, _: &'static str, _: Instant) {}

    fn handle_timeout(&mut self, now: Instant) {
        if now >= self.next {
            self.due = true;
            self.next = now + std::time::Duration::from_millis(10);
        }
    }

    fn handle_written(&mut self, _: Receipt, _: Instant) {}

    fn poll_transmit(&mut self) -> Option<Transmit<&'static str>> {
        core::mem::take(&mut self.due).then_some(Transmit {
            to: NodeId(self.id.0 % 2 + 1),
            lane: Lane::Urgent,
            message: MARKUP,
        })
    }

    fn poll_write(&mut self) -> Option<Write<()>> {
        None
    }

    fn poll_event(&mut self) -> Option<()> {
        None
    }

    fn poll_timeout(&self) -> Option<Instant> {
        Some(self.next)
    }
}

struct Villains;

impl Process for Villains {
    type Machine = Villain;
    type Disk = ();

    fn start(&mut self, life: Life, (): &()) -> Villain {
        Villain {
            id: life.id,
            next: life.now,
            due: false,
        }
    }

    fn persist(&mut self, _: NodeId, (): &mut (), _: &WriteOf<Self>) {}

    fn event(&mut self, _: NodeId, _: &mut Villain, (): &mut (), (): (), _: Instant) {}

    fn label(&self, message: &&'static str) -> String {
        (*message).to_owned()
    }

    fn show(&self, _: NodeId, _: &Villain) -> String {
        MARKUP.to_owned()
    }
}

/// Every tag that is opened is closed, in order.
fn is_balanced(page: &str) -> Result<(), String> {
    let mut open = Vec::new();
    for piece in page.split('<').skip(1) {
        let tag = piece.split('>').next().unwrap();
        let name: String = tag
            .chars()
            .take_while(|char| !char.is_whitespace() && *char != '/')
            .collect();
        if let Some(closed) = tag.strip_prefix('/') {
            let last = open.pop();
            if last.as_deref() != Some(closed) {
                return Err(format!("{last:?} is closed by {closed}"));
            }
        } else if !tag.ends_with('/') && !tag.starts_with('!') && name != "meta" {
            open.push(name);
        }
    }
    open.is_empty()
        .then_some(())
        .ok_or_else(|| format!("{open:?} stay open"))
}

#[test]
fn no_message_becomes_markup() {
    let mut world = World::new(Villains, 1, Faults::NONE, [NodeId(1), NodeId(2)]);
    world.record_ladder(100);
    run(&mut world, 50);
    let ladder = world.ladder().title(MARKUP).verdict(MARKUP).command(MARKUP);
    for page in [ladder.to_html(), ladder.to_svg()] {
        assert!(
            !page.contains("<script") && !page.contains("</text><s"),
            "{page}"
        );
        assert!(
            !page.contains('\u{1}') && !page.contains('\u{202e}'),
            "{page}"
        );
        assert!(page.contains("&lt;script&gt;"));
        is_balanced(&page).unwrap();
    }
}

/// The page loads nothing, and has a light and a dark style.
#[test]
fn a_page_needs_nothing_from_elsewhere() {
    let mut world = world(Faults::NONE);
    world.record_ladder(100);
    run(&mut world, 200);
    world.crash(B);
    let ladder = world.ladder().title("a run").verdict("it fails");
    let page = ladder.command("run --seed 1").to_html();
    for piece in [
        "<h1>a run</h1>",
        "<code>run --seed 1</code>",
        "it fails",
        "prefers-color-scheme:dark",
        "class=\"arrow\"",
        "class=\"cross\"",
    ] {
        assert!(page.contains(piece), "{piece}");
    }
    let elsewhere = page.replace("http://www.w3.org/2000/svg", "");
    for piece in ["http", "src=", "@import", "url(h", "href"] {
        assert!(!elsewhere.contains(piece), "{piece}");
    }
    assert!(is_balanced("<a><b></a></b>").is_err() && is_balanced("<a>").is_err());
}
