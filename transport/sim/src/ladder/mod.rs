//! Diagrams of a run.

mod build;
mod drawing;
mod page;
pub(crate) mod story;
mod text;

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use quorate_clocks::{Instant, NodeId};

use crate::trace::Happening;

/// A diagram of the last events: a lane for each node, an arrow for each message.
///
/// It shows which messages were in flight when a node crashed, and what each node knew at that
/// time.
///
/// Time runs down, with one row per event, not to scale. A node is `|` while it runs, `z` while it
/// is paused and `:` while it is down. A message goes from `o` to an arrowhead, or to an `x` if it
/// is lost. The text on the right describes the event.
///
/// Its text is for a terminal. [`to_svg`](Self::to_svg) and [`to_html`](Self::to_html) draw the
/// same. Both are complete files that load nothing, and they escape all messages. The same run
/// always gives the same diagram.
///
/// ```
/// # use core::time::Duration;
/// # use quorate_sim::{EventOf, Life, Process, WriteOf};
/// # use quorate_transport::{Lane, Machine, Receipt, Transmit, Write};
/// # #[derive(Clone)]
/// # struct Greeter { id: NodeId, next: Instant, due: bool }
/// # impl Machine for Greeter {
/// #     type Message = &'static str;
/// #     type Write = ();
/// #     type Event = ();
/// #     fn handle_message(&mut self, _: NodeId, _: &'static str, _: Instant) {}
/// #     fn handle_timeout(&mut self, now: Instant) { if now >= self.next { self.due = true; self.next = now + Duration::from_secs(1) } }
/// #     fn handle_written(&mut self, _: Receipt, _: Instant) {}
/// #     fn poll_transmit(&mut self) -> Option<Transmit<&'static str>> {
/// #         core::mem::take(&mut self.due).then_some(Transmit { to: NodeId(3 - self.id.0), lane: Lane::Urgent, message: "hello" })
/// #     }
/// #     fn poll_write(&mut self) -> Option<Write<()>> { None }
/// #     fn poll_event(&mut self) -> Option<()> { None }
/// #     fn poll_timeout(&self) -> Option<Instant> { Some(self.next) }
/// # }
/// # struct Greeters;
/// # impl Process for Greeters {
/// #     type Machine = Greeter;
/// #     type Disk = ();
/// #     fn start(&mut self, life: Life, (): &()) -> Greeter { Greeter { id: life.id, next: life.now + Duration::from_secs(life.id.0), due: false } }
/// #     fn persist(&mut self, _: NodeId, (): &mut (), _: &WriteOf<Self>) {}
/// #     fn event(&mut self, _: NodeId, _: &mut Greeter, (): &mut (), (): EventOf<Self>, _: Instant) {}
/// # }
/// use quorate_clocks::{Instant, NodeId};
/// use quorate_sim::{Faults, World};
///
/// // Two nodes greet each other every second.
/// let mut world = World::new(Greeters, 1, Faults::NONE, [NodeId(1), NodeId(2)]);
/// world.record_ladder(100);
/// world.run_until(Instant::from_millis(1_500), |_| Ok(()))?;
/// world.crash(NodeId(2));
/// world.run_until(Instant::from_millis(2_500), |_| Ok(()))?;
/// assert_eq!(world.ladder().to_string(), "
///          time  n1          n2
///     1.000000s   *           |          n1 timeout
///     1.000500s   o---------->|          n2 <- n1 \"hello\", sent 0.500 ms earlier
///     1.500000s   |           X          n2 crashes, 0 writes lost
///     2.000000s   o-----x     :          n1 timeout; n1 -> n2 \"hello\" lost: n2 is down
/// ".trim_start_matches('\n'));
/// assert!(world.ladder().title("greetings").to_html().contains("<h1>greetings</h1>"));
/// # Ok::<(), quorate_sim::Failure>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Ladder {
    title: String,
    verdict: String,
    command: String,
    lanes: Vec<Lane>,
    rows: Vec<Row>,
    /// The kinds of messages: the first word of each.
    kinds: Vec<String>,
    /// Whether earlier rows were removed.
    is_cut: bool,
}

/// A node, and its state before the first row.
#[derive(Clone, Debug, Eq, PartialEq)]
struct Lane {
    id: NodeId,
    up: bool,
    paused: bool,
    state: String,
}

