//! Revisions and fencing tokens with many clients and timeouts, and faults behind a hard history.

use std::fmt::Debug;

use bytes::Bytes;
use quorate_clocks::SplitMix64;
use quorate_consistency::{
    Budget, Expected, FencedLease, FencedLeaseInput, FencedLeaseOutput, History, KeyValue,
    KeyValueInput, KeyValueOutput, Model, Operation, Outcome, Register, RegisterInput,
    RegisterOutput, Verdict, check, verify,
};
use quorate_test_kit::{bound, scaled, seeds};

use super::oracle::compare;

/// The mean time of an operation.
const SPAN: u64 = 1_000;

type Recorded<S> =
    History<<<S as Store>::Model as Model>::Input, <<S as Store>::Model as Model>::Output>;

/// A correct store, written without its model.
trait Store: Clone {
    type Model: Model<Key: Debug, Input: Clone + Debug, Output: Clone + Debug> + Default;

    fn new(seed: u64) -> Self;

    /// Chooses a request that often fits the current state.
    fn request(&self, number: u64, random: &mut SplitMix64) -> <Self::Model as Model>::Input;

    fn apply(&mut self, input: &<Self::Model as Model>::Input) -> <Self::Model as Model>::Output;
}

/// The history is in the order of the effects. The seed decides how many of the operations that
/// time out take effect, and how late.
fn record<S: Store>(
    seed: u64,
    clients: usize,
    operations: u64,
    one_timeout_in: u64,
) -> Recorded<S> {
    let mut random = SplitMix64::new(seed);
    let (percent, delay) = [(50, 1), (50, 30), (100, 1), (0, 1)][seed as usize % 4];
    let mut free = vec![0; clients];
    let mut planned = Vec::new();
    for number in 0..operations {
        let client = (0..clients).min_by_key(|&client| free[client]).unwrap();
        let call = free[client] + 1 + random.below(SPAN / 20);
        let there = random.below(SPAN);
        free[client] = call + there + random.below(SPAN);
        let ret = (random.below(one_timeout_in) > 0).then_some(free[client]);
        let moment = call + there * if ret.is_some() { 1 } else { delay };
        planned.push((moment, number, client as u64, call, ret));
    }
    planned.sort_unstable();
    let mut store = S::new(seed / 4);
    let mut history = History::new();
    for (_, number, client, call, ret) in planned {
        let input = store.request(number, &mut random);
        if let Some(ret) = ret {
            let output = store.apply(&input);
            history.push(Operation::ok(client, input, output, call, ret));
        } else {
            if random.below(100) < percent {
                store.apply(&input);
            }
            history.push(Operation::unknown(client, input, call));
        }
    }
    history
}

#[derive(Clone)]
struct Key {
    value: Option<Bytes>,
    revision: u64,
    /// Of the requests, as listed in `request`.
    kinds: &'static [u8],
    /// As etcd: other keys use revisions too, and a key without a value shows revision 0.
    is_etcd: bool,
}

impl Store for Key {
    type Model = KeyValue;

    fn new(seed: u64) -> Self {
        let mixes: [&[u8]; 4] = [b"ggpr", b"ggrrr", b"ggpprrda", b"gggprrdavxe"];
        Self {
            value: None,
            revision: 0,
            kinds: mixes[seed as usize % 4],
            is_etcd: seed / 4 % 2 == 1,
        }
    }

    fn request(&self, number: u64, random: &mut SplitMix64) -> KeyValueInput {
        let key = Bytes::new();
        let value = Bytes::from(number.to_string());
        let recent = Expected::Revision(self.revision.saturating_sub(random.below(2)));
        let (expected, value) = match self.kinds[random.below(self.kinds.len() as u64) as usize] {
            b'g' => return KeyValueInput::Get { key },
            b'p' => return KeyValueInput::Put { key, value },
            b'd' => return KeyValueInput::Delete { key },
            b'r' if self.revision > 0 => (recent, Some(value)),
            b'x' => (recent, None),
            b'v' => (
                Expected::Value(self.value.clone().unwrap_or_default()),
                Some(value),
            ),
            b'e' => (Expected::Present, Some(value)),
            _ => (Expected::Absent, Some(value)),
        };
        KeyValueInput::CompareAndSet {
            key,
            expected,
            value,
        }
    }

