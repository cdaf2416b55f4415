//! Orders the operations by their tokens: first those of the resource, then those of the lease.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;
use core::hash::Hash;

use super::values::Values;
use super::{FencedLease, FencedLeaseInput as In, FencedLeaseOutput as Out};
use super::{FencedLeaseState, Tokens};
use crate::Model;
use crate::model::deduce::{Plan, arrange};
use crate::model::{Asked, hash_of};

type Operation<'a, V> = Asked<'a, In<V>, Out<V>>;

/// Of the tokens that could explain a refusal, this many are tried.
const TRIED_TOKENS: usize = 4;

/// Guesses an order, as positions in the history.
pub(super) fn by_token<V: Clone + Eq + Hash>(
    operations: &[Operation<'_, V>],
    values: &Values<'_, V>,
) -> Option<Vec<usize>> {
    let of_resource = order_resource(operations, values)?;
    // The resource acts as late as it can, and the lease as early, so that a token is granted
    // before it is used. Both orders then merge by time.
    let mut operations = operations.to_vec();
    let mut time = u64::MAX;
    for &at in of_resource.iter().rev() {
        time = time.min(operations[at].ret.unwrap_or(u64::MAX));
        operations[at].ret = Some(time);
    }
    let mut timed = Vec::with_capacity(operations.len());
    let mut time = 0;
    for at in order_lease(&operations, &of_resource)? {
        time = time.max(operations[at].call);
        timed.push((Some(time), operations[at].position));
    }
    timed.extend((of_resource.iter()).map(|&at| (operations[at].ret, operations[at].position)));
    timed.sort_by_key(|(time, _)| *time);
    Some(timed.into_iter().map(|(_, position)| position).collect())
}

fn order_resource<V: Clone + Eq + Hash>(
    operations: &[Operation<'_, V>],
    values: &Values<'_, V>,
) -> Option<Vec<usize>> {
    let mut sequence = Vec::new();
    let mut floating = Vec::new();
    let mut unknown_tokens = BTreeSet::new();
    // The first return of a refusal of each token.
    let mut refusals = BTreeMap::new();
    for (at, operation) in operations.iter().enumerate() {
        match operation.action {
            (In::Read, Some(_)) => floating.push(at),
            (In::Raise { token } | In::Write { token, .. }, Some(Out::Refused)) => {
                floating.push(at);
                let first = refusals.entry(*token).or_insert(u64::MAX);
                *first = operation.ret.unwrap_or(u64::MAX).min(*first);
            }
            (In::Raise { token } | In::Write { token, .. }, output) => {
                if output.is_some() || values.first_read_of_sole_write(at).is_some() {
                    let (first_return, last_call) = values.zone(at);
                    sequence.push(Block {
                        token: *token,
                        first_return,
                        last_call,
                        is_raise: matches!(operation.action.0, In::Raise { .. }),
                        at,
                    });
                } else {
                    unknown_tokens.insert(*token);
                }
            }
            _ => {}
        }
    }
    // The writes of one token are those of a register: see `quick::register`.
    sequence.sort_by_key(|it| (it.token, it.first_return.min(it.last_call), it.last_call));
    let mut previous = 0;
    for blocks in sequence.chunk_by_mut(|one, next| one.token == next.token) {
        let token = blocks[0].token;
        raise_first(blocks);
        let refused = refusals.range(previous..token).map(|(_, ret)| *ret);
        if refused
            .min()
            .is_some_and(|ret| ret < operations[blocks[0].at].call)
        {
            begin_early(blocks, operations);
        }
        previous = token;
    }
    let sequence = Vec::from_iter(sequence.iter().map(|block| block.at));
    let plan = Resource {
        operations,
        unknown_tokens,
    };
    let any_token = FencedLeaseState {
        granted: Tokens::Exactly(u64::MAX),
        ..FencedLease::new().initial()
    };
    arrange(&plan, operations, any_token, &sequence, floating)
}

/// A raise, or a write with its reads.
struct Block {
    token: u64,
    first_return: u64,
    last_call: u64,
    is_raise: bool,
    at: usize,
}

/// Moves raises before the writes of their token, so that the previous value can be read for
/// longer.
fn raise_first(blocks: &mut [Block]) {
    let writes = blocks.iter().filter(|block| !block.is_raise);
    let deadline = writes.map(|it| it.first_return).min().unwrap_or(u64::MAX);
    blocks.sort_by_key(|block| !(block.is_raise && block.last_call <= deadline));
}

/// Of the blocks that can be the first of their token, moves the one that was called first to the
/// front. It explains the most refusals of older tokens.
fn begin_early<V>(blocks: &mut [Block], operations: &[Operation<'_, V>]) {
    // A raise can stand between a write and its reads.
    let writes = blocks.iter().filter(|block| !block.is_raise);
    let mut returns = Vec::from_iter(writes.map(|it| (it.first_return, it.at)));
    returns.sort_unstable();
    let can_be_first = |block: &Block| {
        let first_of_others = returns.iter().find(|(_, at)| *at != block.at);
        first_of_others.is_none_or(|(ret, _)| block.last_call <= *ret)
    };
    let candidates = (0..blocks.len()).filter(|&number| can_be_first(&blocks[number]));
    if let Some(first) = candidates.min_by_key(|&number| operations[blocks[number].at].call) {
        blocks[..=first].rotate_right(1);
    }
}

/// Each token that the resource accepts must be granted by then.
fn order_lease<V: Clone + Eq + Hash>(
    operations: &[Operation<'_, V>],
    of_resource: &[usize],
) -> Option<Vec<usize>> {
    let mut sequence = Vec::new();
    let mut floating = of_resource.to_vec();
    for (at, operation) in operations.iter().enumerate() {
        let (token, phase) = match operation.action {
            (In::Acquire, Some(Out::Granted { token })) => (token, 0),
            (In::Renew { token }, Some(Out::Done)) => (token, 1),
            (In::Release { token }, Some(Out::Done)) => (token, 2),
            (input, Some(_)) if is_of_lease(input) => {
                floating.push(at);
                continue;
            }
            _ => continue,
        };
        sequence.push((token, phase, operation.call, at));
    }
    sequence.sort_unstable();
    let sequence = Vec::from_iter(sequence.into_iter().map(|(.., at)| at));
    let initial = FencedLease::new().initial();
    let mut order = arrange(&Lease(operations), operations, initial, &sequence, floating)?;
    order.retain(|&at| is_of_lease(operations[at].action.0));
    Some(order)
}

const fn is_of_lease<V>(input: &In<V>) -> bool {
    matches!(input, In::Acquire | In::Renew { .. } | In::Release { .. })
}

#[derive(Hash)]
enum Pool<'a, V> {
    Writing(&'a V),
    Raises(u64),
    Writes(u64),
}

struct Resource<'a, V> {
    operations: &'a [Operation<'a, V>],
    /// The tokens of the helpers.
    unknown_tokens: BTreeSet<u64>,
}

impl<V: Clone + Eq + Hash> Plan for Resource<'_, V> {
    type State = FencedLeaseState<V>;

    fn step(&self, state: &Self::State, at: usize) -> Option<Self::State> {
        let (input, output) = self.operations[at].action;
        // A write that is fenced off would explain no read.
        FencedLease::new().step(state, input, output.or(Some(&Out::Done)))
    }

    fn pools_of(&self, at: usize) -> Vec<u64> {
        let pools = match self.operations[at].action.0 {
            In::Raise { token } => vec![Pool::Raises(*token)],
            In::Write { token, value } => vec![Pool::Writes(*token), Pool::Writing(value)],
            _ => vec![],
        };
        pools.iter().map(hash_of).collect()
    }

    fn pools_for(&self, state: &Self::State, at: usize) -> Vec<u64> {
        let above = |token: u64| {
            let greater = self.unknown_tokens.range(token.saturating_add(1)..);
            greater.take(TRIED_TOKENS).copied()
        };
        let mut pools = Vec::new();
        match self.operations[at].action {
            (In::Read, Some(Out::Value(value))) => {
                pools.extend(value.as_ref().map(Pool::Writing));
                // A raise can explain a refusal for which the next write would have to come early.
                pools.extend(above(state.seen).map(Pool::Raises));
            }
            (In::Raise { token } | In::Write { token, .. }, Some(Out::Refused)) => {
                pools.extend(above(*token).flat_map(|it| [Pool::Raises(it), Pool::Writes(it)]));
            }
            _ => {}
        }
        pools.iter().map(hash_of).collect()
    }
}

struct Lease<'a, V>(&'a [Operation<'a, V>]);

/// Only an acquire of unknown outcome can help.
const ACQUIRES: u64 = 0;

impl<V: Clone + Eq + Hash> Plan for Lease<'_, V> {
    type State = FencedLeaseState<V>;

    fn step(&self, state: &Self::State, at: usize) -> Option<Self::State> {
        match self.0[at].action {
            (In::Raise { token } | In::Write { token, .. }, None | Some(Out::Done)) => {
                state.if_granted(*token)
            }
            (input, output) if is_of_lease(input) => FencedLease::new().step(state, input, output),
            _ => Some(state.clone()),
        }
    }

    fn pools_of(&self, at: usize) -> Vec<u64> {
        Vec::from_iter(matches!(self.0[at].action.0, In::Acquire).then_some(ACQUIRES))
    }

    fn pools_for(&self, _: &Self::State, _: usize) -> Vec<u64> {
        vec![ACQUIRES]
    }
}
