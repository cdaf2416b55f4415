//! Histories of clients with a coarse clock, and the definition of their order.

use quorate_clocks::SplitMix64;
use quorate_consistency::{History, Model, Operation, Outcome};

/// Whether one operation must take effect before another, if its answer counts.
pub(crate) fn precedes<I, O>(history: &History<I, O>, first: usize, second: usize) -> bool {
    let is_answered = |one: &Operation<I, O>| matches!(one.output, Outcome::Ok(_));
    let end = |one: &Operation<I, O>| if is_answered(one) { one.ret } else { one.call };
    let [a, b] = [first, second].map(|at| &history.operations[at]);
    let overlaps = || {
        let own = (history.operations.iter().enumerate())
            .filter(|(_, one)| one.process == a.process && !matches!(one.output, Outcome::Failed));
        let mut at_the_tie =
            (own.clone()).filter(|(_, one)| (one.call..=end(one)).contains(&a.ret));
        at_the_tie.any(|(at, one)| {
            let mut others = own.clone().filter(|(other, _)| *other != at);
            others.any(|(_, other)| one.call < end(other) && other.call < end(one))
        })
    };
    let is_tie = a.process == b.process
        && a.ret == b.call
        && (a.call < end(b) || first < second)
        && !overlaps();
    is_answered(a) && (a.ret < b.call || is_tie)
}

/// The order in which a history lists its operations.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ListedBy {
    Call,
    Return,
    Client,
}

/// Runs requests on a correct store. Each takes three of a client's steps: the call, the effect and
/// the return. The clock ticks after `steps_per_tick` steps of any clients.
///
/// A request's outcome says whether it is answered, fails or times out. Half of the timeouts have
/// no effect.
pub(crate) fn run<M: Model>(
    model: &M,
    requests: impl IntoIterator<Item = (M::Input, Outcome<()>)>,
    (clients, steps_per_tick, listed): (u64, u64, ListedBy),
    random: &mut SplitMix64,
) -> History<M::Input, M::Output> {
    let mut requests = requests.into_iter().peekable();
    let mut states = std::collections::BTreeMap::new();
    // For each client, its operation, the outcome that it should have, and whether it has run.
    let mut open = Vec::from_iter((0..clients).map(|_| None));
    let mut operations = Vec::new();
    let mut step = 0;
    while requests.peek().is_some() || open.iter().any(Option::is_some) {
        step += 1;
        let client = random.below(clients);
        let open = &mut open[client as usize];
        *open = match open.take() {
            None => (requests.next())
                .map(|(input, outcome)| (Operation::unknown(client, input, step), outcome, false)),
            Some((mut operation, outcome, false)) => {
                let key = model.key(&operation.input);
                let state = states.entry(key).or_insert_with(|| model.initial());
                let answer = model.answer(state, &operation.input);
                let next = model.step(state, &operation.input, answer.as_ref());
                operation.output = match (&outcome, answer) {
                    (Outcome::Ok(()), Some(answer)) => Outcome::Ok(answer),
                    (Outcome::Unknown, _) => Outcome::Unknown,
                    _ => Outcome::Failed,
                };
                let has_effect = match operation.output {
                    Outcome::Ok(_) => true,
                    Outcome::Unknown => random.one_in(2),
                    Outcome::Failed => false,
                };
                if let Some(next) = next.filter(|_| has_effect) {
                    *state = next;
                }
                Some((operation, outcome, true))
            }
            Some((mut operation, _, true)) => {
                operation.ret = step;
                operations.push(operation);
                None
            }
        };
    }
    match listed {
        ListedBy::Call => operations.sort_by_key(|one| one.call),
        ListedBy::Return => {}
        ListedBy::Client => operations.sort_by_key(|one| one.process),
    }
    for operation in &mut operations {
        operation.call /= steps_per_tick;
        operation.ret /= steps_per_tick;
    }
    operations.into()
}

/// Runs these operations again on a correct store, with few clients and a coarse clock.
pub(crate) fn again<M: Model<Input: Clone>>(
    model: &M,
    operations: &[Operation<M::Input, M::Output>],
    seed: u64,
) -> History<M::Input, M::Output> {
    let random = &mut SplitMix64::new(seed);
    let requests = operations.iter().map(|one| {
        let outcome = match one.output {
            Outcome::Ok(_) => Outcome::Ok(()),
            Outcome::Failed => Outcome::Failed,
            Outcome::Unknown => Outcome::Unknown,
        };
        (one.input.clone(), outcome)
    });
    let listed = [ListedBy::Call, ListedBy::Return, ListedBy::Client][random.below(3) as usize];
    let shape = (1 + random.below(3), 2 << random.below(5), listed);
    run(model, requests, shape, random)
}