    fn apply(&mut self, input: &KeyValueInput) -> KeyValueOutput {
        let written = match input {
            KeyValueInput::Put { value, .. } => Some(Some(value.clone())),
            KeyValueInput::Delete { .. } => Some(None),
            KeyValueInput::CompareAndSet {
                expected, value, ..
            } => {
                let holds = match expected {
                    Expected::Absent => self.value.is_none(),
                    Expected::Present => self.value.is_some(),
                    Expected::Value(value) => self.value.as_ref() == Some(value),
                    Expected::Revision(at) => self.value.is_some() && *at == self.revision,
                };
                holds.then(|| value.clone())
            }
            _ => None,
        };
        let changes = written
            .as_ref()
            .is_some_and(|it| it.is_some() || self.value.is_some());
        if changes {
            self.revision += 1 + u64::from(self.is_etcd) * (self.revision % 3);
            self.value = written.clone().flatten();
        }
        let is_hidden = self.is_etcd && self.value.is_none() && !changes;
        let revision = Some(if is_hidden { 0 } else { self.revision });
        match input {
            KeyValueInput::Get { .. } => KeyValueOutput::Got {
                value: self.value.clone(),
                revision,
            },
            KeyValueInput::CompareAndSet { .. } => KeyValueOutput::Swapped {
                swapped: written.is_some(),
                revision,
            },
            _ => KeyValueOutput::Written { revision },
        }
    }
}

#[derive(Clone, Default)]
struct Lease {
    granted: u64,
    is_held: bool,
    seen: u64,
    value: Option<u64>,
    requests: u64,
    /// A lease expires after this many requests.
    lifetime: u64,
    /// Between two tokens.
    gap: u64,
}

impl Store for Lease {
    type Model = FencedLease<u64>;

    fn new(seed: u64) -> Self {
        Self {
            lifetime: [3, 10, 100, 7][seed as usize % 4],
            gap: 1 + seed / 4 % 2 * 4,
            ..Self::default()
        }
    }

    fn request(&self, value: u64, random: &mut SplitMix64) -> FencedLeaseInput<u64> {
        let age = [0, 0, 0, 1, 2][random.below(5) as usize];
        let token = self.granted.saturating_sub(age * self.gap).max(self.gap);
        match random.below(10) {
            _ if self.granted == 0 => FencedLeaseInput::Acquire,
            0 | 1 => FencedLeaseInput::Acquire,
            2 => FencedLeaseInput::Renew { token },
            3 => FencedLeaseInput::Release { token },
            4 => FencedLeaseInput::Raise { token },
            5..8 => FencedLeaseInput::Write { token, value },
            _ => FencedLeaseInput::Read,
        }
    }

    fn apply(&mut self, input: &FencedLeaseInput<u64>) -> FencedLeaseOutput<u64> {
        self.requests += 1;
        self.is_held &= !self.requests.is_multiple_of(self.lifetime);
        let holds = |token| self.is_held && token == self.granted;
        match *input {
            FencedLeaseInput::Acquire if !self.is_held => {
                self.granted += self.gap;
                self.is_held = true;
                return FencedLeaseOutput::Granted {
                    token: self.granted,
                };
            }
            FencedLeaseInput::Read => return FencedLeaseOutput::Value(self.value),
            FencedLeaseInput::Renew { token } if holds(token) => {}
            FencedLeaseInput::Release { token } if holds(token) => self.is_held = false,
            FencedLeaseInput::Raise { token } if token >= self.seen => self.seen = token,
            FencedLeaseInput::Write { token, value } if token >= self.seen => {
                self.seen = token;
                self.value = Some(value);
            }
            _ => return FencedLeaseOutput::Refused,
        }
        FencedLeaseOutput::Done
    }
}

/// Changes a late operation, given an early one with the same kind of request and answer.
type Fault<S> = fn(
    &mut Operation<<<S as Store>::Model as Model>::Input, <<S as Store>::Model as Model>::Output>,
    &Operation<<<S as Store>::Model as Model>::Input, <<S as Store>::Model as Model>::Output>,
) -> bool;

