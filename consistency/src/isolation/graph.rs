//! Cycles of transactions that each come before the next.
//!
//! Every isolation without a rule about what a transaction sees is a question about cycles in one
//! graph. Each transaction has a start, when it reads, and a commit, when it writes. The isolation
//! decides which of them an edge connects:
//!
//! | edge | read uncommitted | read committed | prefix | snapshot | serializable |
//! |---|---|---|---|---|---|
//! | session, real time | commit to start | commit to start | commit to start | commit to start | start = commit |
//! | read | | commit to start | commit to start | commit to start | start = commit |
//! | overwritten | commit to commit | commit to commit | commit to commit | commit to start | start = commit |
//! | missed | | | start to commit | start to commit | start = commit |
//!
//! In Adya's terms (1999), *overwritten* is a write dependency (ww), *read* a read dependency (wr),
//! and *missed* an anti-dependency (rw). Splitting a transaction excludes the cycles that an
//! isolation allows. At snapshot isolation, for example, a missed edge ends at a commit and begins
//! at a start, so no cycle has two in a row. Write skew consists of two such edges.
//!
//! Real time has a node for each return, chained by time, so that the graph stays linear.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec;
use alloc::vec::Vec;

use super::facts::Facts;
use super::ids::{NONE, Pair, VersionId};
use super::promise::{Isolation, Order, Promise};
use super::serial::Sequence;

/// The maximum number of cycles that are returned at once.
pub(super) const MAX_CYCLES: usize = 1_000;

/// An edge between transactions, by their index in the history: `from` comes before `to`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Step {
    pub(super) from: u32,
    pub(super) to: u32,
    pub(super) why: Why,
}

/// Why one transaction comes before another. Versions are those of [`Facts`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Why {
    Session,
    RealTime,
    /// `to` read a version of `from`.
    Read {
        action: u32,
    },
    /// `from` wrote the first version, and `to` the later one.
    Overwritten {
        first: u32,
        later: u32,
    },
    /// `from` read a version, and `to` wrote the later one.
    Missed {
        action: u32,
        seen: u32,
        later: u32,
    },
}

impl Step {
    /// The order of two versions that this step relies on.
    pub(super) const fn pair(&self) -> Option<Pair> {
        match self.why {
            Why::Overwritten { first, later }
            | Why::Missed {
                seen: first, later, ..
            } => Some(Pair {
                first: VersionId(first),
                later: VersionId(later),
            }),
            Why::Session | Why::RealTime | Why::Read { .. } => None,
        }
    }
}

/// The returns of all answered transactions, sorted by time.
pub(super) struct Returns {
    by_time: Vec<u32>,
    /// For each transaction, its place in `by_time`, and the number of returns before its call.
    place: Vec<u32>,
    before: Vec<u32>,
}

impl Returns {
    pub(super) fn new(facts: &Facts<'_>) -> Self {
        let counted =
            (0..facts.committed.len() as u32).filter(|one| facts.committed[*one as usize]);
        let mut by_time: Vec<u32> = counted.filter(|one| facts.ret(*one) != u64::MAX).collect();
        by_time.sort_by_key(|one| facts.ret(*one));
        let mut place = vec![NONE; facts.committed.len()];
        for (number, one) in by_time.iter().enumerate() {
            place[*one as usize] = number as u32;
        }
        let before = (0..facts.committed.len() as u32).map(|one| {
            let call = facts.call(one);
            by_time.partition_point(|other| facts.ret(*other) < call) as u32
        });
        Self {
            before: before.collect(),
            by_time,
            place,
        }
    }

    /// Returns the number of returns before a transaction was called.
    pub(super) fn before(&self, transaction: u32) -> u32 {
        self.before[transaction as usize]
    }

    /// Returns the number of returns before this time.
    pub(super) fn before_time(&self, facts: &Facts<'_>, time: u64) -> u32 {
        self.by_time.partition_point(|one| facts.ret(*one) < time) as u32
    }

