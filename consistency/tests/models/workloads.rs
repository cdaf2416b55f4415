//! The workloads of Jepsen and Porcupine, with 30 clients and a timeout for every tenth operation.

use std::fmt::Debug;

use bytes::Bytes;
use quorate_clocks::SplitMix64;
use quorate_consistency::{
    Budget, Checker, Counter, CounterInput, CounterOutput, Fuel, History, Model, Operation,
    Outcome, Queue, QueueInput, QueueOutput, Register, RegisterInput, RegisterOutput, Set,
    SetInput, SetOutput, Stack, StackInput, Strings, StringsInput, StringsOutput, Verdict, check,
    verify,
};
use quorate_test_kit::seeds;

/// The mean time of an operation.
const SPAN: u64 = 1_000;

type Recorded<M> = History<<M as Model>::Input, <M as Model>::Output>;

struct Run {
    seed: u64,
    operations: u64,
    clients: usize,
}

impl Run {
    fn is_small(&self) -> bool {
        self.operations < 20
    }

    /// A linearizable history, in the order of its effects. The seed also decides how many
    /// operations with a timeout take effect, and how late.
    fn record<M: Model>(
        &self,
        model: &M,
        input: impl Fn(u64, &mut SplitMix64) -> M::Input,
        tell: impl Fn(M::Output) -> Outcome<M::Output>,
    ) -> Recorded<M> {
        let mut random = SplitMix64::new(self.seed);
        let (percent, delay) = [(50, 1), (50, 30), (100, 1), (0, 1)][self.seed as usize % 4];
        let mut free = vec![0; self.clients];
        let mut planned = Vec::new();
        for number in 0..self.operations {
            let client = (0..self.clients)
                .min_by_key(|&client| free[client])
                .unwrap();
            let call = free[client] + 1 + random.below(SPAN / 20);
            let there = random.below(SPAN);
            let back = random.below(SPAN);
            free[client] = call + there + back;
            let ret =
                (random.below(if self.is_small() { 4 } else { 10 }) > 0).then_some(free[client]);
            let moment = call + there * if ret.is_some() { 1 } else { delay };
            let operation = Operation::unknown(client as _, input(number, &mut random), call);
            planned.push((moment, operation, ret));
        }
        planned.sort_by_key(|(moment, ..)| *moment);
        let mut state = model.initial();
        let mut history = History::new();
        for (_, mut operation, ret) in planned {
            if let Some(ret) = ret {
                operation.output = tell(model.answer(&state, &operation.input).unwrap());
                operation.ret = ret;
            }
            if ret.is_some() || random.below(100) < percent {
                state = model.step(&state, &operation.input, None).unwrap();
            }
            history.push(operation);
        }
        history
    }

    /// Checks the history as it is. Then changes one late answer with `spoil`, which also gets an
    /// early answer that `is_read`.
    fn decides<M: Model<Key: Debug, Input: Clone + Debug, Output: Clone + Debug>>(
        &self,
        name: &str,
        model: &M,
        mut history: Recorded<M>,
        is_read: impl Fn(&M::Output) -> bool,
        spoil: impl Fn(&mut M::Output, M::Output),
    ) {
        if self.is_small() {
            return self.agrees_with_the_search(model, history);
        }
        let name = format!("{name}, seed {}", self.seed);
        match check(model, &history, Budget::default()) {
            Verdict::Holds(order) => assert_eq!(verify(model, &history, &order), Ok(()), "{name}"),
            other => panic!("{name}: {other:?}"),
        }
        let read_after = |first: usize| {
            let mut later = history.operations.iter().enumerate().skip(first);
            let read = later.find_map(|(at, operation)| match &operation.output {
                Outcome::Ok(answer) if is_read(answer) => Some((at, answer.clone())),
                _ => None,
            });
            read.unwrap()
        };
        let (at, mut answer) = read_after(history.len() * 3 / 5);
        spoil(&mut answer, read_after(history.len() / 5).1);
        history.operations[at].output = Outcome::Ok(answer);
        let verdict = check(model, &history, Budget::default());
        let violation = verdict.violation().expect(&name);
        let blocked = &violation.blocked[0];
        assert_eq!(blocked.operation, at, "{name}");
        assert!(violation.core.kept.len() <= 50, "{name}");
    }