/// With no step for a search, only the rules can decide.
fn decides<S: Store>(operations: u64, faults: &[Fault<S>]) {
    let model = S::Model::default();
    for seed in seeds(0..bound(8, 32)) {
        let history = record::<S>(seed, 30, operations, 10);
        match check(&model, &history, Budget::steps(0)) {
            Verdict::Holds(order) => assert_eq!(verify(&model, &history, &order), Ok(())),
            other => panic!("seed {seed}: {other:?}"),
        }
        let number = (seed + seed / 8) as usize % faults.len();
        let mut spoiled = history.clone();
        let early = &history.operations[history.len() / 5..history.len() * 2 / 5];
        let mut late = spoiled.operations.iter_mut().skip(history.len() * 3 / 5);
        assert!(late.any(|late| early.iter().any(|early| faults[number](late, early))));
        let verdict = check(&model, &spoiled, Budget::steps(0));
        let kept = verdict.violation().map(|it| it.core.kept.len());
        assert!(
            kept.is_some_and(|kept| kept <= 6),
            "seed {seed}, fault {number}: {kept:?}"
        );
    }
}

#[test]
fn revisions_and_tokens_need_no_search() {
    keys(1_000);
    leases(1_000);
}

#[test]
#[ignore = "needs an optimised build"]
fn ten_thousand_operations_with_revisions_or_tokens_are_decided() {
    keys(10_000);
    leases(10_000);
}

fn keys(operations: u64) {
    use KeyValueOutput::{Got, Swapped};
    decides::<Key>(
        operations,
        &[
            // A stale read, a stale value with a new revision, and the other way round.
            |late, early| match (&mut late.output, &early.output) {
                (
                    Outcome::Ok(late @ Got { .. }),
                    Outcome::Ok(early @ Got { value: Some(_), .. }),
                ) => {
                    *late = early.clone();
                    true
                }
                _ => false,
            },
            |late, early| match (&mut late.output, &early.output) {
                (
                    Outcome::Ok(Got {
                        value: Some(late), ..
                    }),
                    Outcome::Ok(Got {
                        value: Some(early), ..
                    }),
                ) => {
                    *late = early.clone();
                    true
                }
                _ => false,
            },
            |late, _| match &mut late.output {
                Outcome::Ok(Got {
                    value: Some(_),
                    revision: Some(revision),
                }) => {
                    *revision += 1_000_000;
                    true
                }
                _ => false,
            },
            // A lost update.
            |late, early| match (&late.output, &early.output) {
                (
                    Outcome::Ok(Swapped { swapped: true, .. }),
                    Outcome::Ok(Swapped { swapped: true, .. }),
                ) => {
                    use KeyValueInput::CompareAndSet;
                    let (
                        CompareAndSet { expected, .. },
                        CompareAndSet {
                            expected: old @ Expected::Revision(_),
                            ..
                        },
                    ) = (&mut late.input, &early.input)
                    else {
                        return false;
                    };
                    *expected = old.clone();
                    true
                }
                _ => false,
            },
        ],
    );
}

fn leases(operations: u64) {
    use FencedLeaseInput::{Renew, Write};
    use FencedLeaseOutput::{Done, Granted, Value};
    decides::<Lease>(
        operations,
        &[
            // A token is granted twice, and a read is stale.
            |late, early| match (&mut late.output, &early.output) {
                (Outcome::Ok(Granted { token: late }), Outcome::Ok(Granted { token: early })) => {
                    *late = *early;
                    true
                }
                _ => false,
            },
            |late, early| match (&mut late.output, &early.output) {
                (Outcome::Ok(Value(late)), Outcome::Ok(Value(early))) => {
                    *late = *early;
                    true
                }
                _ => false,
            },
            // An old holder writes, and renews.
            |late, early| match (&mut late.input, &late.output, &early.input) {
                (Write { token, .. }, Outcome::Ok(Done), Write { token: old, .. }) => {
                    *token = *old;
                    true
                }
                _ => false,
            },
            |late, early| match (&mut late.input, &late.output, &early.input) {
                (Renew { token }, Outcome::Ok(Done), Write { token: old, .. }) => {
                    *token = *old;
                    true
                }
                _ => false,
            },
        ],
    );
}