/// An event, with everything that followed at once.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
struct Row {
    at: Instant,
    /// The local time of the node that was called.
    clock: Option<Instant>,
    step: u64,
    marks: Vec<Mark>,
    words: Vec<String>,
}

/// A symbol in a row. Lanes and rows are indices.
#[derive(Clone, Debug, Eq, PartialEq)]
enum Mark {
    /// A message arrives or is lost. `sent` is the row in which it was sent, or `None` if that was
    /// before the first.
    Arrow {
        from: usize,
        to: usize,
        kind: usize,
        sent: Option<usize>,
        arrives: bool,
    },
    /// A message is lost at once.
    Stub {
        from: usize,
        to: usize,
        kind: usize,
    },
    /// A node was called.
    Point(usize),
    /// A fault of a node's disk or clock.
    Fault(usize),
    Up(usize),
    Down(usize),
    Asleep(usize),
    Awake(usize),
    /// The state of a node has changed.
    Became(usize, String),
    /// Links were cut or restored.
    Across,
}

impl Ladder {
    /// Sets the title.
    #[must_use]
    pub fn title(mut self, title: impl Into<String>) -> Self {
        self.title = title.into();
        self
    }

    /// Sets the text below the last row, such as the failed check.
    #[must_use]
    pub fn verdict(mut self, verdict: impl Into<String>) -> Self {
        self.verdict = verdict.into();
        self
    }

    /// Sets the command that reproduces the run. Only the HTML page shows it.
    #[must_use]
    pub fn command(mut self, command: impl Into<String>) -> Self {
        self.command = command.into();
        self
    }

    /// Keeps only the last `rows` rows.
    #[must_use]
    pub fn last(mut self, rows: usize) -> Self {
        let drop = self.rows.len().saturating_sub(rows);
        for row in self.rows.drain(..drop) {
            for mark in row.marks {
                match mark {
                    Mark::Up(lane) => self.lanes[lane].up = true,
                    Mark::Down(lane) => {
                        let id = self.lanes[lane].id;
                        self.lanes[lane] = Lane {
                            id,
                            up: false,
                            paused: false,
                            state: String::new(),
                        };
                    }
                    Mark::Asleep(lane) => self.lanes[lane].paused = true,
                    Mark::Awake(lane) => self.lanes[lane].paused = false,
                    Mark::Became(lane, state) => self.lanes[lane].state = state,
                    _ => {}
                }
            }
        }
        for mark in self.rows.iter_mut().flat_map(|row| &mut row.marks) {
            if let Mark::Arrow { sent, .. } = mark {
                *sent = sent.and_then(|sent| sent.checked_sub(drop));
            }
        }
        self.is_cut |= drop > 0;
        self
    }

    /// Leaves out the timeouts that have no visible effect. The last row stays, because a run may
    /// have failed there.
    #[doc(hidden)]
    #[must_use]
    pub fn without_idle_timeouts(mut self) -> Self {
        let is_idle = |row: &Row| match (&row.marks[..], &row.words[..]) {
            ([Mark::Point(lane)], [words]) => {
                *words == Happening::<()>::Timeout(self.lanes[*lane].id).to_string()
            }
            _ => false,
        };
        let mut is_kept: Vec<bool> = self.rows.iter().map(|row| !is_idle(row)).collect();
        let origins = self.origins_mut().map(|origin| *origin);
        for row in origins.chain(is_kept.len().checked_sub(1)) {
            is_kept[row] = true;
        }
        let kept: Vec<usize> = (0..is_kept.len()).filter(|row| is_kept[*row]).collect();
        for origin in self.origins_mut() {
            *origin = kept.partition_point(|row| row < origin);
        }
        self.rows = kept.iter().map(|row| self.rows[*row].clone()).collect();
        self
    }

    /// The row in which each arrow begins.
    fn origins_mut(&mut self) -> impl Iterator<Item = &mut usize> {
        let marks = self.rows.iter_mut().flat_map(|row| &mut row.marks);
        marks.filter_map(|mark| match mark {
            Mark::Arrow { sent, .. } => sent.as_mut(),
            _ => None,
        })
    }

    /// Whether a node's clock differed from the true time.
    fn has_clocks(&self) -> bool {
        let differs = |row: &Row| row.clock.is_some_and(|clock| clock != row.at);
        self.rows.iter().any(differs)
    }

    /// The number of rows.
    pub fn rows(&self) -> usize {
        self.rows.len()
    }
}