    /// Moves two operations in time. Then compares the verdict and what the evidence says with the
    /// plain search, which the oracle checks.
    fn agrees_with_the_search<M>(&self, model: &M, mut history: Recorded<M>)
    where
        M: Model<Key: Debug, Input: Clone + Debug, Output: Clone + Debug>,
    {
        let mut random = SplitMix64::new(!self.seed);
        for _ in 0..2 {
            let moved = &mut history.operations[random.below(self.operations) as usize];
            moved.call = random.below(SPAN * self.operations / self.clients as u64);
            moved.ret = moved.call + random.below(SPAN / 2);
        }
        // Coarse times are often equal.
        let grain = [1, 1, 300][self.seed as usize % 3];
        for operation in &mut history.operations {
            (operation.call, operation.ret) = (operation.call / grain, operation.ret / grain);
        }
        let holds_before = |mut history: Recorded<M>, time| {
            for operation in &mut history.operations {
                if operation.ret >= time && matches!(operation.output, Outcome::Ok(_)) {
                    operation.output = Outcome::Unknown;
                }
            }
            let mut checker = Checker::new(model, &history).general();
            checker.run(&mut Fuel::new(u64::MAX)).unwrap().holds()
        };
        let verdict = check(model, &history, Budget::default());
        let about = format!("seed {}: {verdict:?} of {history:?}", self.seed);
        assert_eq!(
            verdict.holds(),
            holds_before(history.clone(), u64::MAX),
            "{about}"
        );
        if verdict.holds() {
            return;
        }
        let violation = verdict.violation().expect(&about);
        let returns = violation
            .core
            .kept
            .iter()
            .map(|&at| history.operations[at].ret);
        assert!(
            holds_before(history.clone(), returns.max().unwrap()),
            "not the earliest: {about}"
        );
        for blocked in violation.blocked.iter().filter(|it| it.allowed.is_some()) {
            let mut mended = history.clone();
            let operation = &mut mended.operations[blocked.operation];
            operation.output = Outcome::Ok(blocked.allowed.clone().unwrap());
            let time = operation.ret + 1;
            assert!(holds_before(mended, time), "not allowed: {about}");
        }
    }

    /// Workloads that are only easy when they are small.
    fn others(&self) {
        let set = |_, random: &mut SplitMix64| match (random.below(6), random.below(4)) {
            (0, value) => SetInput::Remove(value),
            (1, value) => SetInput::Contains(value),
            (2 | 3, value) => SetInput::Add(value),
            _ => SetInput::ReadAll,
        };
        self.agrees_with_the_search(&Set::new(), self.record(&Set::new(), set, Outcome::Ok));
        let stack = |number, random: &mut SplitMix64| match random.below(2) {
            0 => StackInput::Push(number),
            _ => StackInput::Pop,
        };
        self.agrees_with_the_search(
            &Stack::new(),
            self.record(&Stack::new(), stack, Outcome::Ok),
        );
        let counter = |_, random: &mut SplitMix64| match (random.below(3), random.below(9) as i64) {
            (0, by) => CounterInput::Add(by - 2),
            (1, by) => CounterInput::AddAndGet(by),
            _ => CounterInput::Read,
        };
        self.agrees_with_the_search(
            &Counter::new(),
            self.record(&Counter::new(), counter, Outcome::Ok),
        );
        let strings = |_, random: &mut SplitMix64| {
            let value = ["", "a", "b", "ab", "ba", "c"][random.below(6) as usize].into();
            match (random.below(4), Bytes::new()) {
                (0, key) => StringsInput::Put { key, value },
                (1, key) => StringsInput::Get { key },
                (_, key) => StringsInput::Append { key, value },
            }
        };
        self.agrees_with_the_search(&Strings, self.record(&Strings, strings, Outcome::Ok));
    }

    fn sets(&self) {
        for (every, values) in [(5, u64::MAX), (100, u64::MAX), (20, 500)] {
            let input = |number: u64, _: &mut _| match number % every {
                0 => SetInput::ReadAll,
                _ => SetInput::Add(number % values),
            };
            let history = self.record(&Set::new(), input, |answer| match answer {
                SetOutput::Changed(_) => Outcome::Ok(SetOutput::Changed(None)),
                all => Outcome::Ok(all),
            });
            let is_read = |answer: &_| matches!(answer, SetOutput::All(_));
            let name = format!("a set with a read in {every}");
            self.decides(&name, &Set::new(), history, is_read, |answer, early| {
                if let (SetOutput::All(all), SetOutput::All(early)) = (answer, early) {
                    all.remove(early.last().unwrap());
                }
            });
        }
    }