/// Moves operations in time, and gives one the request or the answer of another.
fn agrees_with_the_oracle<S: Store>() {
    let model = S::Model::default();
    let mut verdicts = [0; 2];
    for seed in seeds(0..scaled(4_000).into()) {
        let mut history = record::<S>(seed, 3, 8, 4);
        let mut random = SplitMix64::new(!seed);
        let other = history.operations[random.below(8) as usize].clone();
        let changed = &mut history.operations[random.below(8) as usize];
        match random.below(3) {
            0 => changed.input = other.input,
            1 => changed.output = other.output,
            _ => changed.call = random.below(3 * SPAN),
        }
        changed.ret = changed.call + random.below(SPAN);
        // Coarse times are often equal.
        let grain = [1, 1, 400][seed as usize % 3];
        for operation in &mut history.operations {
            operation.call /= grain;
            operation.ret /= grain;
        }
        verdicts[usize::from(compare(&model, &history))] += 1;
    }
    assert!(verdicts.iter().all(|&count| count > 0), "{verdicts:?}");
}

#[test]
fn small_histories_with_revisions_agree_with_the_oracle() {
    agrees_with_the_oracle::<Key>();
}

#[test]
fn small_histories_with_tokens_agree_with_the_oracle() {
    agrees_with_the_oracle::<Lease>();
}

/// The register that Jepsen tests: five values.
#[derive(Clone)]
struct FiveValues(Option<u64>);

impl Store for FiveValues {
    type Model = Register<u64>;

    fn new(_: u64) -> Self {
        Self(None)
    }

    fn request(&self, _: u64, random: &mut SplitMix64) -> RegisterInput<u64> {
        let value = random.below(5);
        let expected = Some(random.below(5));
        match random.below(3) {
            0 => RegisterInput::Read,
            1 => RegisterInput::Write(value),
            _ => RegisterInput::CompareAndSet { expected, value },
        }
    }

    fn apply(&mut self, input: &RegisterInput<u64>) -> RegisterOutput<u64> {
        let output = Register::new().answer(&self.0, input).unwrap();
        self.0 = Register::new().step(&self.0, input, None).unwrap();
        output
    }
}

#[test]
fn a_lost_update_is_found_behind_many_timeouts() {
    for seed in seeds(0..bound(2, 8)) {
        let clients = [5, 30][seed as usize % 2];
        let mut history = record::<FiveValues>(seed, clients, 500, 10);
        let answered = history.operations.iter().filter(|it| it.ret < u64::MAX);
        let end = answered.map(|it| it.ret.max(it.call)).max().unwrap() + SPAN;
        let write = RegisterInput::Write(9);
        history.push(Operation::ok(
            1,
            write,
            RegisterOutput::Written,
            end,
            end + 1,
        ));
        for value in [1, 2] {
            let expected = Some(9);
            let swap = RegisterInput::CompareAndSet { expected, value };
            let swapped = RegisterOutput::Swapped(true);
            history.push(Operation::ok(value, swap, swapped, end + 2, end + 3));
        }
        let verdict = check(&Register::new(), &history, Budget::steps(2_000_000));
        let violation = verdict.violation();
        let kept = &violation
            .unwrap_or_else(|| panic!("seed {seed}: {verdict:?}"))
            .core
            .kept;
        assert!(
            kept.ends_with(&[501, 502]) && kept.len() <= 3,
            "seed {seed}: {kept:?}"
        );
    }
}

/// Appends operations that run one after the other, when all others have been called or answered.
fn append<I, O>(history: &mut History<I, O>, ending: impl IntoIterator<Item = (I, O)>) {
    let last = |it: &Operation<I, O>| match it.output {
        Outcome::Ok(_) => it.ret,
        _ => it.call,
    };
    let end = history.operations.iter().map(last).max().unwrap();
    for ((input, output), turn) in ending.into_iter().zip(1..) {
        let call = end + turn * SPAN;
        history.push(Operation::ok(1, input, output, call, call + 1));
    }
}