    /// Returns the transactions with these returns.
    pub(super) fn between(&self, from: u32, to: u32) -> &[u32] {
        self.by_time
            .get(from as usize..to as usize)
            .unwrap_or_default()
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Kind {
    /// From the start of a transaction to its commit, or from one return to the next.
    Same,
    Session,
    /// From a commit to its return.
    Returned,
    /// From a return to a later start.
    Called,
    Read,
    Overwritten,
    Missed,
}

pub(super) struct Graph {
    /// The edges of node `n` start at `starts[n]`.
    starts: Vec<u32>,
    ends: Vec<(Node, Kind)>,
    /// Whether transactions have different nodes for their start and commit.
    is_split: bool,
    transactions: u32,
}

/// The inputs of a graph: the history, and one order of its versions.
#[derive(Clone, Copy)]
pub(super) struct Scope<'a, 'b> {
    pub(super) facts: &'b Facts<'a>,
    pub(super) sequence: &'b Sequence,
    pub(super) returns: &'b Returns,
    /// Only these transactions can be part of a cycle.
    pub(super) members: &'b [bool],
}

impl Graph {
    pub(super) fn new(scope: Scope<'_, '_>, promise: Promise) -> Self {
        let transactions = scope.members.len() as u32;
        let nodes = match promise.order {
            Order::RealTime => 2 * transactions as usize + scope.returns.by_time.len(),
            _ => 2 * transactions as usize,
        };
        // Two passes build the adjacency array: one counts the edges of each node, one fills them
        // in.
        let mut starts = vec![0; nodes + 1];
        each_edge(scope, promise, |from, _, _| starts[from as usize + 1] += 1);
        for node in 0..nodes {
            starts[node + 1] += starts[node];
        }
        let mut next = starts.clone();
        let mut ends = vec![(NONE, Kind::Same); starts[nodes] as usize];
        each_edge(scope, promise, |from, to, kind| {
            let next = &mut next[from as usize];
            ends[*next as usize] = (to, kind);
            *next += 1;
        });
        Self {
            starts,
            ends,
            is_split: promise.isolation != Isolation::Serializable,
            transactions,
        }
    }

    fn ends(&self, node: Node) -> &[(Node, Kind)] {
        let [from, to] = [0, 1].map(|next| self.starts[node as usize + next] as usize);
        &self.ends[from..to]
    }

    /// Returns the transaction of a node; `None` for a return.
    fn transaction(&self, node: Node) -> Option<u32> {
        (node < 2 * self.transactions).then_some(node / 2)
    }

    /// Numbers the strongly connected components with several nodes (Tarjan, 1972). Other nodes
    /// have `NONE`.
    pub(super) fn components(&self) -> Vec<u32> {
        let nodes = self.starts.len() - 1;
        // `NONE` before a node is visited. Then the lowest visit number that it reaches, and
        // `CLOSED` when its component is complete.
        let mut low = vec![NONE; nodes];
        let mut component = vec![NONE; nodes];
        let mut next_edge = self.starts.clone();
        let mut number = 0;
        let mut components = 0;
        // `open` is Tarjan's stack. `path` replaces recursion, since a path can be as long as the
        // history. It holds each node with its visit number.
        let mut open = Vec::new();
        let mut path = Vec::new();
        for root in 0..nodes as u32 {
            if low[root as usize] != NONE || self.ends(root).is_empty() {
                continue;
            }
            path.push((root, number));
            while let Some(&(node, own)) = path.last() {
                if low[node as usize] == NONE {
                    low[node as usize] = own;
                    number += 1;
                    open.push(node);
                }
                let at = &mut next_edge[node as usize];
                if *at < self.starts[node as usize + 1] {
                    let (to, _) = self.ends[*at as usize];
                    *at += 1;
                    match low[to as usize] {
                        NONE => path.push((to, number)),
                        // `CLOSED` is above every visit number, so a complete component lowers
                        // nothing.
                        other => low[node as usize] = low[node as usize].min(other),
                    }
                    continue;
                }
                path.pop();
                let reached = low[node as usize];
                if let Some(&(parent, _)) = path.last() {
                    low[parent as usize] = low[parent as usize].min(reached);
                }
                if reached != own {
                    continue;
                }
                // `node` reaches no earlier open node, so it is the root of a component.
                let is_cycle = open.last() != Some(&node);
                while let Some(member) = open.pop() {
                    low[member as usize] = CLOSED;
                    if is_cycle {
                        component[member as usize] = components;
                    }
                    if member == node {
                        break;
                    }
                }
                components += u32::from(is_cycle);
            }
        }
        component
    }

    /// Returns the transactions that are part of a cycle.
    pub(super) fn members(&self, components: &[u32]) -> Vec<bool> {
        let is_member = |one: u32| {
            let nodes = [2 * one, 2 * one + 1];
            nodes.iter().any(|node| components[*node as usize] != NONE)
        };
        (0..self.transactions).map(is_member).collect()
    }

    /// Returns a short cycle of each component, the shortest one first. Stops after `steps` edges
    /// or [`MAX_CYCLES`] cycles, but returns at least one if there is any.
    pub(super) fn cycles(
        &self,
        scope: Scope<'_, '_>,
        components: &[u32],
        steps: u64,
    ) -> Vec<Vec<Step>> {
        if components.iter().all(|component| *component == NONE) {
            return Vec::new();
        }
        let mut search = Search {
            graph: self,
            components,
            reached: vec![Reached::NEVER; components.len()],
            seen: vec![0; components.len()],
            round: 0,
            steps: 0,
        };
        let mut best: BTreeMap<u32, (u32, Vec<PathEdge>)> = BTreeMap::new();
        for node in 0..2 * self.transactions {
            let component = components[node as usize];
            // Every cycle has a commit, so the searches need not begin at starts.
            if component == NONE || self.is_split && node % 2 == 0 {
                continue;
            }
            let length = best.get(&component).map_or(u32::MAX, |(length, _)| *length);
            let is_exhausted = search.steps > steps || best.len() == MAX_CYCLES;
            if length <= 2 || is_exhausted && length < u32::MAX {
                continue;
            }
            if is_exhausted && !best.is_empty() {
                break;
            }
            if let Some(found) = search.shortest(node, length) {
                best.insert(component, found);
            }
        }
        let mut cycles: Vec<_> = best.into_values().collect();
        cycles.sort_by_key(|(length, _)| *length);
        let cycles = cycles.iter().map(|(_, path)| self.steps(scope, path));
        cycles.collect()
    }

    /// Describes a cycle of nodes in terms of transactions.
    fn steps(&self, scope: Scope<'_, '_>, path: &[PathEdge]) -> Vec<Step> {
        let facts = scope.facts;
        let next = |version| scope.sequence.next(facts, version);
        let writer = |version: u32| facts.versions[version as usize].writer;
        let mut steps = Vec::new();
        let mut returned = NONE;
        // A cycle may begin between a return and a call.
        let begin = path
            .iter()
            .position(|edge| self.transaction(edge.from).is_some());
        let begin = begin.unwrap_or(0);
        for &PathEdge { from, to, kind } in path[begin..].iter().chain(&path[..begin]) {
            let of = |node| self.transaction(node).unwrap_or(NONE);
            let from = of(from);
            let to = of(to);
            let why = match kind {
                Kind::Same => continue,
                Kind::Returned => {
                    returned = from;
                    continue;
                }
                Kind::Called => {
                    steps.push(Step {
                        from: returned,
                        to,
                        why: Why::RealTime,
                    });
                    continue;
                }
                Kind::Session => Some(Why::Session),
                Kind::Read => {
                    let read = facts
                        .reads(to)
                        .iter()
                        .find(|read| writer(read.version) == from);
                    read.map(|read| Why::Read {
                        action: read.action,
                    })
                }
                Kind::Overwritten => facts.writes(from).iter().find_map(|&first| {
                    let later = next(first).filter(|later| writer(*later) == to)?;
                    Some(Why::Overwritten { first, later })
                }),
                Kind::Missed => facts.reads(from).iter().find_map(|read| {
                    let later = next(read.version).filter(|later| writer(*later) == to)?;
                    Some(Why::Missed {
                        action: read.action,
                        seen: read.version,
                        later,
                    })
                }),
            };
            steps.extend(why.map(|why| Step { from, to, why }));
        }
        steps
    }
}

/// The number of a node that belongs to a finished component.
const CLOSED: u32 = NONE - 1;

/// Calls `edge` with both ends of each edge.
fn each_edge(scope: Scope<'_, '_>, promise: Promise, mut edge: impl FnMut(Node, Node, Kind)) {
    use Isolation::{ReadUncommitted, Serializable, Snapshot};
    let Scope {
        facts,
        sequence,
        returns,
        members,
    } = scope;
    let isolation = promise.isolation;
    let is_split = isolation != Serializable;
    let reads = isolation != ReadUncommitted;
    let misses = isolation.implies(Isolation::Prefix);
    let start = |one: u32| 2 * one;
    let commit = |one: u32| 2 * one + u32::from(is_split);
    let is_member = |one: u32| one != NONE && members[one as usize];
    let return_node = |place: u32| 2 * members.len() as u32 + place;
    if promise.order == Order::RealTime {
        for place in 1..returns.by_time.len() as u32 {
            edge(return_node(place - 1), return_node(place), Kind::Same);
        }
    }
    for one in 0..members.len() as u32 {
        if !members[one as usize] {
            continue;
        }
        if is_split {
            edge(start(one), commit(one), Kind::Same);
        }
        if promise.order >= Order::Session {
            let previous = facts.previous[one as usize];
            if is_member(previous) {
                edge(commit(previous), start(one), Kind::Session);
            }
        }
        if promise.order == Order::RealTime {
            let place = returns.place[one as usize];
            if place != NONE {
                edge(commit(one), return_node(place), Kind::Returned);
            }
            if let Some(before) = returns.before[one as usize].checked_sub(1) {
                edge(return_node(before), start(one), Kind::Called);
            }
        }
        for read in facts.reads(one).iter().filter(|_| reads) {
            let writer = facts.versions[read.version as usize].writer;
            if is_member(writer) {
                edge(commit(writer), start(one), Kind::Read);
            }
            if let Some(next) = sequence.next(facts, read.version).filter(|_| misses) {
                let next = facts.versions[next as usize].writer;
                if next != one && is_member(next) {
                    edge(start(one), commit(next), Kind::Missed);
                }
            }
        }
        for &version in facts.writes(one) {
            if let Some(next) = sequence.next(facts, version) {
                let next = facts.versions[next as usize].writer;
                if is_member(next) {
                    let is_start = isolation.implies(Snapshot);
                    let to = if is_start { start(next) } else { commit(next) };
                    edge(commit(one), to, Kind::Overwritten);
                }
            }
        }
    }
}

/// The start of transaction `t` is node `2 * t`, and its commit `2 * t + 1`. The returns follow. At
/// serializable, the start also stands for the commit.
type Node = u32;

/// An edge of a path, with both its nodes.
#[derive(Clone, Copy)]
struct PathEdge {
    from: Node,
    to: Node,
    kind: Kind,
}

/// Searches for short cycles, breadth first.
struct Search<'a> {
    graph: &'a Graph,
    components: &'a [u32],
    /// For each node seen in this round, how the search reached it.
    reached: Vec<Reached>,
    seen: Vec<u32>,
    round: u32,
    steps: u64,
}

/// The last edge of the shortest known path to a node, and the length of that path.
#[derive(Clone, Copy)]
struct Reached {
    before: Node,
    distance: u32,
    kind: Kind,
}

impl Reached {
    const NEVER: Self = Self {
        before: NONE,
        distance: NONE,
        kind: Kind::Same,
    };
}

impl Search<'_> {
    /// Returns the shortest cycle through a node, if it is shorter than `most`, with its length in
    /// transactions.
    fn shortest(&mut self, first: Node, most: u32) -> Option<(u32, Vec<PathEdge>)> {
        self.round += 1;
        let mut queue = VecDeque::from([(first, 0)]);
        while let Some((node, distance)) = queue.pop_front() {
            if node != first && self.reached[node as usize].distance < distance {
                continue;
            }
            for &(to, kind) in self.graph.ends(node) {
                self.steps += 1;
                if self.components[to as usize] != self.components[first as usize] {
                    continue;
                }
                // The length counts steps between transactions. A step of real time passes several
                // edges, and only its first one counts. Free edges go to the front of the queue,
                // which keeps it sorted by distance.
                let is_free = matches!(kind, Kind::Same | Kind::Called);
                let distance = distance + u32::from(!is_free);
                if distance >= most {
                    continue;
                }
                let is_new = self.seen[to as usize] != self.round;
                if !is_new && self.reached[to as usize].distance <= distance {
                    continue;
                }
                self.seen[to as usize] = self.round;
                self.reached[to as usize] = Reached {
                    before: node,
                    distance,
                    kind,
                };
                if to == first {
                    return Some((distance, self.path(first)));
                }
                if is_free {
                    queue.push_front((to, distance));
                } else {
                    queue.push_back((to, distance));
                }
            }
        }
        None
    }

    fn path(&self, first: Node) -> Vec<PathEdge> {
        let mut path = Vec::new();
        let mut node = first;
        loop {
            let Reached { before, kind, .. } = self.reached[node as usize];
            path.push(PathEdge {
                from: before,
                to: node,
                kind,
            });
            node = before;
            if node == first {
                break;
            }
        }
        path.reverse();
        path
    }
}