    fn counters(&self) {
        for (every, least, most) in [
            (2, 1, 1),
            (100, 1, 1),
            (2, 0, 4),
            (2, 1, 5),
            (10, 1, 5),
            (100, 1, 5),
        ] {
            let input = |number: u64, random: &mut SplitMix64| match number % every {
                0 => CounterInput::Read,
                _ => CounterInput::Add((least + random.below(most - least + 1)) as i64),
            };
            let history = self.record(&Counter::new(), input, Outcome::Ok);
            let name = format!("additions of {least} to {most}, and a read in {every}");
            let is_read = |answer: &_| *answer != CounterOutput::Added;
            self.decides(&name, &Counter::new(), history, is_read, stale);
        }
    }

    fn queues(&self) {
        for percent in [40, 50, 60] {
            let input = |number, random: &mut SplitMix64| match random.below(100) {
                choice if choice < percent => QueueInput::Enqueue(number),
                _ => QueueInput::Dequeue,
            };
            let history = self.record(&Queue::new(), input, Outcome::Ok);
            let is_read = |answer: &_| matches!(answer, QueueOutput::Value(Some(_)));
            let name = format!("{percent} % enqueues");
            self.decides(&name, &Queue::new(), history, is_read, stale);
        }
    }

    fn registers(&self) {
        use {RegisterInput as In, RegisterOutput as Out};
        // Jepsen records a compare-and-set that misses as failed. Porcupine keeps its answer.
        for (values, kinds, keeps_misses) in [
            (5, 2, false),
            (5, 3, false),
            (5, 3, true),
            (0, 3, false),
            (0, 3, true),
        ] {
            let input = |number: u64, random: &mut SplitMix64| {
                let (expected, value) = match values {
                    0 => (number.checked_sub(1 + random.below(20)), number),
                    _ => (Some(random.below(values)), random.below(values)),
                };
                match random.below(kinds) {
                    0 => In::Read,
                    1 => In::Write(value),
                    _ => In::CompareAndSet { expected, value },
                }
            };
            let history = self.record(&Register::new(), input, |answer| match answer {
                Out::Swapped(false) if !keeps_misses => Outcome::Failed,
                answer => Outcome::Ok(answer),
            });
            let name = format!("a register with {:?}", (values, kinds, keeps_misses));
            let is_read = |answer: &_| matches!(answer, Out::Value(_));
            self.decides(
                &name,
                &Register::new(),
                history,
                is_read,
                |answer, early| {
                    // Some timeout explains any value that repeats.
                    *answer = if values == 0 { early } else { Out::Value(None) };
                },
            );
        }
    }

    fn strings(&self) {
        use {StringsInput as In, StringsOutput as Out};
        for (puts, values) in [(0, u64::MAX), (5, u64::MAX), (5, 700)] {
            let input = |number: u64, random: &mut SplitMix64| {
                let key = Bytes::new();
                let value = format!("x {} y", number % values).into();
                match random.below(100) {
                    50.. => In::Append { key, value },
                    choice if choice < puts => In::Put { key, value },
                    _ => In::Get { key },
                }
            };
            let history = self.record(&Strings, input, |answer| match answer {
                Out::Appended { .. } => Outcome::Ok(Out::Appended { value: None }),
                answer => Outcome::Ok(answer),
            });
            let name = format!("strings with {puts} % puts and {values} values");
            let is_read = |answer: &_| matches!(answer, Out::Got { value } if value.len() > 50);
            self.decides(&name, &Strings, history, is_read, stale);
        }
    }
}

fn stale<O>(answer: &mut O, early: O) {
    *answer = early;
}

fn decide_all(run: &Run) {
    run.sets();
    run.counters();
    run.queues();
    run.registers();
    run.strings();
}

#[test]
fn histories_with_timeouts_are_decided() {
    let operations = 800;
    seeds(0..2).for_each(|seed| {
        decide_all(&Run {
            seed,
            operations,
            clients: 30,
        })
    });
}

#[test]
#[ignore = "needs an optimised build"]
fn ten_thousand_operations_with_timeouts_are_decided() {
    let operations = 10_000;
    seeds(0..4).for_each(|seed| {
        decide_all(&Run {
            seed,
            operations,
            clients: 30,
        })
    });
}

#[test]
fn small_histories_get_the_earliest_violation_and_a_possible_answer() {
    for seed in seeds(0..30) {
        let run = Run {
            seed,
            operations: 11,
            clients: 3,
        };
        decide_all(&run);
        run.others();
    }
}