fn create(value: &'static str, revision: u64) -> (KeyValueInput, KeyValueOutput) {
    let input = KeyValueInput::CompareAndSet {
        key: Bytes::new(),
        expected: Expected::Absent,
        value: Some(value.into()),
    };
    let output = KeyValueOutput::Swapped {
        swapped: true,
        revision: Some(revision),
    };
    (input, output)
}

/// A healthy key with unique values and timed-out deletes. Its last revision is 1,000,000.
fn deleted_key(seed: u64, operations: u64) -> Recorded<Key> {
    let mut history = record::<Key>(24 + seed % 8, 10, operations, 10);
    let delete = KeyValueInput::Delete { key: Bytes::new() };
    history.push(Operation::unknown(0, delete.clone(), 0));
    let revision = Some(1_000_000);
    append(
        &mut history,
        [(delete, KeyValueOutput::Written { revision })],
    );
    history
}

#[test]
fn two_winners_of_one_create_need_no_search() {
    for seed in seeds(0..bound(2, 8)) {
        let verdict = |second, overlap| {
            let mut history = deleted_key(seed, 2_000);
            append(&mut history, [create("a", 1_000_001), create("b", second)]);
            history.operations.last_mut().unwrap().call -= overlap;
            check(&KeyValue, &history, Budget::steps(0))
        };
        for overlap in [0, SPAN] {
            let kept = verdict(1_000_002, overlap)
                .violation()
                .map(|it| it.core.kept.clone());
            assert_eq!(kept, Some(vec![2_002, 2_003]), "seed {seed}");
        }
        // A delete that timed out can have taken the free revision.
        assert!(verdict(1_000_003, 0).violation().is_none(), "seed {seed}");
    }
}

/// The kept operations of a violation that is found although the search runs out of memory.
fn kept_by_windows<M: Model>(model: &M, history: &History<M::Input, M::Output>) -> Vec<usize> {
    let budget = Budget {
        memory_bytes: 1 << 16,
        ..Budget::default()
    };
    let verdict = check(model, history, budget);
    verdict
        .violation()
        .map(|it| it.core.kept.clone())
        .unwrap_or_default()
}

#[test]
fn a_read_of_no_value_between_consecutive_revisions_is_found_behind_unique_values() {
    for seed in seeds(0..bound(1, 8)) {
        let mut history = deleted_key(seed, 600);
        let nothing = KeyValueOutput::Got {
            value: None,
            revision: Some(0),
        };
        let get = KeyValueInput::Get { key: Bytes::new() };
        let put = KeyValueInput::Put {
            key: Bytes::new(),
            value: "b".into(),
        };
        let revision = Some(1_000_002);
        let written = KeyValueOutput::Written { revision };
        append(
            &mut history,
            [create("a", 1_000_001), (get, nothing), (put, written)],
        );
        assert_eq!(
            kept_by_windows(&KeyValue, &history),
            [602, 603, 604],
            "seed {seed}"
        );
    }
}

/// A register whose values are written once.
#[derive(Clone)]
struct UniqueValues(FiveValues);

impl Store for UniqueValues {
    type Model = Register<u64>;

    fn new(seed: u64) -> Self {
        Self(FiveValues::new(seed))
    }

    fn request(&self, value: u64, random: &mut SplitMix64) -> RegisterInput<u64> {
        let expected = self.0.0.map(|held| held.saturating_sub(random.below(2)));
        match random.below(3) {
            0 => RegisterInput::Read,
            1 => RegisterInput::Write(value),
            _ => RegisterInput::CompareAndSet { expected, value },
        }
    }

    fn apply(&mut self, input: &RegisterInput<u64>) -> RegisterOutput<u64> {
        self.0.apply(input)
    }
}

