//! Creates linearizable histories.

use std::collections::BTreeMap;

use quorate_consistency::{History, Model, Operation, Outcome};

/// Creates a linearizable history: each operation takes effect at one moment within its span, with
/// the answer of the model. Of the operations with an unknown outcome, every other one has no
/// effect.
pub(crate) fn made_linearizable<M: Model>(
    model: &M,
    operations: Vec<Operation<M::Input, M::Output>>,
) -> History<M::Input, M::Output> {
    let mut states: BTreeMap<M::Key, M::State> = BTreeMap::new();
    let mut history = History::new();
    for (at, mut operation) in operations.into_iter().enumerate() {
        let moment = 3 * at as u64;
        operation.call = moment.saturating_sub(operation.call);
        let key = model.key(&operation.input);
        let state = states.remove(&key).unwrap_or_else(|| model.initial());
        let answer = model.answer(&state, &operation.input);
        let next = model.step(&state, &operation.input, answer.as_ref());
        let had_effect = match (&operation.output, answer) {
            (Outcome::Ok(_), Some(answer)) => {
                operation.output = Outcome::Ok(answer);
                operation.ret = moment + operation.ret % 12;
                true
            }
            (Outcome::Ok(_), None) => {
                operation.output = Outcome::Failed;
                operation.ret = moment;
                false
            }
            (Outcome::Unknown, _) => at % 2 == 0,
            (Outcome::Failed, _) => {
                operation.ret = moment;
                false
            }
        };
        states.insert(key, next.filter(|_| had_effect).unwrap_or(state));
        history.push(operation);
    }
    history
}
