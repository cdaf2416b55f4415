//! Examines a state machine without a cluster. Plain commands, snapshots and crashes must all lead
//! to the same answers.

use quorate_raft_node::Replicated;

use super::Specification;
use super::script::{Played, Script, Way};
use super::state::has_same_bytes;
use crate::simulation::PANIC;

/// How many instances must agree before a difference counts as caused by its way.
const REPEATS: u32 = 32;

/// The first difference between two instances.
struct Difference {
    /// The place in the list of steps, or its length if only the last states differ.
    place: usize,
    /// The name of the mistake, and what to look for.
    mistake: String,
    /// What follows the step.
    answer: String,
}

impl<S: Replicated, M: Specification> Script<'_, S, M> {
    /// Checks that all ways lead to the same answers. Otherwise returns the name of the mistake,
    /// and the few steps that show it.
    pub(super) fn examine(&self, expected: &Played<M::Output>) -> Result<(), String> {
        self.repeat(expected)?;
        let ways = [
            Way::Batches,
            Way::Restored,
            Way::Frozen,
            Way::Back,
            Way::Crashed,
        ];
        ways.into_iter()
            .try_for_each(|way| self.compare(way, expected))
    }

    /// Checks that another instance gives the same answers.
    pub(super) fn repeat(&self, expected: &Played<M::Output>) -> Result<(), String> {
        let Err(error) = &expected.end else {
            return self.compare(Way::Plain, expected);
        };
        let mut steps = self.all();
        steps.truncate(expected.outputs.len() + 1);
        let lines = self.lines(Way::Plain, &steps, &expected.outputs, "");
        Err(format!("{error}\n\n{lines}"))
    }

    fn compare(&self, way: Way, expected: &Played<M::Output>) -> Result<(), String> {
        let mut steps = self.all();
        let mut played = self.play(way, &steps);
        let Some(mut difference) = self.difference(way, &steps, expected, &played) else {
            return Ok(());
        };
        if way != Way::Plain {
            // Two instances with a small `HashMap` often agree by chance.
            (0..REPEATS).try_for_each(|_| self.compare(Way::Plain, expected))?;
        }
        // Leave out the steps that the difference does not need.
        for step in self.all().into_iter().rev() {
            let fewer: Vec<_> = steps.iter().copied().filter(|it| *it != step).collect();
            let expected = self.play(Way::Plain, &fewer);
            let again = self.play(way, &fewer);
            if let Some(smaller) = self.difference(way, &fewer, &expected, &again) {
                steps = fewer;
                played = again;
                difference = smaller;
            }
        }
        let outputs = &played.outputs[..difference.place];
        let lines = self.lines(way, &steps, outputs, &difference.answer);
        Err(format!("{}\n\n{lines}", difference.mistake))
    }

    /// The first difference to an instance that handled all steps.
    fn difference(
        &self,
        way: Way,
        steps: &[usize],
        expected: &Played<M::Output>,
        found: &Played<M::Output>,
    ) -> Option<Difference> {
        let both = || found.outputs.iter().zip(&expected.outputs);
        let place = both().take_while(|(one, other)| one == other).count();
        let is_read = |step: &usize| self.steps[*step].command.is_none();
        let is_read = steps.get(place).is_some_and(is_read);
        let differ = |found: String, expected: String| {
            let is_order = has_same_bytes(found.as_bytes(), expected.as_bytes());
            let answer = format!(" -> {found}, expected {expected}");
            (way.mistake(is_read, is_order).to_owned(), answer)
        };
        let (mistake, answer) = match (both().nth(place), &found.end, &expected.end) {
            (Some((found, expected)), ..) => differ(format!("{found:?}"), format!("{expected:?}")),
            (None, Ok(found), Ok(expected)) if found.differs(expected, self.trial) => {
                differ(found.beside(expected), expected.beside(found))
            }
            (None, Err(error), Ok(_)) if error.starts_with(PANIC) => (
                way.mistake(is_read, false).to_owned(),
                format!(" -> {error}"),
            ),
            // Other errors explain themselves.
            (None, Err(error), Ok(_)) => (error.clone(), " -> failed".to_owned()),
            _ => return None,
        };
        Some(Difference {
            place,
            mistake,
            answer,
        })
    }

    /// The steps with their answers, as far as there are some. `last` follows them.
    fn lines(&self, way: Way, steps: &[usize], outputs: &[M::Output], last: &str) -> String {
        let answers = outputs.iter().map(|output| format!(" -> {output:?}"));
        let answers: Vec<String> = answers.chain([last.to_owned()]).collect();
        let line = |(place, step): (usize, &usize)| {
            let answer = answers.get(place).map_or("", String::as_str);
            format!("    {:?}{answer}\n", self.steps[*step].input)
        };
        let mut lines: Vec<String> = steps.iter().enumerate().map(line).collect();
        if outputs.len() == steps.len() {
            lines.push(format!("    the state{last}\n"));
        }
        lines.insert(self.cut_of(steps), way.turn().to_owned());
        lines.concat()
    }
}

impl Way {
    /// What happens at the cut.
    const fn turn(self) -> &'static str {
        match self {
            Self::Plain | Self::Batches => "",
            Self::Restored => "  a snapshot is taken, and a new instance restores it\n",
            Self::Frozen => {
                "  `freeze`, then the other steps, then the view is written, and a new instance \
                 restores it\n"
            }
            Self::Back => {
                "  a snapshot is taken, then the other steps, then the same instance restores it\n"
            }
            Self::Crashed => "  a sync, then the other steps, then a crash\n",
        }
    }

    /// The name of a mistake, and what to look for.
    pub(super) const fn mistake(self, is_read: bool, is_order: bool) -> &'static str {
        match self {
            Self::Plain if is_order => {
                "hash order: two instances gave the parts of an answer in different orders. Each \
                 `HashMap` has an order of its own: sort, or use a `BTreeMap`."
            }
            Self::Plain => {
                "determinism: two instances applied the same commands, and differ. Look for \
                 clocks, random numbers, the order of a `HashMap`, the environment, and data that \
                 instances share."
            }
            Self::Batches => {
                "batches: the result depends on how the commands are divided into batches. Each \
                 member divides the log in another way."
            }
            Self::Restored if is_read => {
                "read after restore: a restored instance answers a read differently. `restore` \
                 must bring back everything that reads use, also caches."
            }
            Self::Restored => {
                "snapshot: a restored instance goes on differently. The snapshot must contain \
                 everything that later commands depend on."
            }
            Self::Frozen => {
                "frozen view: later commands changed a view. `freeze` must not share data that \
                 `apply` changes, such as an `Arc<Mutex<_>>`."
            }
            Self::Back => {
                "old data: `restore` kept a part of the state before it. It must replace the whole \
                 state."
            }
            Self::Crashed => {
                "position: after a crash, the state does not match its position, so a command is \
                 skipped or applied twice. Save both in one transaction."
            }
        }
    }
}