#[test]
fn a_wrong_refusal_is_found_behind_unique_values() {
    for seed in seeds(0..bound(1, 8)) {
        let mut history = record::<UniqueValues>(seed, 10, 600, 10);
        assert_eq!(
            kept_by_windows(&Register::new(), &history),
            [0; 0],
            "seed {seed}"
        );
        // A timeout could explain the refusal, but none can write the value again.
        let swap = RegisterInput::CompareAndSet {
            expected: Some(1_000),
            value: 1_001,
        };
        let ending = [
            (RegisterInput::Write(1_000), RegisterOutput::Written),
            (swap, RegisterOutput::Swapped(false)),
            (RegisterInput::Read, RegisterOutput::Value(Some(1_000))),
        ];
        append(&mut history, ending);
        assert_eq!(
            kept_by_windows(&Register::new(), &history),
            [600, 601, 602],
            "seed {seed}"
        );
    }
}

/// One write gets the condition of another request, so that it may no longer follow its revision.
#[test]
fn conditions_between_revisions_agree_with_the_oracle() {
    let mut verdicts = [0; 2];
    for seed in seeds(0..scaled(4_000).into()) {
        let mut history = record::<Key>(seed | 8, 3, 7, 3);
        let mut random = SplitMix64::new(!seed);
        let other = Bytes::from(random.below(7).to_string());
        let revision = Expected::Revision(random.below(5));
        let conditions = [
            Expected::Absent,
            Expected::Present,
            Expected::Value(other),
            revision,
        ];
        let expected = conditions[random.below(4) as usize].clone();
        let changed = &mut history.operations[random.below(7) as usize];
        let value = match &changed.input {
            KeyValueInput::Put { value, .. } => Some(value.clone()),
            KeyValueInput::CompareAndSet { value, .. } => value.clone(),
            KeyValueInput::Delete { .. } => None,
            _ => continue,
        };
        let key = Bytes::new();
        changed.input = KeyValueInput::CompareAndSet {
            key,
            expected,
            value,
        };
        if let Outcome::Ok(KeyValueOutput::Written { revision }) = changed.output {
            let swapped = true;
            changed.output = Outcome::Ok(KeyValueOutput::Swapped { swapped, revision });
        }
        verdicts[usize::from(compare(&KeyValue, &history))] += 1;
    }
    assert!(verdicts.iter().all(|&count| count > 0), "{verdicts:?}");
}

#[test]
fn a_few_timeouts_hide_no_stale_read_and_no_second_grant() {
    let key = Bytes::new;
    let put = |value: String| KeyValueInput::Put {
        key: key(),
        value: value.into(),
    };
    let mut history =
        History::from_iter((0..24).map(|at| Operation::unknown(at, put(at.to_string()), at)));
    let written = KeyValueOutput::Written {
        revision: Some(100),
    };
    history.push(Operation::ok(1, put("a".into()), written, 100, 110));
    let swap = KeyValueInput::CompareAndSet {
        key: key(),
        expected: Expected::Revision(100),
        value: Some("b".into()),
    };
    let swapped = KeyValueOutput::Swapped {
        swapped: true,
        revision: Some(101),
    };
    history.push(Operation::ok(1, swap, swapped, 120, 130));
    let stale = KeyValueOutput::Got {
        value: Some("a".into()),
        revision: Some(100),
    };
    history.push(Operation::ok(
        2,
        KeyValueInput::Get { key: key() },
        stale,
        140,
        150,
    ));
    let verdict = check(&KeyValue, &history, Budget::steps(0));
    assert_eq!(verdict.violation().unwrap().core.kept, [25, 26]);

    let acquires = (0..24).map(|at| Operation::unknown(at, FencedLeaseInput::Acquire, at));
    let write = |token| FencedLeaseInput::Write {
        token,
        value: token,
    };
    let writes = (1..=24).map(|token| Operation::unknown(token, write(token), 50 + token));
    let granted = FencedLeaseOutput::Granted { token: 100 };
    let grants = [100, 120]
        .map(|at| Operation::ok(1, FencedLeaseInput::Acquire, granted.clone(), at, at + 10));
    let history = History::from_iter(acquires.chain(writes).chain(grants));
    let verdict = check(&FencedLease::new(), &history, Budget::steps(0));
    assert_eq!(verdict.violation().unwrap().core.kept, [48, 49]);
}
